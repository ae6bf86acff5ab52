-- Python: opens a new shared transaction that need not wait or store anything, at a fraction of the
-- cost of open.sql. If this returns no row, open.sql must follow.
SELECT set_config('statement_timeout', '{statement_ms}', true),
  set_config('idle_in_transaction_session_timeout', '{idle_ms}', true),
  set_config('hustings.fences', key || '=shared', true), pg_advisory_xact_lock_shared((~key) # {token})::text,
  set_config('hustings.scopes', jsonb_build_object('{resource_hex}',
    ARRAY[current_setting('session_authorization'), current_setting('role'), current_setting('search_path')]::text)::text, true)
FROM (SELECT hashtextextended(resource, (ARRAY[{group_keys}]::bigint[])[1] # 'raft_fence'::regclass::bigint) AS key
  FROM raft_fence JOIN raft_fence_group USING (resource)
  WHERE resource = convert_from(decode('{resource_hex}', 'hex'), 'UTF8') COLLATE "default"
    AND newest = {token} AND group_key = ANY (ARRAY[{group_keys}]::bigint[])
    AND ({stamp} IS NULL OR {stamp} = (SELECT group_key FROM raft_fence_group
      WHERE resource = 'hustings.bootstrap/' || convert_from(decode('{resource_hex}', 'hex'), 'UTF8') COLLATE "default"))
  OFFSET 0) AS entered
WHERE pg_try_advisory_xact_lock_shared(~key)
