-- Python and Node: begins the short path in a new transaction.
SELECT set_config('lock_timeout', coalesce(nullif(current_setting('lock_timeout'), '0'), '{lock_ms}'), true);
SET LOCAL idle_in_transaction_session_timeout = {idle_ms};
SET LOCAL hustings.fences = '{key}={mode}'
