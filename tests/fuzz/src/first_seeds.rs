//! Generates the initial seed corpus and libFuzzer's dictionaries: `cargo run -p hustings-fuzz
//! --bin first_seeds`.
//!
//! Each call of `write` in `main` names a fuzz target. Seeds that are lists of numbers follow the
//! order in which that target reads its input.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hustings::config::Timing;
use hustings::event::{Event, EventKind};
use hustings::internal::sim::story::Story;
use hustings::internal::sim::{Cluster, Death, Detail};
use hustings::internal::slot::{Owner, encode};
use hustings::message::{
    Identity, Instance, LeaderHint, Reason, Reply, ReplyBody, Request, RequestBody, RequestId,
    RequestKind, Verdict,
};
use hustings::record::{HardState, Member, Record, RecordId};
use hustings::types::{
    ClusterHash, ClusterId, DiskId, GroupId, Incarnation, NodeId, StartId, Term, TraceContext,
};
use hustings::wire::{encode_reply, encode_request};

fn main() {
    write("wire_decode", messages());
    write("envelope", envelopes());
    write("frames", messages().iter().map(|message| frames(message)).collect());
    write("journal_reader", lines());
    write("story_parser", stories());
    write("slot_recovery", slots());
    write("configuration", configurations());
    write("decode_then_step", lives());
    words("journal_reader", lines());
    words("story_parser", stories());
}

fn here() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).to_owned()
}

fn write(target: &str, seeds: Vec<Vec<u8>>) {
    let directory = here().join("seeds").join(target);
    fs::create_dir_all(&directory).expect("a directory");
    for (at, seed) in seeds.iter().enumerate() {
        fs::write(directory.join(format!("first-{at:02}")), seed).expect("written");
    }
}

/// Writes the seeds' words as a dictionary, because libFuzzer does not guess long ones.
fn words(target: &str, seeds: Vec<Vec<u8>>) {
    let mut words = BTreeSet::new();
    for seed in seeds {
        let text = String::from_utf8(seed).expect("text");
        let ends = |c: char| c.is_whitespace() || ",:{}[]=".contains(c);
        words.extend(
            text.split(ends).filter(|word| (2..40).contains(&word.len())).map(str::to_owned),
        );
    }

    let plain = |word: &String| !word.trim_matches('"').is_empty() && !word.contains('\\');
    let line = |word: &String| format!("\"{}\"\n", word.replace('"', "\\x22"));
    let text: String = words.iter().filter(|word| plain(word)).map(line).collect();
    fs::create_dir_all(here().join("words")).expect("a directory");
    fs::write(here().join("words").join(format!("{target}.txt")), text).expect("written");
}

fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a name")
}

fn record() -> Arc<Record> {
    let members = [("a", 1), ("b", 2), ("c", 3)].map(|(name, disk)| Member {
        node: node(name),
        disk: DiskId(disk),
        voter: name != "c",
    });
    let id = RecordId { term: Term(2), index: 5 };
    let parent = RecordId { term: Term(1), index: 4 };
    Arc::new(Record { id, parent, members: members.to_vec(), proclaimed: Bytes::from_static(b"x") })
}

fn envelopes() -> Vec<Vec<u8>> {
    // The flags of a trace context, an address and a reason for a handover.
    let fields = b"\x82\x04\x02\x20\x01\x8a\x04\x05d=d:1\x92\x04\x05drain";
    let mut requests = messages();
    requests.retain(|bytes| hustings::wire::decode_request(bytes).is_ok());
    requests.iter().map(|request| [request, &fields[..]].concat()).collect()
}

fn messages() -> Vec<Vec<u8>> {
    let mut identity = Identity::new(ClusterId::new("fuzz").expect("a name"), node("a"));
    identity.cluster_hash = ClusterHash(9);
    identity.disk = DiskId(1 << 70 | 5);
    identity.incarnation = Incarnation(3);
    identity.timing = 77;
    identity.priority = 100;
    identity.amnesiac = true;
    let from = Arc::new(identity);
    let election = TraceContext { trace_id: 1 << 80 | 7, span_id: 5, flags: 1 };
    let last = Some(RecordId { term: Term(2), index: 5 });
    let promise = Duration::from_millis(150);

    let request_bodies = [
        RequestBody::PreVote { last },
        RequestBody::RequestVote { last, transfer: Some((from.instance(), Term(4))) },
        RequestBody::AppendEntries {
            promise,
            record: Some(record()),
            committed: last,
            rank: Some(1),
            election,
            advertised: None,
            timing: None,
        },
        RequestBody::AppendEntries {
            promise,
            record: None,
            committed: None,
            rank: None,
            election,
            advertised: Some("http://a:8080".into()),
            timing: None,
        },
        RequestBody::TimeoutNow,
        RequestBody::Resign,
    ];

    let reply_bodies = [
        ReplyBody::None,
        ReplyBody::Vote {
            remainder: promise,
            record: Some(record()),
            leader_hint: Some(LeaderHint { leader: node("b"), term: Term(3), age: promise }),
            voted_for: Some(node("c")),
        },
        ReplyBody::Append {
            promised: promise,
            durable: last,
            willingness: hustings::message::Willingness::Willing,
            clock: None,
            status: None,
        },
        ReplyBody::TimeoutNow { election },
    ];

    let request = |body| {
        let mut bytes = Vec::new();
        let request = Request::new(from.clone(), node("b"), RequestId(300), Term(5), body);
        encode_request(&request, &mut bytes);
        bytes
    };

    let reply = |body| {
        let mut bytes = Vec::new();
        let reply = {
            let mut reply = Reply::new(
                from.clone(),
                Instance {
                    node: node("b"),
                    disk: DiskId(2),
                    incarnation: Incarnation(1),
                    start_id: StartId(0),
                },
                RequestId(300),
                RequestKind::RequestVote,
                Term(5),
                Verdict::Refused(Reason::RecordBehind),
                body,
            );
            reply.processing_time = Duration::from_micros(80);
            reply
        };
        encode_reply(&reply, &mut bytes);
        bytes
    };

    request_bodies.into_iter().map(request).chain(reply_bodies.into_iter().map(reply)).collect()
}

/// The message and its repeat, among frames of every other kind.
fn frames(message: &[u8]) -> Vec<u8> {
    let frame = |kind: u8, call: u64, content: &[u8]| {
        let len = u32::try_from(content.len()).expect("it is short");
        [&[kind, 0, 1][..], &call.to_be_bytes(), &len.to_be_bytes(), content].concat()
    };
    [
        // The kinds are those of `src/net/transport/grpc/frames.rs`: 4 trace context, 5 added
        // members, 1 message, 6 welcome, 2 repeat, 3 failure and 7 ping.
        frame(4, 0, format!("00-{:032x}-{:016x}-01", 7, 5).as_bytes()),
        frame(5, 0, b"c=127.0.0.1:3"),
        frame(1, 1, message),
        frame(6, 0, &[]),
        frame(2, 2, &301_u64.to_be_bytes()),
        frame(3, 3, b"\x0ebusy"),
        frame(7, 0, &[]),
    ]
    .concat()
}

/// Returns a journal line for each kind of event that a simulated cluster emits under faults.
fn lines() -> Vec<Vec<u8>> {
    let mut seen = BTreeSet::new();
    let mut lines = vec![
        br#"{"v":1,"dropped":12}"#.to_vec(),
        br#"{"v":1,"run":{"library":"0.1.0","protocol":1,"cluster":"c","founding":7,"group":"main","node":"a","disk":"00000000000000000000000000000005","incarnation":2,"wall_unix_ns":1700000000000000000,"at":5}}"#.to_vec(),
    ];

    for event in events_under_faults() {
        let kind = serde_json::to_value(&event.kind).expect("an event");
        let kind = kind["event"].as_str().expect("a name").to_owned();
        let rare = matches!(&event.kind, EventKind::ElectionStarted { waited: Some(_), .. });
        if seen.insert((kind, rare)) {
            lines.push(
                format!(
                    "{{\"v\":1,\"event\":{}}}\n",
                    serde_json::to_string(&event).expect("an event")
                )
                .into(),
            );
        }
    }
    lines
}

fn events_under_faults() -> Vec<Event> {
    use hustings::node::Input;
    let mut cluster =
        Cluster::new(3, &["a", "b", "c"], &Timing::default(), Detail::Events).expect("names");
    let second = Duration::from_secs(1);
    (0..3).for_each(|at| cluster.start(at));
    cluster.run_for(second);

    let leads = |cluster: &Cluster| (0..3).find(|at| cluster.is_exclusive(*at));
    for fault in 0..8 {
        let Some(leader) = leads(&cluster) else {
            cluster.run_for(second);
            continue;
        };
        match fault {
            0 => cluster.input(leader, Input::Transfer(None)),
            1 => cluster.input(leader, Input::Resign),
            2 => cluster.input(leader, Input::Proclaim(Bytes::from_static(b"x"))),
            3 => cluster.crash(leader, Death::Killed),
            4 => cluster.pause(leader, second),
            5 => cluster.wipe((leader + 1) % 3),
            6 => cluster.fail_disk(leader),
            _ => cluster.input(leader, Input::Shutdown),
        }

        cluster.run_for(second);
        (0..3)
            .filter(|at| cluster.node(*at).is_none())
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|at| cluster.start(at));
        cluster.run_for(second);
    }
    cluster.events().to_vec()
}

/// Returns every third test story, without its expected output and shortened to 700 bytes.
fn stories() -> Vec<Vec<u8>> {
    let directory = here().join("../stories");
    let mut files: Vec<PathBuf> =
        fs::read_dir(directory).expect("stories").map(|e| e.expect("an entry").path()).collect();
    files.sort();

    let script = |file: &PathBuf| {
        let text = fs::read_to_string(file).expect("a story");
        let mut script = String::new();
        for line in text.lines().filter(|line| !line.starts_with(['|', '#']) && !line.is_empty()) {
            if script.len() + line.len() < 700 {
                script.push_str(line);
                script.push('\n');
            }
        }
        Story::parse("seed", &script).expect("a story");
        script.into_bytes()
    };
    files.iter().step_by(3).map(script).collect()
}

/// Returns inputs for `slot_recovery`. The first byte selects the mode: 0 for two raw slots, 1 for
/// a body that gets a valid header, and 2 or 3 for damage to valid slots.
fn slots() -> Vec<Vec<u8>> {
    let owner = Owner {
        cluster: ClusterId::new("fuzz").expect("a name"),
        group: GroupId::default(),
        node: node("a"),
    };
    let mut state = HardState::new(DiskId(5), Duration::from_millis(150));
    let empty = encode(&owner, 1, &state);
    state.record = Some(record());
    state.voted_for = Some(node("b"));
    state.votes_above = Some(Term(1));
    let full = encode(&owner, 2, &state);

    let plain = |first: &[u8], second: &[u8]| {
        let len = u16::try_from(first.len()).expect("short").to_le_bytes();
        [&[0], &len[..], first, second].concat()
    };
    // The mode, the version, two sequence numbers and the flag for a valid owner; then the state.
    let sealed = [&[1, 0, 3, 2, 1], &full[28 + 4 + 1 + 5 + 2..]].concat();
    vec![
        plain(&full, &empty),
        plain(&full, &full),
        plain(b"", &full),
        sealed,
        vec![2, 67, 131, 195, 40, 0],
        vec![2, 67, 131, 195, 40, 0, 1, 60, 0, 7, 0],
        vec![3, 3, 4, 5, 255, 255, 0, 9, 0, 255, 0, 1, 9, 0, 255, 0],
    ]
}

/// Returns inputs for `configuration`. The first byte selects what is fuzzed: 0 a node's
/// configuration, 2 a name, id or address, and 3 the `OTEL_*` variables.
fn configurations() -> Vec<Vec<u8>> {
    let mut seeds: Vec<Vec<u8>> =
        vec![vec![0], vec![0, 3, 0, 1, 2, 0, 0, 1], vec![0, 1, 0, 0, 2, 49, 0, 100, 0, 0, 5, 7]];
    for text in [
        "planner-0",
        "http://planner-0:7300/",
        "[::1]:7300",
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
    ] {
        seeds.push([&[2], text.as_bytes()].concat());
    }
    seeds.push(
        [&[3, 2, 0, 6][..], b"host:1", &[6, 12], b"b3,none,none", &[1], b"http://b:4317"].concat(),
    );
    seeds
}

/// Returns inputs for `decode_then_step`. Each has the three bytes that `Bench::start` reads,
/// followed by the action codes of `Bench::act`. Most start as the leader of three members.
fn lives() -> Vec<Vec<u8>> {
    let elected = [2, 2, 4 | 8 | 16];
    let lives: [&[u8]; 8] = [
        &[],
        // Work starts, the leader resigns, and the work ends.
        &[37, 1, 33, 37, 0, 18, 15],
        // The leader transfers to b.
        &[34, 1, 1, 18, 18],
        // The leader proclaims a value.
        &[35, 7, 7, 7, 7, 18],
        // The leader crashes and restarts.
        &[24, 1, 15, 19, 19],
        // A pending write, if there is one, fails.
        &[23, 15],
        // The leader shuts down.
        &[41, 225, 18, 18],
        // The leader is asked to add d, and then to remove b.
        &[39, 3, 18, 18, 18, 40, 1, 18, 18],
    ];
    let mut seeds: Vec<Vec<u8>> = lives.iter().map(|acts| [&elected[..], acts].concat()).collect();
    // These start as a blank member of three, a blank single member, and a member of five whose
    // disk is not admitted.
    seeds.extend([
        vec![2, 0, 0, 15, 18, 15, 18],
        vec![0, 0, 0, 15, 21, 15, 21, 15],
        vec![4, 3, 4, 19, 0, 0, 0, 0, 3, 0, 3],
    ]);
    seeds
}
