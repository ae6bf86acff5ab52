-- Returns the schema of the `raft_fence` with this id, unless the session's default search path has it.
-- `reset_val` is the path before any SET. `$user` is the session's user, as SET ROLE may select a tenant.
SELECT quote_ident(nspname) FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
WHERE pg_class.oid = {entered_table}::oid AND relname = 'raft_fence' AND NOT EXISTS (
  SELECT FROM pg_settings, unnest(string_to_array(reset_val, ',')) AS part
  WHERE name = 'search_path' AND nspname IN (replace(btrim(part, ' "'), '$user', session_user), lower(btrim(part))))
