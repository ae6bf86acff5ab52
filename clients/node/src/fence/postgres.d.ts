// The statements in src/member/elector/fence/postgres, each named after its file, which says what
// it does. embed-sql.mjs writes this module when the package is built.

export const PREPARE: string;
export const OPEN: string;
export const AFTER_BLOCK: string;
export const CLOSE: string;
export const IS_OUTSIDE_SAVEPOINT: string;
export const BLOCKER: string;
export const FAIL: string;
export const SHORT_LIMITS: string;
export const SHORT_READY: string;
export const SHORT_TAKE: string;
export const SHORT_LATE_LOCKS: string;
