//! One member for the benchmarks, with the library's defaults but for what is said.
//!
//! `member NAME FOLDER PEER=ADDRESS,.. [SETTING[=NUMBER]..]`: the settings are those of
//! [`hustings_benches::systems::Hustings`].
//!
//! It prints `TIME GROUP WHAT [NUMBER]` for what happens, with the time of the machine's clock. The lines
//! are printed a while later, so that neither they nor their reader take the CPU from an election.
//! A line with a member's name on its standard input hands all groups over to that one; it ends with
//! that input.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use hustings::clock;
use hustings::config::Timing;
use hustings::elector::{BoxError, Elector, ElectorBuilder, Leadership, StartWhen};
use hustings::event::{Event, EventKind, Role};
use hustings::record::HardState;
use hustings::storage::file::FileStorage;
use hustings::storage::{Storage, StorageError};
use hustings::transport::grpc::Tls;
use hustings::types::{GroupId, NodeId, Time, nanos};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;

const CLUSTER: &str = "benches";
const PRINTED_AFTER: Duration = Duration::from_millis(100);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, folder, peers, settings @ ..] = &arguments[..] else {
        return Err("usage: member NAME FOLDER PEER=ADDRESS,.. [SETTING[=NUMBER]..]".into());
    };
    let (folder, teller) = (Path::new(folder), Teller::start());
    let mut builder = builder(name, folder, peers, &teller)?;
    let (mut groups, mut _ballast, mut _exporter) = (1, Vec::new(), None);
    for setting in settings {
        let (what, number) = setting.split_once('=').unwrap_or((setting, ""));
        let milliseconds = || number.parse().map(Duration::from_millis);
        match what {
            "groups" => groups = number.parse()?,
            "resident" => {
                _ballast = std::hint::black_box(vec![1_u8; number.parse::<usize>()? << 20])
            }
            "heartbeat" => builder = builder.timing(Timing::of(milliseconds()?)),
            "fastest" => builder = builder.fastest_heartbeat(milliseconds()?),
            "tolerate" => builder = builder.tolerate_pauses(milliseconds()?),
            "elected" => builder = builder.start_when(StartWhen::Elected),
            "journal" => builder = builder.journal(Path::new(number).join(format!("{name}.jsonl"))),
            "refused" => builder = builder.trust_connection_refused(),
            "tls" => builder = builder.tls(Tls::from_directory(folder.join("tls").join(name))?),
            "off" => builder = builder.without_telemetry(),
            "traced" => {
                let exporter = _exporter.insert(hustings::telemetry::init("member")?);
                builder = builder.telemetry(exporter.spans_for(CLUSTER, name).build());
            }
            _ => return Err(format!("{setting:?} is no setting").into()),
        }
    }
    let electors = match groups {
        1 => vec![builder.group("0").start().await?],
        _ => builder.start_groups((0..groups).map(|group: usize| group.to_string())).await?,
    };
    let state = electors[0].collective_state().await.ok_or("the member has stopped")?;
    teller.tell(state.at, &state.who.group, "timing", nanos(state.heartbeat));
    take_orders(electors.clone(), teller.clone());
    serve(electors, File::create(folder.join("resource"))?, &teller).await
}

fn builder(
    name: &str,
    folder: &Path,
    peers: &str,
    teller: &Teller,
) -> Result<ElectorBuilder, BoxError> {
    let peers: BTreeMap<_, _> = peers.split(',').filter_map(|peer| peer.split_once('=')).collect();
    let address = *peers.get(name).ok_or("this member is not among the peers")?;
    let storage = FileStorage::open(folder.join(name), &CLUSTER.parse()?, &name.parse()?)?;
    let (storage, teller) = (Told(storage, teller.clone()), teller.clone());
    let builder = Elector::builder().cluster(CLUSTER).node(name).listen(address).peers(peers);
    Ok(builder.storage(storage).observer(move |event: &Event| teller.observe(event)))
}

/// Works wherever it leads, until SIGTERM. The work is one guarded write.
async fn serve(electors: Vec<Elector>, resource: File, teller: &Teller) -> Result<(), BoxError> {
    let (resource, (stop, stopped)) = (Arc::new(resource), watch::channel(()));
    let mut groups = JoinSet::new();
    for elector in electors {
        let (resource, teller, mut stopped) = (resource.clone(), teller.clone(), stopped.clone());
        groups.spawn(async move {
            let (resource, teller, group) = (&resource, &teller, elector.group());
            let work = |lead: Leadership| async move {
                let _working = Working(teller, group);
                if lead.is_valid() {
                    resource.write_all_at(&lead.fence().get().to_be_bytes(), 0)?;
                    teller.tell(clock::now(), group, "wrote", 0);
                }
                lead.lost().await;
                Ok(())
            };
            elector.while_leader_until(stopped.changed(), work).await
        });
    }
    signal(SignalKind::terminate())?.recv().await;
    drop(stop);
    Ok(groups.join_all().await.into_iter().collect::<Result<(), _>>()?)
}

/// Tells when work ends. After a long pause it is dropped, and never sees that it was cancelled.
struct Working<'a>(&'a Teller, &'a GroupId);

impl Drop for Working<'_> {
    fn drop(&mut self) {
        self.0.tell(clock::now(), self.1, "cancelled", 0);
    }
}

fn take_orders(electors: Vec<Elector>, teller: Teller) {
    let runtime = Handle::current();
    std::thread::spawn(move || {
        for to in io::stdin().lines().map_while(|line| NodeId::new(line.ok()?).ok()) {
            for elector in &electors {
                let (elector, teller, to) = (elector.clone(), teller.clone(), to.clone());
                runtime.spawn(async move {
                    if elector.transfer_to(Some(to)).await.is_ok() {
                        teller.tell(clock::now(), elector.group(), "returned", 0);
                    }
                });
            }
        }
        std::process::exit(0);
    });
}

#[derive(Clone)]
struct Teller(mpsc::Sender<(Time, GroupId, &'static str, u64)>);

impl Teller {
    fn start() -> Teller {
        let (lines, told) = mpsc::channel();
        std::thread::spawn(move || {
            let mut out = BufWriter::new(io::stdout());
            for first in &told {
                std::thread::sleep(PRINTED_AFTER);
                for (Time(at), group, what, number) in [first].into_iter().chain(told.try_iter()) {
                    writeln!(out, "{at} {group} {what} {number}")?;
                }
                out.flush()?;
            }
            io::Result::Ok(())
        });
        Teller(lines)
    }

    fn tell(&self, at: Time, group: &GroupId, what: &'static str, number: u64) {
        let _ = self.0.send((at, group.clone(), what, number));
    }

    fn observe(&self, event: &Event) {
        let (what, number) = match &event.kind {
            EventKind::ElectionStarted { .. } => ("campaigns", 0),
            EventKind::Started { quarantine, .. } => ("quarantine", nanos(*quarantine)),
            EventKind::Elected { .. } => {
                self.tell(event.at, &event.who.group, "term", event.term.0);
                ("leads", 0)
            }
            EventKind::RoleChanged { from: Role::Leader } => ("steps-down", 0),
            EventKind::LeaderChanged { leader, .. } if *leader != event.who.node => ("follows", 0),
            EventKind::BecameExclusive { .. } => ("exclusive", 0),
            EventKind::PaceChanged { heartbeat, .. } => ("pace", nanos(*heartbeat)),
            _ => return,
        };
        self.tell(event.at, &event.who.group, what, number);
    }
}

/// Tells of each write and of each copy: those of one group are a sync each, and so are those of many.
struct Told(FileStorage, Teller);

impl Told {
    fn synced<T>(&mut self, write: impl FnOnce(&mut FileStorage) -> T) -> T {
        let begun = clock::now();
        let outcome = write(&mut self.0);
        self.1.tell(begun, &GroupId::default(), "syncs", nanos(clock::now().since(begun)));
        outcome
    }
}

impl Storage for Told {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        self.0.load(group)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.synced(|storage| storage.save(states))
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.synced(FileStorage::settle)
    }
}
