-- Python and Node: prepares the end of a shared block. Moving the cursor takes the late locks, or
-- raises. It keeps the role and the search path of this moment, and ends with the transaction.
DECLARE hustings_fence NO SCROLL CURSOR FOR SELECT coalesce((
  SELECT '1' FROM raft_fence WHERE resource = {name} AND newest = '{token}'
    AND pg_advisory_xact_lock_shared('{key}') IS NOT NULL FOR SHARE), 'hustings.fence=outdated')::int
