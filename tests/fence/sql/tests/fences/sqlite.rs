//! Tests fenced writes in SQLite, through the example programs' `Store`.

use std::path::{Path, PathBuf};

use hustings::BoxError;
use hustings::elector::Fence;
use hustings_agents::store::{StaleFence, Store, WrongGroup};
use rusqlite::Connection;

use super::{LEGACY_SCHEMA, NULLABLE_SCHEMA, check_refusals, check_wrong_fences, fence};

struct Database {
    file: PathBuf,
    store: Store,
    _folder: tempfile::TempDir,
}

impl Database {
    /// Creates a database, runs `setup_sql` in it, and opens it as a store.
    fn with(setup_sql: &str) -> Database {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("orders.db");
        Connection::open(&file).unwrap().execute_batch(setup_sql).unwrap();
        let store = Store::open(&file, "CREATE TABLE orders (fence)").unwrap();
        Database { file, store, _folder: folder }
    }

    /// Runs a statement of the guide, whose resource is `orders`; the store's is `all`.
    fn run(&self, statement: &str) {
        let connection = Connection::open(&self.file).unwrap();
        connection.execute_batch(&statement.replace("'orders'", "'all'")).unwrap();
    }

    fn try_write(&self, fence: Fence) -> Result<usize, BoxError> {
        let write = self.store.write_fenced(fence, move |transaction| {
            Ok(transaction.execute("INSERT INTO orders VALUES (?1)", [fence.as_i64()])?)
        });
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(write)
    }

    fn write(&self, fence: Fence) -> bool {
        match self.try_write(fence) {
            Ok(_) => true,
            Err(error) if error.is::<StaleFence>() || error.is::<WrongGroup>() => false,
            Err(error) => panic!("{error}"),
        }
    }
}

fn written(file: &Path) -> Vec<i64> {
    let connection = Connection::open(file).unwrap();
    let mut query = connection.prepare("SELECT fence FROM orders ORDER BY rowid").unwrap();
    query.query_map((), |row| row.get(0)).unwrap().map(Result::unwrap).collect()
}

#[test]
fn each_resource_has_a_fence_of_its_own() {
    let connection = Connection::open_in_memory().unwrap();
    connection.execute(Fence::TABLE_SQL, ()).unwrap();
    let enter = |given| connection.execute(Fence::ENTER_SQL, given).is_ok();
    let given = [("orders", 1), ("orders", 2), ("orders", 2), ("orders", 1), ("bills", 1)];
    assert_eq!(given.map(enter), [true, true, true, false, true]);
}

#[test]
fn a_refusal_is_an_error_that_says_so() {
    let own_schema = format!("{}; {}", Fence::TABLE_SQL, Fence::GROUP_TABLE_SQL);
    for schema in [&own_schema, NULLABLE_SCHEMA] {
        let connection = Connection::open_in_memory().unwrap();
        connection.execute_batch(schema).unwrap();
        check_refusals(|sql| connection.execute_batch(sql).map_err(|error| error.to_string()));
    }
}

#[test]
fn an_existing_table_keeps_its_fences() {
    let database = Database::with(&LEGACY_SCHEMA.replace("'orders'", "'all'"));
    assert_eq!([4, 5, 6, 5].map(|n| database.write(fence(n))), [false, true, true, false]);
    assert_eq!(written(&database.file), [5, 6]);
}

#[test]
fn a_wrong_fence_is_refused_or_can_be_reset() {
    let database = Database::with("");
    check_wrong_fences(|fence| database.write(fence), |sql| database.run(sql));
}

#[cfg(unix)]
mod faults {
    use std::io::{BufRead, BufReader, Write};
    use std::process::{Command, Stdio};
    use std::time::Instant;

    use hustings::elector::FENCE_WAIT_MAX;
    use hustings_agents::store::is_busy;
    use rustix::process::Signal;

    use super::super::{FAULTS, Fault, signal};
    use super::*;
    use crate::support::process;

    const STEPS: usize = 5;

    #[test]
    fn an_old_leader_that_stops_at_any_step_is_ordered_before_its_successor() {
        if process::is_child() {
            return old_leader();
        }
        std::thread::scope(|scope| {
            for steps in 0..=STEPS {
                let commands = FAULTS.map(|fault| (fault, process::child()));
                scope.spawn(move || commands.map(|(fault, old)| stop_after(steps, fault, old)));
            }
        });
    }

    fn stop_after(steps: usize, fault: Fault, mut old: Command) {
        let case = format!("{fault:?} after {steps} steps");
        let database = Database::with("");
        old.env("DATABASE", &database.file).env("STEPS", steps.to_string());
        let mut old = old.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(old.stdout.take().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().ends_with("waiting")), "{case}");

        match fault {
            Fault::Killed => old.kill().unwrap(),
            Fault::Disconnected => drop(old.stdin.take()),
            Fault::Frozen => signal(&old, Signal::STOP),
        }

        let began = Instant::now();
        let first_try = database.try_write(fence(2));
        let waited = began.elapsed();
        if fault == Fault::Frozen {
            signal(&old, Signal::CONT);
            writeln!(old.stdin.take().unwrap()).unwrap();
        }
        assert_eq!(old.wait().unwrap().success(), fault != Fault::Killed, "{case}");

        // Nothing can take SQLite's lock from a process that is frozen in a transaction.
        let holds_the_lock = fault == Fault::Frozen && (1..STEPS).contains(&steps);
        if holds_the_lock {
            assert!(first_try.is_err_and(|error| is_busy(&error)), "{case}");
            assert!(waited >= FENCE_WAIT_MAX, "{case}: {waited:?}");
            assert!(database.write(fence(2)), "{case}");
        } else {
            first_try.expect(&case);
        }

        assert!(!database.write(fence(1)), "{case}");
        let expected: &[i64] = if holds_the_lock || steps == STEPS { &[1, 2] } else { &[2] };
        assert_eq!(written(&database.file), expected, "{case}");
    }

    /// The child process: runs `$STEPS` steps of a write, and the rest after a line of input. If
    /// its input closes instead, it disconnects.
    fn old_leader() {
        let connection = Connection::open(std::env::var("DATABASE").unwrap()).unwrap();
        let steps: usize = std::env::var("STEPS").unwrap().parse().unwrap();
        let step = |step| match step {
            0 => connection.execute("BEGIN IMMEDIATE", ()).is_ok(),
            1 => connection.execute(Fence::BIND_SQL, ("all", fence(1).group_key())) == Ok(1),
            2 => connection.execute(Fence::ENTER_SQL, ("all", 1)) == Ok(1),
            3 => connection.execute("INSERT INTO orders VALUES (1)", ()) == Ok(1),
            _ => connection.execute("COMMIT", ()).is_ok(),
        };

        assert!((0..steps).all(step));
        println!("waiting");
        if std::io::stdin().lines().next().is_some() {
            assert_eq!((steps..STEPS).all(step), steps > 0, "it is refused unless it had begun");
        }
    }
}
