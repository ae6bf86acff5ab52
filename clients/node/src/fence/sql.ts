// The fence's fixed statements.

export { FAIL } from "./postgres.js";

// While this savepoint exists, the fence holds.
export const MARK = "SAVEPOINT hustings_fence";
export const UNDO = "ROLLBACK TO SAVEPOINT hustings_fence";
export const RELEASE = "RELEASE SAVEPOINT hustings_fence";
export const TAKE_LATE_LOCKS = "MOVE hustings_fence";

// The two times are equal in a transaction's first statement. Only a recent pg tracks this itself.
export const IS_IN_TRANSACTION = "SELECT 1 WHERE transaction_timestamp() <> statement_timestamp()";
