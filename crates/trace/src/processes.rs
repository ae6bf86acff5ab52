//! Assigns records to processes, and processes to clusters.
//!
//! Clusters with the same name differ in their bootstrap hash. A node lacks it at its first start,
//! so its records are buffered until a later one has the hash, or the input ends.
//!
//! The readers of journals and spans call `select` with the writer's identity, build a record with
//! `record`, and pass it to `emit`.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use super::{Each, Fact, Flaw, Founding, LogId, Name, Record, Source, Who, legacy};

/// The limit on known processes and on buffered records, which bounds memory on hostile input.
pub(super) const KEPT_MAX: usize = 64 * 1024;
/// `jq` turns 64-bit numbers into doubles, which moves them by less than this.
const ROUNDING_MAX: u64 = 4096;
const UNTIMED: &str = "has no wall-clock times: this part of an older journal lacks its `run` line. \
                       Read the whole journal, or put the file with that line first";
const AMBIGUOUS: &str = "has spans from before a bootstrap that fit two clusters of one name, and are \
                         left out. Read the spans of each cluster separately";

#[derive(Debug, Default)]
pub(super) struct Processes {
    /// Indexes into `processes`. Spans without a process id are also keyed by their resource.
    known: HashMap<(Who, Option<Name>), usize>,
    processes: Vec<Process>,
    /// The selected process, and the index into its `bootstraps`.
    current: (usize, Option<usize>),
    /// The arguments that selected it. Most records are by the writer of the record before.
    selected: Option<(Who, u64, Resource)>,
    clusters: HashMap<(Name, Name), Vec<Cluster>>,
    /// The start ids and bootstrap hashes seen, for `canonical_id`.
    ids: BTreeSet<u64>,
    /// The number of records that all processes have buffered.
    waiting: usize,
    /// The warnings already given, so that each appears once.
    warned: Vec<&'static str>,
}

/// The process identity and the deployment environment from an OpenTelemetry resource.
pub(super) type Resource = (Option<Name>, Option<Name>);

#[derive(Debug)]
struct Cluster {
    /// The bootstrap hash; 0 until a record has it.
    hash: u64,
    environment: Option<Name>,
    /// The `group` and the `founding` of its processes' identities.
    label: Name,
    founding: Option<Arc<Founding>>,
}

#[derive(Debug)]
pub(super) struct Process {
    /// The identity as the process wrote it, without a `founding`.
    pub(super) who: Arc<Who>,
    /// Wall clock minus monotonic clock.
    pub(super) offset: Option<i128>,
    pub(super) pending: VecDeque<PendingVote>,
    environment: Option<Name>,
    /// One for each bootstrap hash seen. Several only if spans do not distinguish processes.
    bootstraps: Vec<Bootstrap>,
    /// The buffered records.
    waiting: Vec<Record>,
}

/// A process's part in one cluster.
#[derive(Debug)]
struct Bootstrap {
    hash: u64,
    /// Its identity in that cluster.
    who: Arc<Who>,
    /// The wall times of its first and last record; `u64::MAX` and 0 while it has none.
    first: u64,
    last: u64,
}

impl Processes {
    /// Selects the process that the next records belong to. `hash` is 0 if unknown.
    /// Returns whether it was selected already.
    pub(super) fn select(
        &mut self,
        who: Who,
        hash: u64,
        resource: Resource,
        each: Each<'_>,
    ) -> bool {
        let asked = (who, hash, resource);
        if self.selected.as_ref() == Some(&asked) {
            return true;
        }

        if self.processes.len().max(self.ids.len()) >= KEPT_MAX {
            self.end(each);
            *self = Processes::default();
        }
        self.selected = Some(asked.clone());
        self.switch_to(asked);
        false
    }

    fn switch_to(&mut self, (mut who, hash, resource): (Who, u64, Resource)) {
        who.start = legacy::process_id(who.start).map(|start| self.canonical_id(start));
        let hash = self.canonical_id(hash);
        let (instance, environment) = resource;
        let instance = if who.start.is_none() { instance } else { None };

        let at = *self.known.entry((who, instance)).or_insert_with_key(|(who, _)| {
            self.processes.push(Process::new(who.clone(), environment));
            self.processes.len() - 1
        });

        // A hash that is new for this process assigns it to a cluster.
        let mut bootstrap = self.processes[at].bootstraps.iter().position(|it| it.hash == hash);
        if bootstrap.is_none() && hash != 0 {
            let who = self.in_cluster(at, hash);
            let bootstraps = &mut self.processes[at].bootstraps;
            bootstrap = Some(bootstraps.len());
            bootstraps.push(Bootstrap { hash, who, first: u64::MAX, last: 0 });
        }
        self.current = (at, bootstrap);
    }

    /// Maps ids that differ only by `jq`'s rounding to the first one read.
    fn canonical_id(&mut self, id: u64) -> u64 {
        let slack = if id >> f64::MANTISSA_DIGITS == 0 { 0 } else { ROUNDING_MAX };
        let known = self.ids.range(id - slack..=id.saturating_add(slack)).next().copied();
        if known.is_none() {
            self.ids.insert(id);
        }
        known.unwrap_or(id)
    }

    /// Returns the process's identity in the cluster with `hash`, which it adds if that is new.
    fn in_cluster(&mut self, process: usize, hash: u64) -> Arc<Who> {
        let Process { who, environment, .. } = &self.processes[process];
        let clusters = self.clusters.entry((who.cluster.clone(), who.group.clone())).or_default();
        let at = find_cluster(clusters, hash, environment.as_ref()).unwrap_or_else(|| {
            clusters.push(Cluster::new(&who.group, hash, environment.as_ref(), clusters.first()));
            clusters.len() - 1
        });

        let cluster = &mut clusters[at];
        cluster.hash = cluster.hash.max(hash);
        Arc::new(Who {
            group: cluster.label.clone(),
            founding: cluster.founding.clone(),
            ..Who::clone(who)
        })
    }

    pub(super) fn current(&mut self) -> Option<&mut Process> {
        self.processes.get_mut(self.current.0)
    }

    /// Builds a record of the selected process.
    pub(super) fn record(&self, wall: Option<u64>, fact: Fact, source: Source) -> Record {
        let process = &self.processes[self.current.0];
        let who = Arc::clone(self.current.1.map_or(&process.who, |at| &process.bootstraps[at].who));
        Record { who, wall, local: None, sequence: None, term: None, state: None, fact, source }
    }

    /// Emits a record, or buffers it until its cluster and time are known.
    pub(super) fn emit(&mut self, mut record: Record, each: Each<'_>) {
        let (at, bootstrap) = self.current;
        let process = &mut self.processes[at];
        let is_timed = process.fill_wall_time(&mut record);
        if is_timed
            && let Some(bootstrap) = bootstrap.map(|at| &mut process.bootstraps[at])
            && let Some(wall) = record.wall
        {
            bootstrap.first = wall.min(bootstrap.first);
            bootstrap.last = wall.max(bootstrap.last);

            // Spans without a start id may be of several processes, so their buffer has to wait.
            if !process.waiting.is_empty()
                && (record.source.span.is_none() || process.who.start.is_some())
            {
                self.flush(at, Some(&record.who), each);
            }
            return each(Ok(record));
        }

        // A count of dropped events has no time of its own.
        if bootstrap.is_some() && is_timed && process.waiting.is_empty() {
            return each(Ok(record));
        }

        process.waiting.push(record);
        self.waiting += 1;
        if self.waiting >= KEPT_MAX {
            (0..self.processes.len()).for_each(|process| self.flush(process, None, each));
        }
    }

    /// Emits all buffered records, at the end of the input.
    pub(super) fn end(&mut self, each: Each<'_>) {
        (0..self.processes.len()).for_each(|process| self.flush(process, None, each));
        self.warned.clear();
    }

    /// Emits the buffered records of process `at`. Those without a cluster get the identity `who`
    /// or, if that is `None`, the one that fits best.
    fn flush(&mut self, at: usize, who: Option<&Arc<Who>>, each: Each<'_>) {
        let mut guess_cluster = None;
        for mut record in std::mem::take(&mut self.processes[at].waiting) {
            self.waiting -= 1;
            if !self.processes[at].fill_wall_time(&mut record) {
                self.warn_once(&record.source, UNTIMED, each);
            }
            let process = &self.processes[at];
            let who = match who {
                // This record already has its cluster's identity.
                _ if !Arc::ptr_eq(&record.who, &process.who) => Some(&record.who),
                None if process.bootstraps.is_empty() => {
                    Some(&*guess_cluster.get_or_insert_with(|| self.guess_cluster(at, &record)))
                }
                None => process.bootstrap_after(record.wall.unwrap_or(0)),
                known => known,
            };
            match who.cloned() {
                Some(who) => each(Ok(Record { who, ..record })),
                None => self.warn_once(&record.source, AMBIGUOUS, each),
            }
        }
    }

    /// Assigns a process without a bootstrap hash, as on a wiped disk, to the only cluster that
    /// fits. If several fit, a journal keeps the cluster of the node's previous process.
    fn guess_cluster(&mut self, at: usize, record: &Record) -> Arc<Who> {
        let Who { cluster, group, node, .. } = &*record.who;
        let known = self.clusters.get(&(cluster.clone(), group.clone())).map_or(0, Vec::len);
        let earlier =
            if known > 1 && record.source.span.is_none() { &self.processes[..at] } else { &[] };
        let is_same = |who: &Who| (&who.node, &who.group, &who.cluster) == (node, group, cluster);
        let mut before = earlier.iter().rev().filter(|process| is_same(&process.who));
        let bootstrap = before.find_map(|process| process.bootstraps.last());
        self.in_cluster(at, bootstrap.map_or(0, |it| it.hash))
    }

    fn warn_once(&mut self, source: &Source, reason: &'static str, each: Each<'_>) {
        if !self.warned.contains(&reason) {
            self.warned.push(reason);
            let (file, line) = (source.file.clone(), source.line);
            each(Err(Flaw { file, line, reason: reason.to_owned(), torn: false }));
        }
    }
}

/// Returns the position of a process's cluster among those of one name. `hash` is 0 if unknown.
fn find_cluster(clusters: &[Cluster], hash: u64, environment: Option<&Name>) -> Option<usize> {
    if hash == 0 {
        // Only the environment is left to decide, and it does if just one cluster fits.
        let mut fitting = (0..clusters.len()).filter(|at| clusters[*at].fits(environment));
        if let (Some(only), None) = (fitting.next(), fitting.next()) {
            return Some(only);
        }
    } else if let Some(at) = clusters.iter().position(|it| it.hash == hash) {
        return Some(at);
    }

    // A cluster whose hash is still unknown may turn out to be this one.
    clusters.iter().position(|it| it.hash == 0 && it.fits(environment))
}

impl Cluster {
    /// The `first` cluster of a name keeps the plain name of its group. Later ones get a
    /// `Founding`, whose label keeps their records apart.
    fn new(
        group: &Name,
        hash: u64,
        environment: Option<&Name>,
        first: Option<&Cluster>,
    ) -> Cluster {
        let founding = first.map(|first| Founding {
            group: group.clone(),
            hash: (hash != 0).then_some(hash),
            environment: environment.filter(|own| first.environment.as_ref() != Some(own)).cloned(),
        });
        let label = founding.as_ref().map_or_else(|| group.to_string(), Founding::to_string);
        Cluster {
            hash,
            environment: environment.cloned(),
            label: label.as_str().into(),
            founding: founding.map(Arc::new),
        }
    }

    /// Whether a process in `environment` may belong to it. An unknown environment fits any.
    fn fits(&self, environment: Option<&Name>) -> bool {
        self.environment.as_ref().zip(environment).is_none_or(|(own, other)| own == other)
    }
}

impl Process {
    fn new(who: Who, environment: Option<Name>) -> Process {
        Process {
            who: Arc::new(who),
            offset: None,
            pending: VecDeque::new(),
            environment,
            bootstraps: Vec::new(),
            waiting: Vec::new(),
        }
    }

    /// Adds the wall time. Returns `false` if the record needs one and there is none yet.
    fn fill_wall_time(&self, record: &mut Record) -> bool {
        let wall = || u64::try_from(self.offset? + i128::from(record.local?)).ok();
        record.wall = record.wall.or_else(wall);
        record.local.is_none() || record.wall.is_some() || self.offset.is_some()
    }

    /// Returns the first bootstrap after `wall`, else the last; `None` if two overlap.
    fn bootstrap_after(&self, wall: u64) -> Option<&Arc<Who>> {
        if let [only] = &self.bootstraps[..] {
            return Some(&only.who);
        }

        let later = self.bootstraps.iter().filter(|it| it.last >= wall);
        let Some(next) = later.clone().min_by_key(|it| it.first) else {
            return self.bootstraps.iter().max_by_key(|it| it.last).map(|it| &it.who);
        };
        let is_alone = later.filter(|it| it.first <= next.last).count() == 1;
        is_alone.then_some(&next.who)
    }
}

/// A received vote request, kept until its response: the call id, and the candidate's incarnation
/// and last log entry.
#[derive(Debug, Clone)]
pub(super) struct PendingVote {
    pub(super) call: u64,
    pub(super) incarnation: Option<u64>,
    pub(super) last: Option<LogId>,
}
