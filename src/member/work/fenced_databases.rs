//! Remembers the databases in which an attempt has been fenced, to tell a first use from the loss of
//! the fence's tables. A former leader that created lost tables again would find no newer token in
//! them, and write.

use std::collections::{HashMap, HashSet};

use serde::Deserialize;

/// A visit remembers this many resources.
const RESOURCES_MAX: usize = 10_000;

/// A schema of a PostgreSQL database, as a transaction sees it.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Place {
    database: String,
    pub(crate) schema: String,
    /// The id of the table `raft_fence`, which changes if that is dropped and created again.
    pub(crate) table: Option<u64>,
    /// When the server started, and when it was asked (`now`), in seconds on the server's clock.
    server_started: f64,
    now: f64,
}

/// An attempt's use of the fence in one [`Place`].
#[derive(Debug, Clone)]
pub(crate) struct Visit {
    pub(crate) place: Place,
    /// The transactions that have created the tables, and may have rolled back. It is empty once the
    /// attempt has seen committed tables.
    pub(crate) creators: Vec<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct FencedDatabases {
    /// Each visit, with the resources that were fenced in it.
    postgres: Vec<(Visit, HashSet<String>)>,
    /// For each file, a `schema_version` at which it had the tables.
    pub(crate) sqlite: HashMap<String, u64>,
}

impl FencedDatabases {
    pub(crate) fn is_empty(&self) -> bool {
        self.postgres.is_empty() && self.sqlite.is_empty()
    }

    /// The visits of this database, in any schema. Those that fenced `resource` come first.
    pub(crate) fn visits(&self, here: &Place, resource: &str) -> Vec<Visit> {
        let mut visits =
            Vec::from_iter(self.postgres.iter().filter(|(it, _)| it.place.has_database_of(here)));
        visits.sort_by_key(|(_, resources)| !resources.contains(resource));
        visits.into_iter().map(|(visit, _)| visit.clone()).collect()
    }

    /// Records that the tables exist. `creator` is the open transaction, if it has created them.
    pub(crate) fn record(&mut self, here: Place, resource: &str, creator: Option<u64>) {
        let is_here =
            |it: &Visit| it.place.schema == here.schema && it.place.has_database_of(&here);

        let Some((visit, resources)) = self.postgres.iter_mut().find(|(it, _)| is_here(it)) else {
            let visit = Visit { place: here, creators: Vec::from_iter(creator) };
            return self.postgres.push((visit, HashSet::from([resource.to_owned()])));
        };

        if resources.len() < RESOURCES_MAX && !resources.contains(resource) {
            resources.insert(resource.to_owned());
        }
        visit.place.table = here.table;
        match creator {
            Some(creator) => visit.creators.push(creator),
            None => visit.creators.clear(),
        }
    }
}

impl Place {
    fn has_database_of(&self, later: &Place) -> bool {
        // A different start time means another server, unless it is after this visit: a restart.
        let has_restarted = later.server_started > self.now;
        let is_same_server = later.server_started == self.server_started || has_restarted;
        is_same_server && later.database == self.database
    }
}
