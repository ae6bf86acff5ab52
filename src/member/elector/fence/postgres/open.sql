-- The long path: locks a resource and checks the token, or raises. postgres.rs explains the locks.
DO $$ DECLARE
  fenced text := convert_from(decode('{resource_hex}', 'hex'), 'UTF8');
  groups bigint[] := ARRAY[{group_keys}]::bigint[];
  stamp bigint := {stamp};
  stamp_row text := 'hustings.bootstrap/' || fenced;
  fences text := coalesce(current_setting('hustings.fences', true), '');
  own_timeout text := nullif(current_setting('hustings.own_timeout', true), '');
  lock_timeout text := coalesce(nullif(current_setting('lock_timeout'), '0'), '{lock_ms}');
  own_path text := current_setting('search_path');
  rewrites boolean := {rewrites} AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable');
  key bigint;
  turn bigint;
  wanted bigint;
  shares boolean;
  slice_ms bigint;
  left_ms bigint;
  formers int[];
  to_end bigint;
  home text;
BEGIN
  IF own_timeout IS NULL THEN
    RAISE USING MESSAGE = 'hustings.fence=' || 'no_transaction';
  END IF;
  PERFORM set_config('statement_timeout', own_timeout, true),
    set_config('idle_in_transaction_session_timeout', '{idle_ms}', true),
    set_config('lock_timeout', (4 * {lock_ms} + 500)::text, true);

  -- If the caller's path has no fence, use the one that the attempt has entered.
  IF {entered_table} <> 0 THEN
    PERFORM set_config('search_path', relnamespace::regnamespace::text, true) FROM pg_class
      WHERE oid = {entered_table}::oid AND relname = 'raft_fence';
  END IF;

  IF to_regclass('raft_fence') IS NULL OR to_regclass('raft_fence_group') IS NULL THEN
    IF NOT {may_create} THEN
      RAISE USING MESSAGE = 'hustings.fence=' || 'no_tables';
    END IF;
    PERFORM pg_advisory_xact_lock(7527049296041895795);
    SELECT relnamespace::regnamespace || '.' INTO home FROM pg_class
      WHERE oid IN (to_regclass('raft_fence'), to_regclass('raft_fence_group'));
    EXECUTE concat('CREATE TABLE IF NOT EXISTS ', home,
      'raft_fence (resource TEXT PRIMARY KEY, newest BIGINT NOT NULL)');
    EXECUTE concat('CREATE TABLE IF NOT EXISTS ', home,
      'raft_fence_group (resource TEXT PRIMARY KEY, group_key BIGINT NOT NULL)');
  END IF;

  -- Two transactions that both upgrade their shared lock would deadlock.
  key := hashtextextended(fenced, coalesce(groups[1], 0) # 'raft_fence'::regclass::bigint);
  IF '{mode}' = 'exclusive' AND substring(fences FROM key || '=([a-z]+)') = 'shared' THEN
    RAISE USING MESSAGE = 'hustings.fence=' || 'upgrade';
  END IF;

  -- The turn comes first. It is also the marker by which a successor finds a session that still waits.
  turn := (~key) # {token};
  FOREACH wanted IN ARRAY CASE WHEN {is_deferred} THEN ARRAY[turn, ~key] ELSE ARRAY[turn, ~key, key] END LOOP
    shares := wanted = turn OR '{lock_suffix}' <> '';
    WHILE NOT CASE WHEN shares THEN pg_try_advisory_xact_lock_shared(wanted) ELSE pg_try_advisory_xact_lock(wanted) END LOOP
      -- A wait that times out loses its place in the queue, so it is brief only if a session may have to be ended.
      IF wanted = turn THEN
        slice_ms := NULL;
      ELSIF wanted <> key AND clock_timestamp() < statement_timestamp() + interval '{grace_ms}ms'
        AND EXISTS (SELECT FROM raft_fence WHERE resource = fenced AND newest = {token}) THEN
        -- Once the token is stored, the holder is almost always one of its own writers.
        slice_ms := {grace_ms};
      ELSE
        -- End the sessions that show a lower token, once their transactions are past the grace period.
        -- After two such periods end them all, or a stream of short ones could hold the lock for ever.
        PERFORM pg_stat_clear_snapshot();
        formers := ARRAY(SELECT pid FROM pg_stat_activity
          WHERE datname = current_database() AND pid <> pg_backend_pid() AND pid IN (
            SELECT pid FROM pg_locks, LATERAL (SELECT (classid::bigint << 32 | objid::bigint) # wanted AS held) AS decoded
            WHERE locktype = 'advisory' AND objsubid = 1 GROUP BY pid
            HAVING bool_or(held = 0) AND bool_or(held BETWEEN greatest(1, {token} - 274877906944) AND {token} - 1)));
        BEGIN
          SELECT count(CASE WHEN xact_start < clock_timestamp() - interval '{grace_ms}ms'
            OR statement_timestamp() < clock_timestamp() - 2 * interval '{grace_ms}ms' THEN pg_terminate_backend(pid) ELSE false END)
          INTO to_end FROM pg_stat_activity WHERE pid = ANY (formers) AND xact_start IS NOT NULL;
        EXCEPTION WHEN insufficient_privilege THEN
          -- The session may still end by itself. If not, the error below names the right.
          to_end := 0;
        END;
        slice_ms := CASE WHEN to_end > 0 OR wanted = key THEN 250 END;
      END IF;

      left_ms := 3 * {lock_ms} - {waited_ms} - 1000 * extract(epoch FROM clock_timestamp() - statement_timestamp());
      IF left_ms < 1 THEN
        RAISE query_canceled USING MESSAGE = concat('the fence of ', quote_literal(fenced), ' is held by ', coalesce((
          SELECT concat('session ', pid, ' of a former leader, which this role may not end. ',
            CASE WHEN rolsuper THEN 'Connect the members as a role that is no superuser'
              ELSE concat('Run GRANT ', missing, ' TO ', quote_ident(current_user)) END,
            ', or run SELECT pg_terminate_backend(', pid, ') as ', quote_ident(rolname))
          FROM pg_stat_activity JOIN pg_roles ON pg_roles.oid = usesysid,
            (SELECT string_agg(needed, ', ') AS missing FROM unnest(ARRAY['pg_read_all_stats', 'pg_signal_backend']) AS needed
              WHERE NOT pg_has_role(needed, 'USAGE')) AS rights
          WHERE pid = ANY (formers) AND NOT pg_has_role(usesysid, 'USAGE') AND (rolsuper OR missing IS NOT NULL) LIMIT 1
        ), coalesce((
          SELECT concat('session ', pid, ' (' || state || ')', '. If that is stuck, run SELECT pg_terminate_backend(', pid, ')')
          FROM pg_locks JOIN pg_stat_activity USING (pid)
          WHERE locktype = 'advisory' AND objsubid = 1 AND granted AND datname = current_database()
            AND pid <> pg_backend_pid() AND (classid::bigint << 32 | objid::bigint) = wanted
          ORDER BY xact_start LIMIT 1), 'others') || '. Keep blocks short, make them shared, or raise {wait_max_name}'));
      END IF;

      BEGIN
        PERFORM set_config('lock_timeout', least(left_ms, slice_ms)::text, true);
        PERFORM CASE WHEN shares THEN pg_advisory_xact_lock_shared(wanted) ELSE pg_advisory_xact_lock(wanted) END;
        PERFORM set_config('lock_timeout', (4 * {lock_ms} + 500)::text, true);
      EXCEPTION WHEN lock_not_available THEN
      END;

      -- A successor that uses the SQL recipe ends one holder at each try, and only then asks for `key`.
      -- Let it go first, or a queue of frozen writers could use up its tries. It ends none under 1 s old.
      IF wanted <> key AND clock_timestamp() > statement_timestamp() + interval '1s' THEN
        PERFORM pg_stat_clear_snapshot();
        PERFORM pg_sleep(0.2) WHERE EXISTS (SELECT FROM pg_stat_activity
          WHERE datname = current_database() AND state = 'active' AND wait_event_type IS DISTINCT FROM 'Lock'
            AND query ~ '^SELECT[^A-Z]+CASE WHEN current_setting..transaction_timeout');
      END IF;
    END LOOP;
  END LOOP;

  -- The SQL recipe ends the one session with this marker, and fails if it finds two.
  IF '{lock_suffix}' = '' THEN
    PERFORM pg_advisory_xact_lock(key # {token});
  END IF;

  -- Above READ COMMITTED, the snapshot predates the wait. Rewriting a row raises 40001 now, while a
  -- retry is possible, if another such block has committed meanwhile.
  PERFORM FROM raft_fence_group WHERE resource = fenced AND group_key = ANY (groups);
  IF cardinality(groups) > 0 AND (rewrites OR NOT FOUND) THEN
    INSERT INTO raft_fence_group AS bound (resource, group_key) VALUES (fenced, groups[1])
    ON CONFLICT (resource) DO UPDATE SET group_key = bound.group_key WHERE bound.group_key = ANY (groups);
    IF NOT FOUND THEN
      RAISE USING MESSAGE = 'hustings.fence=' || 'wrong_group';
    END IF;
  END IF;

  -- A stamp's upper half stands for a token, and its lower half for the cluster that stored it.
  PERFORM FROM raft_fence_group WHERE resource = stamp_row AND group_key = stamp;
  IF stamp IS NOT NULL AND NOT FOUND THEN
    INSERT INTO raft_fence_group AS bound (resource, group_key) VALUES (stamp_row, stamp)
    ON CONFLICT (resource) DO UPDATE SET group_key = stamp
    WHERE bound.group_key = stamp OR (bound.group_key >> 32) <> (stamp >> 32)
      OR NOT EXISTS (SELECT FROM raft_fence WHERE resource = fenced AND newest = {token});
    IF NOT FOUND THEN
      RAISE USING MESSAGE = 'hustings.fence=' || 'other_cluster';
    END IF;
  END IF;

  -- The row lock fails on a snapshot that misses a newer token.
  PERFORM FROM raft_fence WHERE resource = fenced AND newest = {token} {row_lock};
  IF NOT FOUND OR (rewrites AND cardinality(groups) = 0) THEN
    -- A table that has replaced the one that this attempt entered may lack a newer token.
    IF {needs_row} AND NOT EXISTS (SELECT FROM raft_fence WHERE resource = fenced) THEN
      RAISE USING MESSAGE = 'hustings.fence=' || 'no_tables';
    END IF;
    IF {token} - coalesce((SELECT newest FROM raft_fence WHERE resource = fenced), 0) > 274877906944 THEN
      RAISE USING MESSAGE = 'hustings.fence=' || 'implausible';
    END IF;
    INSERT INTO raft_fence AS stored (resource, newest) VALUES (fenced, {token})
    ON CONFLICT (resource) DO UPDATE SET newest = excluded.newest WHERE stored.newest <= excluded.newest;
    IF NOT FOUND THEN
      RAISE USING MESSAGE = 'hustings.fence=' || 'outdated';
    END IF;
  END IF;

  -- A check after this statement needs these settings, which the block may change.
  IF '{mode}' = 'shared' OR {entered_table} <> 0 THEN
    PERFORM set_config('hustings.scopes', (
      coalesce(nullif(current_setting('hustings.scopes', true), '')::jsonb, jsonb_build_object()) || jsonb_build_object('{resource_hex}',
        ARRAY[current_setting('session_authorization'), current_setting('role'), current_setting('search_path')]::text))::text, true);
  END IF;

  IF {entered_table} <> 0 THEN
    PERFORM set_config('search_path', own_path, true);
  END IF;
  PERFORM set_config('lock_timeout', lock_timeout, true), pg_stat_clear_snapshot(),
    set_config('hustings.fences', concat(fences, CASE WHEN strpos(fences, key::text) = 0 THEN ' ' || key || '={mode}' END), true);
END $$
