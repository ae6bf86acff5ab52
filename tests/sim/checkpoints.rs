//! A leader that proclaims without pause still admits disks and changes its members (V17).
//!
//! The leader is `a`. Each story sends checkpoints faster than one of the members can follow.

use hustings::internal::sim::story::Story;

/// Runs `setup`, and then a checkpoint every `interval_ms` for 3 s, after which `expected` must hold.
fn assert_under_checkpoints(setup: &str, interval_ms: usize, expected: &str) {
    let checkpoints =
        (0..3_000 / interval_ms).map(|at| format!("proclaim a \"{at}\"\nrun {interval_ms}ms\n"));
    let script = format!(
        "nodes a b c d\nfounders a b c\nsettings\nshow nothing\nstart a b c\nrun until exclusive a within 9s\n\
         {setup}\n{}expect exclusive a\n{expected}\n",
        String::from_iter(checkpoints)
    );

    let told = Story::parse("checkpoints", &script).unwrap().tell();
    assert!(told.failures.is_empty(), "{:?}", told.failures);
}

const FAR: &str = "link all delay=75ms..76ms\nrun 2s";

#[test]
fn a_new_disk_is_admitted_between_distant_members() {
    assert_under_checkpoints(&format!("{FAR}\nwipe b\nstart b"), 100, "expect not amnesiac b");
}

#[test]
fn a_new_disk_is_admitted_although_its_writes_never_catch_up() {
    assert_under_checkpoints("wipe b\ndisk b 100ms\nstart b", 20, "expect not amnesiac b");
}

#[test]
fn a_replaced_disk_that_returns_is_admitted() {
    let setup = format!("{FAR}\nwipe b\nstart b\nrun 6s\nreturn b\nstart b");
    assert_under_checkpoints(&setup, 100, "expect not amnesiac b\nexpect event b \"stale copy\"");
}

#[test]
fn a_member_with_a_slow_disk_is_added() {
    let setup = format!("{FAR}\ndisk d 200ms\nstart d\nadd a d");
    assert_under_checkpoints(&setup, 100, "expect members a a b c d");
}

#[test]
fn a_member_is_removed() {
    assert_under_checkpoints(&format!("{FAR}\nremove a c"), 100, "expect members a a b");
}
