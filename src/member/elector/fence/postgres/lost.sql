-- Returns a row if the tables were committed, and have been replaced or are missing now. A concurrent
-- transaction may just have created them, which either the snapshot or the catalog's cache shows.
SELECT 'lost' WHERE ({was_seen} OR EXISTS (SELECT FROM unnest(ARRAY{creators:?}::bigint[]) AS id
    WHERE txid_visible_in_snapshot(id, txid_current_snapshot()) AND txid_status(id) IS DISTINCT FROM 'aborted'))
  AND ({is_replaced} OR (to_regclass('raft_fence') IS NULL OR to_regclass('raft_fence_group') IS NULL)
    AND (SELECT count(DISTINCT relname) FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
      WHERE relname IN ('raft_fence', 'raft_fence_group') AND nspname = ANY (current_schemas(true))) < 2)
