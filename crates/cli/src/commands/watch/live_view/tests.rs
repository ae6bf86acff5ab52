//! Tests of `hustings watch --tui` with fabricated member statuses.

use hustings::message::CallError;
use hustings::status::Status;
use serde_json::{from_value, json};

use super::*;
use crate::commands::sim::watch::tests::drawn;
use crate::commands::watch::tests::{REMEDY, attempt, changed};

fn name(node: &str) -> NodeId {
    NodeId::new(node).expect("a name")
}

fn status(node: &str, leader: &str, term: u64) -> Status {
    let member = |name: &str| {
        json!({
            "node": name, "address": format!("{name}:7300"), "voter": true, "role": "follower",
            "heard_ms": 12, "disk": "good", "lag": 0, "willingness": "willing", "says": null,
        })
    };
    let summary = format!("{leader} elected leader of T{term}\n  a granted");
    let status = json!({
        "version": "0.1.0", "cluster": "demo", "group": "main", "groups": ["main"], "node": node,
        "role": if node == leader { "leader" } else { "follower" }, "term": term, "leader": leader,
        "leader_ms": 65_000, "advertised": null, "health": "healthy", "ready": true, "unready": null,
        "working": if node == leader { "yes" } else { "no" },
        "members": [member("a"), member("b"), member("c")], "conditions": [],
        "elections": [{"candidate": leader, "term": term, "ago_ms": 65_000, "told": summary}],
    });
    from_value(status).expect("a status")
}

/// `a` and `b` answer, `c` does not.
fn survey_of(leader: &str, term: u64) -> Survey {
    let mut group = Group::default();
    for node in ["a", "b"] {
        group.statuses.insert(name(node), status(node, leader, term));
    }
    group.unreachable.insert(name("c"), ("c:7300".to_owned(), CallError::Refused));
    Survey { groups: [("demo/main".to_owned(), group)].into(), ..Survey::default() }
}

fn view() -> (LiveView, Sender<Update>, UnboundedReceiver<AdminRequest>) {
    let (updates, receiver) = mpsc::channel();
    let (request_tx, request_rx) = unbounded_channel();
    (LiveView::new(receiver, request_tx), updates, request_rx)
}

#[test]
fn control_characters_from_members_are_escaped() {
    let mut survey = survey_of("a", 3);
    for status in survey.groups.values_mut().flat_map(|group| group.statuses.values_mut()) {
        let hostile = || Some("x\x1b\n\u{202e}y".to_owned());
        (status.advertised, status.unready, status.members[0].says) =
            (hostile(), hostile(), hostile());
        status.elections[0].told = "won\n  x\x1b\u{202e}y".to_owned();
    }
    let escaped = r"x\u{1b}\n\u{202e}y";
    let mut printed = Vec::new();
    crate::commands::status::print(&survey, true, &mut printed).expect("memory");
    let printed = String::from_utf8(printed).expect("UTF-8");
    assert_eq!(printed.matches(escaped).count(), 3, "{printed}");

    let (mut view, updates, _request_rx) = view();
    updates.send(Update::Survey(survey)).expect("somebody listens");
    view.advance(Duration::from_secs(1));
    let screen = drawn(&view, 120, 40).join("\n");
    assert_eq!(screen.matches(escaped).count(), 3, "{screen}");
    for shown in [printed, screen] {
        assert!(
            shown.contains(r"  x\u{1b}\u{202e}y") && !shown.contains(['\x1b', '\u{202e}']),
            "{shown}"
        );
    }
}

#[test]
fn members_their_leader_and_their_elections_are_shown() {
    let (mut view, updates, _request_rx) = view();
    updates.send(Update::Survey(survey_of("a", 3))).expect("somebody listens");
    view.advance(Duration::from_secs(1));
    updates.send(Update::Survey(survey_of("b", 4))).expect("somebody listens");
    view.advance(Duration::from_secs(30));
    let lines = drawn(&view, 80, 29);
    assert_eq!(lines[1], " b leads term 4 for 1m 5s, work is running");
    assert_eq!(lines[2], " DEGRADED (page): unreachable; a rollout must wait");
    assert_eq!(lines[3], " b elected leader of T4, 1m 5s ago");
    let row = |cells: &str| {
        let is_same = |line: &String| line.split_whitespace().eq(cells.split(' '));
        assert!(lines.iter().any(is_same), "{cells}: {lines:#?}");
    };
    row("› a follower 4 now yes good no");
    row("b leader 4 - yes good yes");
    row("c - - now - - - connection refused");
    row("1 problem.");
    row("c does not answer at c:7300: connection refused");
    row("1m 5s ago, term 4, vote by vote:");
    row("a granted");
    row("a b"); // The timeline of leaders shows a, and then b.
}

#[test]
fn an_admin_command_is_sent_only_after_confirmation() {
    let (mut view, _updates, mut request_rx) = view();
    view.apply_survey(survey_of("b", 4));
    // A digit selects a member, `t` asks to transfer, `r` asks to resign, and only `y` confirms.
    for (keys, order) in [
        ("1ty", Some(Order::Transfer { to: Some(name("a")), waits: true })),
        ("2ty", Some(Order::Transfer { to: None, waits: true })),
        ("ry", Some(Order::Resign)),
        ("1tn", None),
        ("rt", None),
        ("y", None),
    ] {
        let last = keys.chars().map(|key| view.handle_key(KeyCode::Char(key))).last();
        assert_eq!(last, Some(false), "{keys} closes nothing");
        let given = request_rx.try_recv().ok();
        assert_eq!(given.map(|given| given.order), order, "{keys}");
    }
}

#[test]
fn a_transfer_names_the_jobs_that_it_waits_for() {
    let survey = survey_of("b", 4);
    let mut status = survey.groups.values().find_map(Group::reporter).unwrap().clone();
    let transfer = Order::Transfer { to: None, waits: true };
    assert!(!describe_wait(&transfer, &status).contains("waits for"));

    let job = json!({
        "name": "backup", "declared": true, "due": "2027-01-08T03:00:00Z", "attempt": 1,
        "outcome": "running", "failures": 0, "missed": 0,
    });
    status.jobs.push(from_value(job).unwrap());
    assert!(describe_wait(&transfer, &status).contains("waits for job backup."));
    assert!(!describe_wait(&Order::Resign, &status).contains("waits for"));
}

#[test]
fn the_help_fits_an_80x24_screen() {
    let (mut view, _updates, _request_rx) = view();
    view.handle_key(KeyCode::Char('?'));
    let lines = drawn(&view, 80, 24);
    for text in HELP.lines() {
        assert!(lines.iter().any(|line| line.trim() == text.trim()), "{text}: {lines:#?}");
    }
}

#[test]
fn without_replies_the_error_is_shown_and_no_command_is_sent() {
    let (mut view, _updates, mut request_rx) = view();
    assert_eq!(drawn(&view, 80, 24)[1], " Connecting ...");
    view.apply_survey(Survey {
        unanswered: vec![("x:1".to_owned(), CallError::Refused)],
        ..Survey::default()
    });
    let lines = drawn(&view, 80, 24);
    assert_eq!(lines[1..3], [" No member answers", " x:1: connection refused"]);
    view.handle_key(KeyCode::Char('t'));
    view.handle_key(KeyCode::Char('y'));
    assert!(request_rx.try_recv().is_err());
}

/// Applies one survey a second, and returns the work's timeline: `█` running, `▒` degraded, `x`
/// failing, `_` no work, `?` unknown.
fn work_lane(view: &mut LiveView, surveys: impl IntoIterator<Item = Survey>) -> String {
    for survey in surveys {
        view.apply_survey(survey);
        view.advance(Duration::from_secs(1));
    }
    let lines = drawn(view, 80, 24);
    lines.iter().find_map(|line| line.strip_prefix("  work ")).expect("a lane").trim().to_owned()
}

#[test]
fn the_work_shows_as_running_only_while_the_group_is_healthy() {
    let (mut view, _updates, _request_rx) = view();
    // In `attempt(term, _)` the work failed in each earlier term, which is a condition from term 3.
    assert_eq!(work_lane(&mut view, (1..=4).map(|term| attempt(term, "error"))), "██▒▒");

    let recovered = changed(attempt(4, "error"), |status| status.conditions.clear());
    assert_eq!(work_lane(&mut view, [recovered]), "██▒▒█");

    let working = |code: &str| changed(attempt(1, ""), |it| it.working = code.into());
    let later = [working("stalled"), Survey::default(), working("no")];
    assert_eq!(work_lane(&mut view, later), "██▒▒█x?_");
}

#[test]
fn the_headline_and_the_remedy_are_whole_at_80_by_24() {
    for silent_members in [0, 2, 6] {
        let error = "e".repeat(256);
        let mut survey = attempt(9, &error);
        let group = survey.groups.get_mut("demo/main").expect("the group");
        for number in 0..silent_members {
            let refused = ("host:7300".to_owned(), CallError::Refused);
            group.unreachable.insert(name(&format!("silent-{number}")), refused);
        }
        let headline = summary::headline(group);

        let (mut view, _updates, _request_rx) = view();
        assert_eq!(work_lane(&mut view, [survey]), "▒");

        let lines = drawn(&view, 80, 24);
        let screen = lines.concat().replace(' ', "");
        for text in [headline.as_str(), error.as_str(), REMEDY] {
            assert!(screen.contains(&text.replace(' ', "")), "{text}: {lines:#?}");
        }
    }
}

#[test]
fn a_hung_job_is_not_green_and_has_the_first_of_a_hundred_lanes() {
    let jobs = Vec::from_iter((0..100).map(|number| {
        json!({
            "name": format!("j\x1b{number}"), "declared": true, "attempt": 1, "failures": 0,
            "missed": 0, "outcome": "running",
        })
    }));
    let overdue = json!([{
        "kind": "job_overdue", "for_ms": 0, "message": "late", "advice": REMEDY, "jobs": ["j\x1b99"],
    }]);
    let running = || changed(attempt(1, ""), |it| it.jobs = from_value(json!(jobs)).expect("jobs"));
    let hung = changed(running(), |it| it.conditions = from_value(overdue.clone()).expect("one"));

    let (mut view, _updates, _request_rx) = view();
    assert_eq!(work_lane(&mut view, [running(), hung]), "█▒");
    assert!(!view.scene(80).is_healthy);

    let screen = drawn(&view, 80, 24).join(" ");
    let screen = Vec::from_iter(screen.split_whitespace()).join(" ");
    for text in [
        r"work █▒ j\u{1b}99 █x j\u{1b}0 ██",
        "Jobs not shown: 9",
        "end it with `hustings job cancel",
    ] {
        assert!(screen.contains(text), "{text}: {screen}");
    }
}
