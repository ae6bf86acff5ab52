-- Python and Node: keeps the caller's transaction from committing.
DO $$ BEGIN RAISE 'hustings: the fence failed, so this transaction must not commit'; END $$
