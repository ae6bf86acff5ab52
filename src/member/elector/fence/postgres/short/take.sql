-- Takes the fence for a token that is stored already. `verb` selects or rewrites the resource's rows
-- in raft_fence_group. Unless it finds each of them, the long path must follow.
--
-- Only writers of this token hold the turn, so nothing here waits for a former leader. A writer
-- that has waited for 1 s may be frozen, behind a session that a successor has just ended. It takes
-- no more locks, or a queue of them could use up the tries of a successor that uses the SQL recipe.
{verb} WHERE resource = ANY (ARRAY[{row_names}]) AND group_key = ANY ('{row_values}') AND (
  SELECT true FROM raft_fence WHERE resource = {name} AND newest = '{token}' AND tableoid = '{table}' AND CASE
    WHEN pg_advisory_xact_lock{lock_suffix}('{turn}') IS NOT NULL AND clock_timestamp() < statement_timestamp() + '1s'
      AND pg_try_advisory_xact_lock{lock_suffix}('{first_lock}')
    THEN pg_try_advisory_xact_lock{lock_suffix}('{second_lock}') END {row_lock})
