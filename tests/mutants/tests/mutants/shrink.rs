//! Tests the shrinker, which reduces a failing random simulation to a short script (a [`Story`]).
//!
//! The script must violate the same property while the injected fault is on, and none once it is
//! off. That shows that the fault causes the violation, and that shrinking has not introduced it.

use hustings::internal::sim::story::Story;
use hustings::internal::sim::swarm;
use hustings::internal::sim::swarm::Bias;
use hustings::internal::sim::{Detail, shrink};
use hustings::mutant::{Mutant, switch};

/// The number of seeds that are searched for one that exposes the fault.
const SEEDS_MAX: u64 = 500;
/// The number of simulator runs that the shrinker may use.
const SHRINK_RUNS_MAX: usize = 2000;
/// The length up to which a script counts as short.
const COMMANDS_MAX: usize = 25;

/// Finds a seed that fails with the fault `mutant`, shrinks its run, and checks the script.
fn assert_shrinks(mutant: Mutant, bias: Bias) {
    // `switch` turns on exactly the listed faults, for this thread.
    switch(&[mutant]);
    let fails = |seed: &u64| swarm::run(*seed, bias, Detail::Hash).violation.is_some();
    let seed = (0..SEEDS_MAX).find(fails).expect("some seed fails");
    let shrunk = shrink(seed, bias, SHRINK_RUNS_MAX).expect("the seed fails");
    let story = Story::parse("shrunk", &shrunk.story)
        .unwrap_or_else(|error| panic!("{error}\n{}", shrunk.story));

    let with_fault = story.run().violation;
    switch(&[]);
    let without_fault = story.run().violation;

    let violated = with_fault.map(|violation| violation.property);
    assert_eq!(violated, Some(shrunk.property), "{}", shrunk.story);
    assert_eq!(without_fault, None, "{}", shrunk.story);
    assert!(
        shrunk.commands <= COMMANDS_MAX,
        "{} commands of {}\n{}",
        shrunk.commands,
        shrunk.commands_before,
        shrunk.story
    );
}

#[test]
fn a_record_acked_from_memory_shrinks_to_a_short_story() {
    assert_shrinks(Mutant::RecordAckedFromMemory, Bias::Disks);
}

#[test]
fn a_lease_without_margin_shrinks_to_a_short_story() {
    assert_shrinks(Mutant::LeaseWithoutMargin, Bias::Promises);
}

#[test]
fn a_quorum_of_half_the_voters_shrinks_to_a_short_story() {
    assert_shrinks(Mutant::QuorumOffByOne, Bias::None);
}
