//! Tests of the simulation view's keys and layout.
//!
//! The keys of `hustings sim watch`: a digit selects a member, `k` kills it, `r` restarts it, and
//! `t` transfers leadership to it. `p` partitions the network, `o` cuts a link one way, `h` heals,
//! `s` forces a split vote, `e` exports a page, and space pauses or resumes.

use hustings::event::Role;
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::Cell;

use super::*;

/// Returns a view whose cluster has an exclusive leader, and its export directory.
fn new_view(nodes: usize) -> (SimView, tempfile::TempDir) {
    let directory = tempfile::tempdir().expect("a directory");
    let cluster = SimCluster::new(nodes, 1).expect("good names");
    let mut view = SimView::new(cluster, 1.0, directory.path().to_owned());
    run_until(&mut view, "the first leader", |snapshot| exclusive_leader(snapshot).is_some());
    (view, directory)
}

/// Advances until `reached` holds. Panics after five seconds of virtual time.
fn run_until(view: &mut SimView, what: &str, reached: impl Fn(&Snapshot) -> bool) {
    for _ in 0..2500 {
        if reached(newest(view)) {
            return;
        }
        view.advance(STEP);
    }
    panic!("never came: {what}; {:#?}", newest(view).members);
}

fn newest(view: &SimView) -> &Snapshot {
    view.cluster.snapshot(0).expect("a moment")
}

fn exclusive_leader(snapshot: &Snapshot) -> Option<usize> {
    let is_exclusive =
        |member: &Member| matches!(member.lease, LeaseState::Exclusive(left) if !left.is_zero());
    snapshot.members.iter().position(is_exclusive)
}

fn press(view: &mut SimView, keys: &str) {
    for key in keys.chars() {
        let code = if key == '\n' { KeyCode::Enter } else { KeyCode::Char(key) };
        assert!(!view.handle_key(code), "{key} closes the screen");
    }
}

/// Returns the key that selects the member with index `at`.
fn digit(at: usize) -> String {
    (at + 1).to_string()
}

/// Draws the view on a test terminal, and returns its rows as text.
pub(crate) fn drawn(view: &impl View, width: u16, height: u16) -> Vec<String> {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("a terminal");
    let scene = view.scene(usize::from(width));
    terminal.draw(|frame| crate::terminal::screen::draw::draw(frame, &scene)).expect("drawn");
    let buffer = terminal.backend().buffer();
    let row = |cells: &[Cell]| cells.iter().map(Cell::symbol).collect::<String>();
    buffer.content().chunks(usize::from(width)).map(|cells| row(cells).trim_end().into()).collect()
}

#[test]
fn a_killed_leader_is_down_and_another_one_leads() {
    let (mut view, _directory) = new_view(3);
    let first = exclusive_leader(newest(&view)).expect("one leads");
    press(&mut view, &format!("{}k", digit(first)));
    assert_eq!(newest(&view).members[first].role, None);
    run_until(&mut view, "another leader", |snapshot| {
        exclusive_leader(snapshot).is_some_and(|leader| leader != first)
    });
    let names = view.cluster.names.clone();
    let explanation = newest(&view).explanation(&names);
    assert!(
        explanation.ends_with(&format!("the connection to {} had closed.", names[first])),
        "{explanation}"
    );

    press(&mut view, "r");
    run_until(&mut view, "it follows", |snapshot| {
        snapshot.members[first].mark() == crate::terminal::screen::lanes::Mark::Follower
    });
}

#[test]
fn a_leader_that_is_cut_off_is_replaced_and_follows_when_healed() {
    let (mut view, _directory) = new_view(5);
    let first = exclusive_leader(newest(&view)).expect("one leads");
    let other = (first + 1) % 5;
    press(&mut view, &format!("{}p{}\n", digit(first), digit(other)));
    assert_eq!(newest(&view).cuts.len(), 12, "two on one side, three on the other, both ways");
    run_until(&mut view, "a leader on the other side", |snapshot| {
        exclusive_leader(snapshot).is_some_and(|leader| ![first, other].contains(&leader))
    });
    assert_ne!(newest(&view).members[first].role, Some(Role::Leader), "its lease had to end first");

    press(&mut view, "h");
    run_until(&mut view, "all follow one", |snapshot| {
        let leader = exclusive_leader(snapshot);
        leader.is_some() && snapshot.members.iter().all(|member| member.leader == leader)
    });
}

#[test]
fn a_one_way_cut_takes_the_leader_from_one_member_only() {
    let (mut view, _directory) = new_view(3);
    let leader = exclusive_leader(newest(&view)).expect("one leads");
    let cut_off = (leader + 1) % 3;
    press(&mut view, &format!("{}o{}", digit(leader), digit(cut_off)));
    assert_eq!(*newest(&view).cuts, [(leader, cut_off)]);
    run_until(&mut view, "it misses its leader", |snapshot| {
        snapshot.members[cut_off].leader.is_none()
    });
    for _ in 0..500 {
        view.advance(STEP);
        assert_eq!(newest(&view).leader(), Some(leader), "the others hear it, and refuse a rival");
    }
}

#[test]
fn leadership_is_handed_to_the_chosen_member() {
    let (mut view, _directory) = new_view(3);
    let first = exclusive_leader(newest(&view)).expect("one leads");
    let next = (first + 2) % 3;
    press(&mut view, &format!("{}t", digit(next)));
    run_until(&mut view, "the successor leads", |snapshot| {
        exclusive_leader(snapshot) == Some(next)
    });
}

#[test]
fn a_split_vote_pauses_and_a_leader_is_elected_after_resuming() {
    for nodes in [2, 3, 5] {
        let (mut view, _directory) = new_view(nodes);
        press(&mut view, "s");
        for _ in 0..500 {
            view.advance(STEP);
        }
        assert!(
            view.is_paused && view.message == SPLIT_MESSAGE,
            "{nodes} members: {}",
            view.message
        );
        assert_eq!(newest(&view).leader(), None);
        assert_eq!(newest(&view).newest.len(), nodes, "all of them asked");
        let lines = drawn(&view, 80, 24);
        assert!(!lines[12..20].iter().any(|line| line.contains('…')), "all has room: {lines:#?}");
        press(&mut view, " ");
        run_until(&mut view, "a leader after all", |snapshot| exclusive_leader(snapshot).is_some());
    }
}

#[test]
fn rewinding_pauses_and_space_resumes() {
    let (mut view, _directory) = new_view(3);
    let leader = exclusive_leader(newest(&view)).expect("one leads");
    (0..50).for_each(|_| view.advance(STEP));
    press(&mut view, &format!("{}k", digit(leader)));
    let now = view.cluster.now();
    for _ in 0..3 {
        view.handle_key(KeyCode::Left);
    }
    view.advance(Duration::from_secs(1));
    assert_eq!(view.cluster.now(), now, "time stands");
    let shown = view.scene(80);
    assert!(shown.headline.contains(" leads term "), "{}", shown.headline);
    assert!(shown.clock.starts_with("back at "), "{}", shown.clock);
    for _ in 0..4 {
        view.handle_key(KeyCode::Right);
    }
    assert_eq!(view.scene(80).headline, "No leader");
    press(&mut view, " ");
    view.advance(STEP);
    assert!(view.cluster.now() > now);
}

#[test]
fn each_export_writes_a_new_html_file() {
    let (mut view, directory) = new_view(3);
    press(&mut view, "ee");
    for number in [1, 2] {
        let page = directory.path().join(format!("hustings-sim-{number}.html"));
        let text = std::fs::read_to_string(&page).expect("a page");
        assert!(text.starts_with("<!doctype html>") && text.contains("n1"));
        assert!(view.pages.contains(&page));
    }
    assert!(view.message.starts_with("Written: ") && view.message.ends_with("hustings-sim-2.html"));
}

#[test]
fn the_headline_names_the_leader_and_the_election_cause() {
    let (view, _directory) = new_view(3);
    let lines = drawn(&view, 80, 24);
    assert!(lines[1].starts_with(" n1 leads term 1, for 0."), "{}", lines[1]);
    assert_eq!(lines[2], " Elected by n1 and n2 (2 of 3 votes): no leader was known at startup.");
    let has = |text: &str| lines.iter().any(|line| line.contains(text));
    assert!(has("› n1      leader    1     n1"), "{lines:#?}");
    assert!(has("Election of term 1, won by n1"), "{lines:#?}");
    assert!(has(crate::terminal::screen::lanes::LEGEND), "{lines:#?}");
}

#[test]
fn members_and_keys_are_visible_at_every_screen_size() {
    for (nodes, width, height) in [(3, 80, 24), (5, 80, 24), (7, 80, 24), (7, 200, 60)] {
        let (mut view, _directory) = new_view(nodes);
        press(&mut view, "k");
        let lines = drawn(&view, width, height);
        let has = |text: &str| lines.iter().any(|line| line.contains(text));
        let names = view.cluster.names.iter();
        assert!(names.clone().all(|name| has(&format!(" {name} "))), "{lines:#?}");
        assert!(has("Election of term") && has("q quit") && has("was killed"), "{lines:#?}");
        press(&mut view, "?");
        let lines = drawn(&view, width, height);
        for text in HELP.lines() {
            assert!(lines.iter().any(|line| line.trim() == text.trim()), "{text}: {lines:#?}");
        }
    }
}

#[test]
fn a_tiny_screen_is_drawn_without_a_panic() {
    let (view, _directory) = new_view(7);
    for (width, height) in [(1, 1), (5, 3), (30, 8), (300, 4), (10, 100)] {
        assert_eq!(drawn(&view, width, height).len(), usize::from(height));
    }
}
