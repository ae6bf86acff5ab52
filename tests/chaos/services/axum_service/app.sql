-- The migration that tests/support/rust_service runs at each start. Releases differ only in this file, so they share one build.
SELECT job, due, fence, release FROM effects LIMIT 0;
