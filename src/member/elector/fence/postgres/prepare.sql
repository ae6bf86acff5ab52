-- Allows the fence its wait, because a statement cannot change its own timeout. Returns 'true' if the
-- transaction has locked or written rows before its first fence.
SELECT (txid_current_if_assigned() IS NOT NULL AND coalesce(current_setting('hustings.fences', true), '') = '')::text,
  set_config('statement_timeout', (3 * {statement_ms} + 500)::text, true) AS timeout,
  set_config('hustings.prepared', 'on', true) AS prepared
