-- Python and Node: begins the short path in a new transaction. The wait for the turn is one statement.
SET LOCAL statement_timeout = {statement_ms};
SET LOCAL idle_in_transaction_session_timeout = {idle_ms};
SET LOCAL hustings.fences = '{key}={mode}'
