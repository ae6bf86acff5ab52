//! What members tell, and what becomes of it on the screen.

use hustings::message::CallError;
use hustings::status::Status;
use serde_json::json;

use super::super::play::tests::drawn;
use super::*;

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
    let told = format!("{leader} elected leader of T{term}\n  a granted");
    let status = json!({
        "version": "0.1.0", "cluster": "demo", "group": "main", "groups": ["main"], "node": node,
        "role": if node == leader { "leader" } else { "follower" }, "term": term, "leader": leader,
        "leader_ms": 65_000, "advertised": null, "health": "healthy", "ready": true, "unready": null,
        "working": if node == leader { "yes" } else { "no" },
        "members": [member("a"), member("b"), member("c")], "conditions": [],
        "elections": [{"candidate": leader, "term": term, "ago_ms": 65_000, "told": told}],
    });
    serde_json::from_value(status).expect("a status")
}

/// `a` and `b` answer, `c` does not.
fn told(leader: &str, term: u64) -> Survey {
    let mut group = Group::default();
    for node in ["a", "b"] {
        group.answers.insert(name(node), status(node, leader, term));
    }
    group.silent.insert(name("c"), ("c:7300".to_owned(), CallError::Refused));
    Survey { groups: [("demo/main".to_owned(), group)].into(), nowhere: Vec::new() }
}

fn watched() -> (Watched, Sender<News>, UnboundedReceiver<Ordered>) {
    let (news, receiver) = mpsc::channel();
    let (orders, ordered) = unbounded_channel();
    (Watched::new(receiver, orders), news, ordered)
}

#[test]
fn what_members_say_stays_text_on_the_screen_and_in_lines() {
    let mut survey = told("a", 3);
    for status in survey.groups.values_mut().flat_map(|group| group.answers.values_mut()) {
        let hostile = || Some("x\x1b\n\u{202e}y".to_owned());
        (status.advertised, status.unready, status.members[0].says) =
            (hostile(), hostile(), hostile());
        status.elections[0].told = "won\n  x\x1b\u{202e}y".to_owned();
    }
    let escaped = r"x\u{1b}\n\u{202e}y";
    let mut printed = Vec::new();
    status::print(&survey, true, &mut printed).expect("memory");
    let printed = String::from_utf8(printed).expect("UTF-8");
    assert_eq!(printed.matches(escaped).count(), 4, "{printed}");

    let (mut watched, news, _ordered) = watched();
    news.send(News::Survey(survey)).expect("somebody listens");
    watched.pass(Duration::from_secs(1));
    let screen = drawn(&watched, 120, 40).join("\n");
    assert_eq!(screen.matches(escaped).count(), 4, "{screen}");
    for shown in [printed, screen] {
        assert!(
            shown.contains(r"  x\u{1b}\u{202e}y") && !shown.contains(['\x1b', '\u{202e}']),
            "{shown}"
        );
    }
}

#[test]
fn members_their_leader_and_their_elections_are_shown() {
    let (mut watched, news, _ordered) = watched();
    news.send(News::Survey(told("a", 3))).expect("somebody listens");
    watched.pass(Duration::from_secs(1));
    news.send(News::Survey(told("b", 4))).expect("somebody listens");
    watched.pass(Duration::from_secs(30));
    let lines = drawn(&watched, 80, 24);
    assert_eq!(lines[1], " b leads term 4 for 1m 5s, work is running");
    assert_eq!(lines[2], " b elected leader of T4, 1m 5s ago");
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
    row("a b"); // Who led, and then who.
}

#[test]
fn an_order_is_given_after_a_yes_and_not_before() {
    let (mut watched, _news, mut ordered) = watched();
    watched.take(told("b", 4));
    for (keys, order) in [
        ("1ty", Some(Order::Transfer { to: Some(name("a")) })),
        ("2ty", Some(Order::Transfer { to: None })),
        ("ry", Some(Order::Resign)),
        ("1tn", None),
        ("rt", None),
        ("y", None),
    ] {
        let last = keys.chars().map(|key| watched.press(KeyCode::Char(key))).last();
        assert_eq!(last, Some(false), "{keys} closes nothing");
        let given = ordered.try_recv().ok();
        assert_eq!(given.map(|given| given.order), order, "{keys}");
    }
}

#[test]
fn the_help_has_room_on_a_small_screen() {
    let (mut watched, _news, _ordered) = watched();
    watched.press(KeyCode::Char('?'));
    let lines = drawn(&watched, 80, 24);
    for text in HELP.lines() {
        assert!(lines.iter().any(|line| line.trim() == text.trim()), "{text}: {lines:#?}");
    }
}

#[test]
fn nobody_answers() {
    let (mut watched, _news, mut ordered) = watched();
    assert_eq!(drawn(&watched, 80, 24)[1], " Connecting ...");
    watched.take(Survey {
        nowhere: vec![("x:1".to_owned(), CallError::Refused)],
        ..Survey::default()
    });
    let lines = drawn(&watched, 80, 24);
    assert_eq!(lines[1..3], [" No member answers", " x:1: connection refused"]);
    watched.press(KeyCode::Char('t'));
    watched.press(KeyCode::Char('y'));
    assert!(ordered.try_recv().is_err());
}
