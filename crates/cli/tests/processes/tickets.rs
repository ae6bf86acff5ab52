//! Runs the example `tickets` as three processes, and kills or stops the leader during a step.
//!
//! The example answers each ticket in three steps of 3 s: `research`, `write` and `review`. Each
//! answer contains the fencing token, so two answers are equal if the same leader gave them. The
//! ticket `fatal` makes its step abort the process.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::process::Signal;

use crate::support::collector::{Collector, ReceivedSpan};
use crate::support::members::{self, MemberProcesses};
use crate::support::process::ChildProcess;
use crate::support::waiting::wait_for;
use crate::support::{ports, process};

#[path = "../../../../examples/tickets/main.rs"]
mod example;

const MAIN: &str = include_str!("../../../../examples/tickets/main.rs");
const TELEMETRY: &str = include_str!("../../../../examples/tickets/telemetry.rs");
const NAMES: [&str; 3] = ["n0", "n1", "n2"];

/// Three replicas, and the addresses at which they take tickets.
struct Site {
    members: MemberProcesses,
    http: [String; 3],
}

impl Site {
    fn new() -> Site {
        Site { members: MemberProcesses::of(&NAMES), http: NAMES.map(|_| ports::free()) }
    }

    /// Runs the current test again, as one replica.
    fn start(&mut self, replica: usize, collector: &Collector) {
        fs::create_dir_all(self.members.path("data/tickets")).unwrap();
        let mut child = process::child();
        child.env("HUSTINGS_CLUSTER", "tickets").env("LISTEN", &self.http[replica]);
        child.env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint());
        self.members.spawn_service(NAMES[replica], &mut child);
    }

    fn member_addresses(&self) -> [String; 3] {
        NAMES.map(|name| self.members.address(name).to_owned())
    }

    fn submit(&self, id: &str) {
        let request = format!("POST /tickets/{id}");
        wait_for("a replica accepts the ticket", || {
            self.http.iter().any(|address| ask(address, &request).is_some())
        });
    }

    fn answers(&self, replica: usize, id: &str) -> Vec<String> {
        let body = ask(&self.http[replica], &format!("GET /tickets/{id}")).unwrap_or_default();
        body.lines().map(str::to_owned).collect()
    }

    fn fence(&self) -> Option<i64> {
        let db = rusqlite::Connection::open(self.members.path("data/tickets/tickets.db"));
        db.ok()?.query_row("SELECT newest FROM raft_fence", (), |row| row.get(0)).ok()
    }
}

/// Returns the body of a successful response.
fn ask(address: &str, request: &str) -> Option<String> {
    let (code, body) = members::request(address, request)?;
    (200..300).contains(&code).then_some(body)
}

struct Run {
    spans: Vec<ReceivedSpan>,
    /// When the signal was sent, in Unix nanoseconds.
    signalled: u64,
    /// The answers in the database, in the order of the steps.
    answers: Vec<String>,
}

impl Run {
    fn named(&self, name: &str) -> Vec<&ReceivedSpan> {
        self.spans.iter().filter(|span| span.name == name).collect()
    }

    /// Returns the name of the step for each start of one, in order.
    fn begun(&self) -> Vec<&str> {
        self.named("task.award").iter().filter_map(|span| span.text("agent.task.step")).collect()
    }
}

/// Signals the leader 1.5 s into the second step. `None` in a child.
fn run(signal: Signal) -> Option<Run> {
    if process::is_child() {
        example::main().unwrap();
        return None;
    }

    let (collector, mut site) = (Collector::start(), Site::new());
    (0..3).for_each(|replica| site.start(replica, &collector));
    // A contested start may have a brief leader, whose successor would resume an earlier ticket.
    wait_for("a leader works", || site.fence());
    site.submit("trip");

    let find =
        |key, value| collector.spans().into_iter().find(|span| span.text(key) == Some(value));
    let begun = wait_for("the second step begins", || find("agent.task.step", "write"));
    let leader: usize = begun.text("raft.node.id").unwrap()["n".len()..].parse().unwrap();
    let mut open_request = TcpStream::connect(&site.http[leader]).unwrap();
    open_request.write_all(b"GET /tickets/trip HTTP/1.1\r\n").unwrap();
    let middle = UNIX_EPOCH + Duration::from_nanos(begun.start) + Duration::from_millis(1500);
    std::thread::sleep(middle.duration_since(SystemTime::now()).unwrap_or_default());

    let old_fence = site.fence().unwrap();
    let signalled = UNIX_EPOCH.elapsed().unwrap().as_nanos().try_into().unwrap();
    site.members.signal(NAMES[leader], signal);

    wait_for("a successor", || collector.spans().iter().any(|span| span.name == "task.resume"));
    assert!(site.fence().unwrap() > old_fence, "it enters the fence before it reads the task");
    wait_for("the task is done", || find("agent.task.outcome", "done"));
    assert_eq!(site.members.wait_for_exit(NAMES[leader]).success(), signal == Signal::TERM);

    let mut spans = collector.spans();
    assert_steps_have_an_election_and_a_model_call(&spans);
    assert_services_name_their_members(&spans);
    spans.retain(|span| span.name.starts_with("task."));
    spans.sort_by_key(|span| span.start);
    assert!(
        spans.iter().all(|span| span.trace_id == begun.trace_id && !span.is_error),
        "{spans:#?}"
    );

    let run = Run { spans, signalled, answers: site.answers((leader + 1) % 3, "trip") };
    let counts =
        ["task.step", "task.wait", "task.resume", "task.report"].map(|name| run.named(name).len());
    assert_eq!((counts, run.answers.len()), ([3, 1, 1, 1], 3), "{:#?}", run.spans);
    Some(run)
}

/// A viewer labels each row with its service, and so shows who voted.
fn assert_services_name_their_members(spans: &[ReceivedSpan]) {
    for span in spans.iter().filter(|span| span.name.starts_with("raft.")) {
        assert_eq!(Some(&*span.service), span.text("raft.node.id"), "{span:#?}");
    }
}

fn assert_steps_have_an_election_and_a_model_call(spans: &[ReceivedSpan]) {
    let named = |name| spans.iter().filter(move |span| span.name == name);
    for step in named("task.step") {
        let is_linked = |won: &ReceivedSpan| step.links.iter().any(|link| link.0 == won.trace_id);
        assert!(named("raft.election.won").any(is_linked), "{step:#?}");
        assert!(named("chat small").any(|chat| chat.parent_id == step.span_id), "{step:#?}");
    }
}

#[test]
fn after_a_kill_only_the_running_step_is_repeated_and_the_gap_is_the_outage() {
    let Some(run) = run(Signal::KILL) else { return };
    assert_eq!(run.begun(), ["research", "write", "write", "review"]);
    assert!(run.answers[0] != run.answers[1] && run.answers[1] == run.answers[2]);

    let (wait, again) = (run.named("task.wait")[0], run.named("task.award")[2]);
    let apart = Duration::from_nanos(wait.start.abs_diff(run.signalled));
    assert!(apart < Duration::from_secs(1), "the wait begins {apart:?} from the kill");
    assert!(run.signalled < wait.end && wait.end <= again.start);
}

#[test]
fn after_sigterm_the_running_step_commits_and_is_not_repeated() {
    let Some(run) = run(Signal::TERM) else { return };
    assert_eq!(run.begun(), ["research", "write", "review"]);
    assert!(run.answers[0] == run.answers[1] && run.answers[1] != run.answers[2]);
    assert!(run.named("task.wait")[0].start > run.signalled, "the drain is no outage");
}

#[test]
#[ignore = "takes 20 s"]
fn a_step_that_aborts_its_process_gives_up_and_the_queue_goes_on() {
    if process::is_child() {
        return example::main().unwrap();
    }
    let (collector, mut site) = (Collector::start(), Site::new());
    (0..3).for_each(|replica| site.start(replica, &collector));
    site.submit("fatal");
    site.submit("trip");

    let mut aborts = 0;
    let report = wait_for("a task fails", || {
        for (replica, name) in NAMES.into_iter().enumerate() {
            if site.members.child(name).exit_status().is_some() {
                aborts += 1;
                site.start(replica, &collector);
            }
        }
        assert!(aborts <= 3, "the step runs beyond its limit");
        collector.spans().into_iter().find(|span| span.text("agent.task.outcome") == Some("failed"))
    });
    assert_eq!((report.text("agent.task.id"), aborts), (Some("fatal"), 3));

    // An abort can lose the other task's last spans, so ask the database.
    wait_for("the other task is done", || site.answers(0, "trip").len() == 3);
}

/// Stops the script's replicas too, which a kill would leave running.
struct Script(ChildProcess);

impl Drop for Script {
    fn drop(&mut self) {
        if self.0.exit_status().is_none() {
            members::signal(self.0.pid(), Signal::TERM);
            self.0.wait_for_exit();
        }
    }
}

/// Runs `examples/tickets/start`, with a `cargo` whose `run` starts the current test as a child.
fn start_script(site: &Site) -> Script {
    let child = process::child();
    let words = [child.get_program()].into_iter().chain(child.get_args());
    let words: Vec<String> = words.map(|word| format!("'{}'", word.display())).collect();
    let cargo = site.members.path("cargo");
    fs::write(&cargo, format!("#!/bin/sh\n[ $1 = build ] || exec {}\n", words.join(" "))).unwrap();
    fs::set_permissions(&cargo, fs::Permissions::from_mode(0o755)).unwrap();

    let path = format!("{}:{}", site.members.path("").display(), std::env::var("PATH").unwrap());
    let ports = |addresses: &[String]| addresses.join(" ").replace("127.0.0.1:", "");
    let mut script =
        Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/tickets/start"));
    script.envs(child.get_envs().filter_map(|(name, value)| Some((name, value?))));
    script
        .env("MEMBER_PORTS", ports(&site.member_addresses()))
        .env("HTTP_PORTS", ports(&site.http));
    script.env("PATH", path).env_remove("OTEL_EXPORTER_OTLP_ENDPOINT");
    Script(ChildProcess::spawn(script.current_dir(site.members.path("")).stdout(Stdio::null())))
}

#[test]
fn one_command_starts_three_replicas_without_a_collector_and_its_end_stops_them() {
    if process::is_child() {
        return example::main().unwrap();
    }
    let site = Site::new();
    let addresses = site.member_addresses();
    let mut script = start_script(&site);

    site.submit("trip");
    wait_for("every replica shows an answer", || {
        (0..3).all(|replica| !site.answers(replica, "trip").is_empty())
    });
    let pages = addresses.iter().filter_map(|member| ask(member, "GET /metrics"));
    assert!(pages.collect::<String>().contains("gen_ai_client_inference_usage_input_tokens_total"));

    // The trap is that of Ctrl-C, which a shell cannot catch if its parent runs in the background.
    members::signal(script.0.pid(), Signal::TERM);
    script.0.wait_for_exit();
    assert!(addresses.iter().chain(&site.http).all(|it| TcpStream::connect(it).is_err()));
}

#[test]
fn the_example_has_fewer_than_200_lines() {
    let lines = MAIN.lines().count() + TELEMETRY.lines().count();
    assert!(lines < 200, "{lines} lines");
}

#[test]
fn the_manual_quotes_the_example_and_lists_its_dependencies() {
    let agents = include_str!("../../../../docs/agents.md");
    let telemetry = include_str!("../../../../docs/telemetry.md");
    let (telemetry, _) = telemetry.split_once("### Use another version").unwrap();

    for page in [agents, telemetry] {
        let quotes = blocks(page, "rust,ignore");
        assert!(!quotes.is_empty());
        for quote in quotes {
            assert!(MAIN.contains(quote) || TELEMETRY.contains(quote), "{quote}");
        }
    }

    for (page, code) in [(agents, MAIN), (telemetry, TELEMETRY)] {
        let dependencies = blocks(page, "toml").concat().replace('-', "_");
        let imports = code.lines().filter_map(|line| line.strip_prefix("use ")?.split_once("::"));
        for (name, _) in imports.filter(|(name, _)| *name != "std") {
            assert!(dependencies.contains(&format!("{name} = ")), "{name} is not listed");
        }
    }
}

fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    page.split("```").filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n')).collect()
}
