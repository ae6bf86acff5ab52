-- Takes the fence for a token that is stored already. `verb` selects or rewrites the resource's rows
-- in raft_fence_group. Unless it finds each of them, the long path must follow.
--
-- Only writers of this token hold the turn. A writer that has waited for it also waits for the other
-- locks, which the last holder is just releasing. After 1 s of waiting, it may be frozen behind a
-- session that a successor has ended. It then takes no more locks, or a queue of such writers could
-- use up the tries of a successor that uses the SQL recipe.
{verb} WHERE resource = ANY (ARRAY[{row_names}]) AND group_key = ANY ('{row_values}') AND (
  SELECT true FROM raft_fence WHERE resource = {name} AND newest = '{token}' AND tableoid = '{table}' AND CASE
    WHEN pg_try_advisory_xact_lock{lock_suffix}('{turn}')
    THEN pg_try_advisory_xact_lock{lock_suffix}('{first_lock}') AND pg_try_advisory_xact_lock{lock_suffix}('{second_lock}')
    WHEN pg_advisory_xact_lock{lock_suffix}('{turn}') IS NOT NULL AND clock_timestamp() < statement_timestamp() + '1s'
    THEN pg_advisory_xact_lock{lock_suffix}('{first_lock}') IS NOT NULL AND pg_advisory_xact_lock{lock_suffix}('{second_lock}') IS NOT NULL
    END {row_lock})
