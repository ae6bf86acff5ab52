//! `explain` finds the cause of each simulated incident from the members' journals.

mod incidents;
mod plays;

use hustings_trace::Reader;
use hustings_trace::internal::explain::{Cause, Explanation, Histories, Wanted, explain};
use incidents::{INCIDENTS, Incident};
use plays::play;

const SEEDS: std::ops::Range<u64> = 1..5;

/// Explains the newest incident in these journals, given as (node, text).
fn explained<'j>(journals: impl Iterator<Item = (&'j String, &'j String)>) -> Explanation {
    let (mut reader, mut histories) = (Reader::new(), Histories::default());
    for (node, journal) in journals {
        reader.read(node, journal.as_bytes(), &mut |read| histories.add(read.expect("a record")));
    }
    let histories = histories.finish();
    explain(histories.first().expect("a group"), Wanted::Newest).expect("an incident")
}

/// The explanations of an incident from all journals, and with one journal missing.
struct Diagnosis {
    incident: &'static Incident,
    seed: u64,
    from_all: Explanation,
    from_partial: Vec<Explanation>,
}

fn diagnose(incident: &'static Incident, seed: u64) -> Diagnosis {
    let journals = play(&incident.story(seed), seed);
    let without = |missing| explained(journals.iter().filter(move |(node, _)| *node != missing));
    Diagnosis {
        incident,
        seed,
        from_all: explained(journals.iter()),
        from_partial: journals.keys().map(without).collect(),
    }
}

impl Diagnosis {
    fn describe(&self, explanation: &Explanation) -> String {
        let Diagnosis { incident, seed, .. } = self;
        format!("{} ({}), seed {seed}:\n{}", incident.name, incident.cause, explanation.brief())
    }

    fn is_right(&self) -> bool {
        self.from_all.cause.cause.code() == self.incident.cause
    }

    /// Whether an explanation from incomplete journals is wrong. A missing journal may hide the
    /// direction of a partition, or the whole incident, so that an earlier one is explained.
    fn is_wrong(&self, part: &Explanation) -> bool {
        let less_specific = match self.incident.cause {
            "one_way_cut" | "flapping_link" => Cause::Cut,
            // The votes split after a crash.
            "split_vote" => Cause::Crash,
            _ => Cause::Unknown,
        };
        let tolerated = [Cause::Unknown, Cause::ColdStart, Cause::Planned, less_specific];
        part.cause.cause.code() != self.incident.cause && !tolerated.contains(&part.cause.cause)
    }
}

/// The remaining causes must be reported as unknown.
#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn at_least_95_percent_of_injected_causes_are_named_and_none_wrongly() {
    let plays: Vec<_> =
        INCIDENTS.iter().flat_map(|incident| SEEDS.map(move |seed| (incident, seed))).collect();
    let diagnose_all = |plays: &[(&'static Incident, u64)]| -> Vec<Diagnosis> {
        plays.iter().map(|(incident, seed)| diagnose(incident, *seed)).collect()
    };
    let diagnoses: Vec<Diagnosis> = std::thread::scope(|scope| {
        let (one, other) = plays.split_at(plays.len() / 2);
        let one = scope.spawn(|| diagnose_all(one));
        let other = diagnose_all(other);
        one.join().expect("no panic").into_iter().chain(other).collect()
    });

    let is_unknown = |diagnosis: &&Diagnosis| diagnosis.from_all.cause.cause == Cause::Unknown;
    let mut wrong: Vec<String> = diagnoses
        .iter()
        .filter(|diagnosis| !diagnosis.is_right() && !is_unknown(diagnosis))
        .map(|diagnosis| diagnosis.describe(&diagnosis.from_all))
        .collect();
    for diagnosis in &diagnoses {
        wrong.extend(
            diagnosis
                .from_partial
                .iter()
                .filter(|part| diagnosis.is_wrong(part))
                .map(|part| diagnosis.describe(part)),
        );
    }

    let right = diagnoses.iter().filter(|diagnosis| diagnosis.is_right()).count();
    #[expect(clippy::print_stdout, reason = "says how good it is")]
    {
        println!("{right} of {} causes were found", diagnoses.len());
    }
    assert!(wrong.is_empty(), "{} are wrong:\n\n{}", wrong.len(), wrong.join("\n\n"));
    assert!(right * 100 >= diagnoses.len() * 95, "{right} of {}", diagnoses.len());
}
