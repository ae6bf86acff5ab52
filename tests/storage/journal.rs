//! The journal's public API: events survive a round trip, dropped events are counted, and a stalled
//! disk blocks neither `observe` nor `drop`.

use std::collections::HashSet;
use std::io::{self, Write};
use std::mem::discriminant;
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::event::*;
use hustings::message::{
    CallError, Identity, Instance, Reason, RequestId, RequestKind, Verdict, Willingness,
};
use hustings::observer::Observer;
use hustings::observer::journal::{Journal, Run};
use hustings::record::RecordId;
use hustings::types::{
    ClusterHash, ClusterId, DiskId, Incarnation, StartId, Term, Time, TraceContext,
};
use serde_json::Value;

use crate::support::bench::node;

fn identity(name: &str, incarnation: u64) -> Arc<Identity> {
    let mut identity = Identity::new(ClusterId::new("test").expect("a name"), node(name));
    identity.cluster_hash = ClusterHash(u64::MAX);
    identity.disk = DiskId(u128::MAX);
    identity.incarnation = Incarnation(incarnation);
    identity.timing = 9;
    identity.priority = 100;
    identity.amnesiac = true;
    Arc::new(identity)
}

fn event(who: &Arc<Identity>, sequence: u64, kind: EventKind) -> Event {
    Event {
        at: Time(1_153_204_001),
        sequence,
        who: Arc::clone(who),
        term: Term(u64::MAX),
        role: Role::PreCandidate,
        leader: Some(node("n1")),
        voted_for: None,
        kind,
    }
}

fn paused(who: &Arc<Identity>, sequence: u64) -> Event {
    event(who, sequence, EventKind::Paused { duration: Duration::from_nanos(1_000_000_001) })
}

/// Returns the number of kinds of events, which serde lists when it meets an unknown one.
fn count_kinds() -> usize {
    let error = serde_json::from_str::<EventKind>(r#"{"event":"?"}"#).unwrap_err().to_string();
    error.split_once("expected one of").expect("a list").1.split(',').count()
}

fn context() -> TraceContext {
    TraceContext { trace_id: u128::MAX - 5, span_id: u64::MAX, flags: 1 }
}

/// At least one of each kind, with the values that a format gets wrong: large numbers, `None`,
/// nested enums, text.
fn samples() -> Vec<EventKind> {
    let mut kinds = election_samples();
    kinds.extend(message_samples());
    kinds.extend(leadership_samples());
    kinds
}

fn election_samples() -> Vec<EventKind> {
    let (term, record) = (Term(3), RecordId { term: Term(3), index: u64::MAX });
    let waited = TimeoutWait {
        min: Duration::from_millis(150),
        max: Duration::from_millis(300),
        drawn: Duration::from_nanos(153_204_001),
        elapsed: Duration::MAX,
    };
    let election = |waited, previous, last_contact, call| {
        let (attempt, trigger) = (1, Trigger::ElectionTimeout);
        EventKind::ElectionStarted {
            attempt,
            trigger,
            waited,
            retry_after: None,
            previous,
            last_contact,
            call,
            timing: None,
        }
    };
    let (leader, unanswered) = (node("n1"), vec![node("n3")]);
    let changed = |election| EventKind::LeaderChanged {
        leader: node("n1"),
        election,
        leaderless_since: Time::NEVER,
        lost: None,
    };
    let cause = LossOfLeader::ConnectionLost;
    let election_ended = |outcome, retry_in| {
        let (trigger, took) = (Trigger::Startup, Duration::from_nanos(1));
        let evidence = ElectionEvidence::default();
        EventKind::ElectionEnded { outcome, trigger, took, rounds: 2, retry_in, evidence }
    };
    vec![
        EventKind::Started {
            amnesiac: true,
            quarantine: Duration::from_millis(150),
            record: Some(record),
        },
        EventKind::Started { amnesiac: false, quarantine: Duration::ZERO, record: None },
        EventKind::MembersAwaited { missing: vec![node("n1"), node("n2")] },
        EventKind::Bootstrapped { cluster_hash: ClusterHash(u64::MAX), members: 3 },
        EventKind::DiskAdmitted { votes_above: term },
        EventKind::RoleChanged { from: Role::Follower },
        EventKind::TermAdvanced { from: term },
        changed(context()),
        changed(TraceContext::NONE),
        EventKind::LeaderLost {
            leader: leader.clone(),
            leader_term: term,
            last_contact: Time(5),
            cause,
        },
        EventKind::EvidenceFound { leader: leader.clone(), refused: true },
        election(Some(waited), Some((leader, term)), Some(Time(7)), Some(CallId(u64::MAX))),
        election(None, None, None, None),
        EventKind::RoundStarted {
            ballot: Ballot::PreVote,
            round: 1,
            asked_term: term,
            last: Some(record),
            quorum: 2,
            voters: 3,
        },
        EventKind::QuorumReached { ballot: Ballot::Vote, granted: 2, quorum: 2 },
        EventKind::RoundEnded {
            ballot: Ballot::Vote,
            round: 2,
            outcome: RoundOutcome::NotWon,
            granted: 1,
            denied: 1,
            unanswered,
        },
        election_ended(Outcome::SplitVote, Some(Duration::from_micros(42_500))),
        election_ended(Outcome::Won, None),
    ]
}

fn message_samples() -> Vec<EventKind> {
    let (id, kind, asked_term) = (RequestId(u64::MAX), RequestKind::AppendEntries, Term(4));
    let (call, from) = (
        CallId(1),
        Instance {
            node: node("n2"),
            disk: DiskId(0xd2),
            incarnation: Incarnation(1),
            start_id: StartId(0),
        },
    );
    let reply = |verdict| EventKind::ReplyReceived {
        id,
        from: node("n2"),
        kind,
        verdict,
        reply_term: Term(3),
        remainder: Duration::from_millis(42),
        processing_time: Duration::from_micros(600),
        counted: Counted::No,
    };
    let failed = |error| EventKind::CallFailed { id, to: node("n1"), kind, error };
    vec![
        EventKind::RequestSent { id, to: node("n2"), kind: RequestKind::PreVote, asked_term },
        reply(Verdict::Granted),
        reply(Verdict::Refused(Reason::RestartQuarantine)),
        failed(CallError::Timeout),
        failed(CallError::Tls("a \"quoted\"\nline \u{1f5f3}".into())),
        EventKind::RequestReceived {
            call,
            id,
            from,
            kind,
            asked_term,
            last: Some(RecordId { term: Term(3), index: 8 }),
            context: context(),
        },
        EventKind::RequestAnswered {
            call,
            id,
            to: node("n2"),
            kind,
            asked_term,
            verdict: Verdict::Refused(Reason::AlreadyVoted),
            remainder: Duration::ZERO,
            processing_time: Duration::from_nanos(1),
            durable: Some(RecordId::default()),
        },
    ]
}

fn leadership_samples() -> Vec<EventKind> {
    let (id, parent) = (RecordId { term: Term(4), index: 3 }, RecordId { term: Term(3), index: 2 });
    let (write, call, term) = (WriteId(3), CallId(3), Term(4));
    let causes = vec![
        PersistCause::Vote { call },
        PersistCause::OwnVote,
        PersistCause::Record { call },
        PersistCause::OwnRecord,
        PersistCause::Adoption,
        PersistCause::Bootstrap,
        PersistCause::DiskAdmission,
        PersistCause::StorageRestart,
        PersistCause::PromiseMax,
        PersistCause::Term,
    ];
    let time = Duration::from_nanos(3_000_001);
    let established = |leaderless| EventKind::Established {
        time_to_election: time,
        time_to_leadership: time,
        leaderless,
        lost: None,
    };
    vec![
        EventKind::Elected { barrier: time },
        EventKind::RecordAppended { id, parent, cause: RecordCause::NoOp },
        EventKind::RecordAccepted { id, parent, from: node("n2") },
        EventKind::RecordAdopted { id, from: node("n2") },
        EventKind::Committed { id },
        established(Some(time)),
        established(None),
        EventKind::BecameExclusive { after: time },
        EventKind::LeadershipEnded {
            cause: LeadershipEnd::LeaseLapsed,
            since: Time(1),
            work_running: true,
            missing: Vec::new(),
        },
        EventKind::GuardRevoked {
            cause: Revocation::LeaseLapsed,
            work_running: false,
            handover: None,
        },
        EventKind::Resigned { resigned_term: term },
        EventKind::LeaderResigned { leader: node("n1"), resigned_term: term },
        EventKind::WorkStarted,
        EventKind::WorkEnded { work_term: term },
        EventKind::WillingnessChanged { willingness: Willingness::Willing, why: None },
        EventKind::PaceChanged {
            heartbeat: Duration::from_millis(15),
            promise: Duration::from_millis(45),
        },
        EventKind::WillingnessChanged {
            willingness: Willingness::Unfit,
            why: Some("warming up".into()),
        },
        EventKind::LeaderIdled { willingness: Willingness::Idle, since: Time(1) },
        EventKind::PersistStalled { write, outstanding: time },
        EventKind::ChangeStarted { change: Change::Add, node: node("n4") },
        EventKind::ChangeEnded {
            change: Change::Remove,
            node: node("n4"),
            outcome: ChangeOutcome::TimedOut,
        },
        EventKind::MembersChanged {
            id,
            voters: vec![node("n1"), node("n2")],
            non_voters: vec![node("n4")],
        },
        EventKind::TransferStarted { to: node("n2"), cause: TransferCause::Api },
        EventKind::TransferEnded { to: node("n2"), outcome: TransferOutcome::CalledOff },
        EventKind::PersistStarted { write, causes },
        EventKind::PersistEnded { write, took: time },
        EventKind::PersistFailed { write, took: time, error: "disk full".into() },
        EventKind::StorageHealed { failed_for: time, attempts: 3 },
        EventKind::Paused { duration: time },
        EventKind::Alarmed { alarm: Alarm::Equivocation, about: Some(node("n1")) },
        EventKind::Alarmed { alarm: Alarm::TermExhausted, about: None },
        EventKind::Stopped { disk: DiskId(u128::MAX), cause: hustings::event::StopCause::Shutdown },
    ]
}

/// Summarizes each line as `run n3/i1`, `event 7`, `dropped 2` or `torn`.
fn summarize(bytes: &[u8]) -> Vec<String> {
    let text = std::str::from_utf8(bytes).expect("text");
    text.lines().filter(|line| !line.is_empty()).map(summarize_line).collect()
}

fn summarize_file(path: impl AsRef<Path>) -> Vec<String> {
    summarize(&std::fs::read(path).expect("a journal"))
}

fn summarize_line(text: &str) -> String {
    let line: Value = match serde_json::from_str(text) {
        Err(error) if error.is_eof() => return "torn".to_owned(),
        parsed => parsed.expect(text),
    };
    assert_eq!(line["v"], 2, "{text}");

    if let Ok(run) = serde_json::from_value::<Run>(line["run"].clone()) {
        format!("run {}/{}", run.node, run.incarnation)
    } else if let Ok(event) = serde_json::from_value::<Event>(line["event"].clone()) {
        format!("event {}", event.sequence)
    } else {
        format!("dropped {}", line["dropped"].as_u64().expect(text))
    }
}

#[test]
fn every_kind_of_event_survives_a_round_trip() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("n3.journal");
    let who = identity("n3", 2);
    let events: Vec<Event> = samples()
        .into_iter()
        .zip(1..)
        .map(|(kind, sequence)| event(&who, sequence, kind))
        .collect();
    let sampled: HashSet<_> = events.iter().map(|event| discriminant(&event.kind)).collect();
    assert_eq!(sampled.len(), count_kinds(), "a kind has no sample");

    let mut journal = Journal::create(&path).expect("a journal");
    events.iter().for_each(|event| journal.observe(event));
    journal.flush().expect("a disk");

    let text = std::fs::read_to_string(&path).expect("the journal");
    let mut lines = text.lines().map(|line| serde_json::from_str::<Value>(line).expect(line));
    let header = lines.next().expect("a line");
    let run: Run = serde_json::from_value(header["run"].clone()).expect("a run line first");
    assert_eq!(
        (run.cluster.as_str(), run.node.as_str(), run.incarnation),
        ("test", "n3", Incarnation(2))
    );
    assert!(run.wall_unix_ns > 0 && run.anchor().wall(run.at) == run.anchor().wall);

    let read_back: Vec<Event> = lines
        .map(|line| serde_json::from_value(line["event"].clone()).expect("an event"))
        .collect();
    assert_eq!(read_back, events);
}

#[test]
fn enum_values_are_written_as_their_codes() {
    let kind = EventKind::ElectionEnded {
        outcome: Outcome::PreVoteRefused,
        trigger: Trigger::Startup,
        took: Duration::ZERO,
        rounds: 1,
        retry_in: None,
        evidence: ElectionEvidence::default(),
    };

    let text = serde_json::to_string(&event(&identity("n3", 1), 1, kind)).expect("JSON");
    for code in [
        r#""event":"election_ended""#,
        r#""outcome":"pre_vote_refused""#,
        r#""role":"pre_candidate""#,
    ] {
        assert!(text.contains(code), "{code} in {text}");
    }
    assert_eq!(Outcome::PreVoteRefused.code(), "pre_vote_refused");
}

#[test]
fn a_second_start_appends_with_a_header_of_its_own() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("n3.journal");

    for incarnation in 1..=2 {
        let who = identity("n3", incarnation);
        let mut journal = Journal::create(&path).expect("a journal");
        journal.observe(&paused(&who, 1));
        journal.observe(&paused(&who, 2));
    }

    let expected = ["run n3/i1", "event 1", "event 2", "run n3/i2", "event 1", "event 2"];
    assert_eq!(summarize_file(&path), expected, "and dropping it wrote everything");
}

/// Renames, truncates and deletes the file, as logrotate can. No event is lost, and each new file
/// starts with its own header.
#[cfg(unix)]
#[test]
fn a_file_rotated_by_another_program_is_reopened() {
    let dir = tempfile::tempdir().expect("a directory");
    let (path, old) = (dir.path().join("n3.journal"), dir.path().join("n3.journal.1"));
    let who = identity("n3", 1);
    let mut journal = Journal::create(&path).expect("a journal");
    let mut write = |sequence| {
        journal.observe(&paused(&who, sequence));
        journal.flush().expect("a sound disk");
    };

    write(1);
    std::fs::rename(&path, &old).expect("renamed");
    write(2);
    write(3);
    assert_eq!(summarize_file(&old), ["run n3/i1", "event 1"]);
    assert_eq!(summarize_file(&path), ["run n3/i1", "event 2", "event 3"]);

    std::fs::copy(&path, &old)
        .and_then(|_| std::fs::File::create(&path))
        .expect("copied and emptied");
    write(4);
    assert_eq!(summarize_file(&path), ["run n3/i1", "event 4"]);

    std::fs::remove_file(&path).expect("deleted");
    write(5);
    assert_eq!(summarize_file(&path), ["run n3/i1", "event 5"]);
}

/// The two files hold the newest events without a gap, and each has its own header.
#[test]
fn a_full_file_is_rotated_and_keeps_the_newest_events() {
    const BYTES_MAX: u64 = 20_000;
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("n3.journal");
    let who = identity("n3", 1);
    let mut journal = Journal::create_within(&path, BYTES_MAX).expect("a journal");

    for sequence in 1..=500 {
        journal.observe(&paused(&who, sequence));
        // The second flush has nothing to write, so it must not rotate the file.
        (0..2).for_each(|_| journal.flush().expect("a sound disk"));
        assert_ne!(path.metadata().expect("the newest").len(), 0, "after event {sequence}");
    }

    let files = std::fs::read_dir(dir.path()).expect("the directory");
    let sizes: Vec<u64> = files.map(|file| file.unwrap().metadata().unwrap().len()).collect();
    let size = sizes.iter().sum::<u64>();
    assert!(sizes.len() == 2 && size < BYTES_MAX + 1_000, "{sizes:?}");

    let [former, newest] = [dir.path().join("n3.journal.1"), path].map(summarize_file);
    assert_eq!([&former[0], &newest[0]], ["run n3/i1"; 2]);
    let events = [&former[1..], &newest[1..]].concat();
    let expected: Vec<_> = (501 - events.len()..=500).map(|at| format!("event {at}")).collect();
    assert_eq!(events, expected);
}

/// `flush` fails while the file cannot be reopened. The new file counts the dropped events.
#[cfg(unix)]
#[test]
fn a_deleted_directory_fails_the_flush_and_the_gap_is_recorded() {
    let above = tempfile::tempdir().expect("a directory");
    let dir = above.path().join("log");
    std::fs::create_dir(&dir).expect("a directory");
    let path = dir.join("n3.journal");
    let who = identity("n3", 1);
    let mut journal = Journal::create(&path).expect("a journal");

    std::fs::remove_dir_all(&dir).expect("deleted");
    journal.observe(&paused(&who, 1));
    let error = journal.flush().expect_err("it has no place").to_string();
    assert!(error.contains("n3.journal: cannot write"), "{error}");

    std::fs::create_dir(&dir).expect("a directory");
    journal.observe(&paused(&who, 2));
    journal.flush().expect("it has one again");
    assert_eq!(summarize_file(&path), ["dropped 1", "run n3/i1", "event 2"]);
}

#[test]
fn several_nodes_may_share_a_journal() {
    let (sink, _entered) = Memory::new();
    let mut journal = Journal::to_writer(sink.clone(), 100).expect("a journal");
    let (n1, n2) = (identity("n1", 1), identity("n2", 1));

    for who in [&n1, &n2, &n1] {
        journal.observe(&paused(who, 1));
    }
    // A member's `Identity` can change within one incarnation. That writes no new header.
    journal.observe(&paused(
        &Arc::new({
            let mut identity = (*n1).clone();
            identity.amnesiac = false;
            identity
        }),
        2,
    ));
    journal.flush().expect("memory");

    assert_eq!(
        summarize(&sink.bytes()),
        ["run n1/i1", "event 1", "run n2/i1", "event 1", "event 1", "event 2"]
    );
}

#[test]
fn a_torn_last_line_leaves_the_other_lines_readable() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("n3.journal");
    let write = |incarnation, sequence| {
        let mut journal = Journal::create(&path).expect("a journal");
        journal.observe(&paused(&identity("n3", incarnation), sequence));
    };
    write(1, 1);
    let whole = std::fs::read(&path).expect("the file");
    let start_of_last =
        whole[..whole.len() - 1].iter().rposition(|b| *b == b'\n').expect("two lines") + 1;

    for cut in [start_of_last + 1, start_of_last + 40, whole.len() - 2] {
        std::fs::write(&path, &whole[..cut]).expect("the file");
        assert_eq!(summarize_file(&path), ["run n3/i1", "torn"], "cut at {cut}");

        write(2, 9);
        let expected = ["run n3/i1", "torn", "run n3/i2", "event 9"];
        assert_eq!(summarize_file(&path), expected, "the next start is not glued to it");
    }

    std::fs::write(&path, &whole[..whole.len() - 1]).expect("the file");
    assert_eq!(summarize_file(&path), ["run n3/i1", "event 1"], "only the line's end is missing");
}

#[test]
fn unknown_journal_fields_are_ignored() {
    let mut value = serde_json::to_value(paused(&identity("n3", 1), 7)).expect("JSON");
    value["mood"] = "calm".into();
    value["kind"]["temperature"] = 12.into();
    value["who"]["rack"] = "r1".into();
    let text = format!("{{\"v\":2,\"event\":{value},\"checksum\":1}}\n");
    assert_eq!(summarize(text.as_bytes()), ["event 7"]);
}

/// An in-memory writer whose writes can be blocked or made to fail.
#[derive(Clone)]
struct Memory {
    bytes: Arc<Mutex<Vec<u8>>>,
    gate: Arc<Mutex<Option<Receiver<io::Result<()>>>>>,
    entered: Sender<()>,
}

impl Memory {
    fn new() -> (Memory, Receiver<()>) {
        let (entered, seen) = channel();
        (Memory { bytes: Arc::default(), gate: Arc::default(), entered }, seen)
    }

    /// Returns a writer, a sender of write results, and a receiver that signals the start of each
    /// write. A write blocks until its result is sent. Once the sender is dropped, writes succeed.
    fn gated() -> (Memory, Sender<io::Result<()>>, Receiver<()>) {
        let (sink, seen) = Memory::new();
        let (write_results, gate) = channel();
        *sink.gate.lock().expect("the gate") = Some(gate);
        (sink, write_results, seen)
    }

    fn bytes(&self) -> Vec<u8> {
        self.bytes.lock().expect("the bytes").clone()
    }
}

impl Write for Memory {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let _ = self.entered.send(());
        if let Some(gate) = &*self.gate.lock().expect("the gate") {
            gate.recv().unwrap_or(Ok(()))?;
        }
        self.bytes.lock().expect("the bytes").extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_stalled_disk_does_not_block_observe_and_the_gap_is_recorded() {
    let (sink, write_results, entered) = Memory::gated();
    let mut journal = Journal::to_writer(sink.clone(), 3).expect("a journal");
    let who = identity("n3", 1);
    journal.observe(&paused(&who, 1));
    entered.recv().expect("the writer is at the disk, and stays there");

    for sequence in 2..=9 {
        journal.observe(&paused(&who, sequence));
    }

    drop(write_results);
    journal.flush().expect("memory");
    journal.observe(&paused(&who, 10));
    drop(journal);

    let expected =
        ["run n3/i1", "event 1", "event 2", "event 3", "event 4", "dropped 5", "event 10"];
    assert_eq!(summarize(&sink.bytes()), expected);
}

#[test]
fn a_failed_write_fails_the_flush_and_the_gap_is_recorded() {
    let (sink, write_results, entered) = Memory::gated();
    let mut journal = Journal::to_writer(sink.clone(), 10).expect("a journal");
    let who = identity("n3", 1);

    write_results.send(Err(io::Error::other("disk full"))).expect("the gate");
    journal.observe(&paused(&who, 1));
    entered.recv().expect("the write that fails");
    drop(write_results);
    let error = journal.flush().expect_err("the disk was full").to_string();
    assert_eq!(error, "journal (a writer): cannot write: disk full");

    journal.observe(&paused(&who, 2));
    journal.flush().expect("the disk works again");
    assert_eq!(summarize(&sink.bytes()), ["dropped 1", "run n3/i1", "event 2"]);
}

/// A process must be able to exit while a write is blocked.
#[test]
fn a_stalled_disk_does_not_block_drop() {
    let (sink, write_results, entered) = Memory::gated();
    let mut journal = Journal::to_writer(sink, 10).expect("a journal");
    journal.observe(&paused(&identity("n3", 1), 1));
    entered.recv().expect("the writer is at the disk, and stays there");

    drop(journal);
    drop(write_results);
}
