//! The causes of incidents are found in what members wrote down.

mod incidents;
mod plays;

use hustings::trace::Reader;
use hustings::trace::explain::{Cause, Explanation, Histories, Wanted, explain};
use incidents::{INCIDENTS, Incident};
use plays::play;

const SEEDS: std::ops::Range<u64> = 1..5;

/// The newest incident, by the journals of those members.
fn explained<'j>(journals: impl Iterator<Item = (&'j String, &'j String)>) -> Explanation {
    let (mut reader, mut histories) = (Reader::new(), Histories::default());
    for (node, journal) in journals {
        reader.read(node, journal.as_bytes(), &mut |read| histories.add(read.expect("a record")));
    }
    let histories = histories.finish();
    explain(histories.first().expect("a group"), Wanted::Newest).expect("an incident")
}

/// The explanations of an incident from all journals, and with one journal missing.
struct Said {
    incident: &'static Incident,
    seed: u64,
    whole: Explanation,
    parts: Vec<Explanation>,
}

fn say(incident: &'static Incident, seed: u64) -> Said {
    let journals = play(&incident.story(seed), seed);
    let without = |missing| explained(journals.iter().filter(move |(node, _)| *node != missing));
    Said {
        incident,
        seed,
        whole: explained(journals.iter()),
        parts: journals.keys().map(without).collect(),
    }
}

impl Said {
    fn told(&self, explanation: &Explanation) -> String {
        let Said { incident, seed, .. } = self;
        format!("{} ({}), seed {seed}:\n{}", incident.name, incident.cause, explanation.brief())
    }

    fn is_right(&self) -> bool {
        self.whole.cause.cause.code() == self.incident.cause
    }

    /// A journal less may hide the direction of a cut, or the whole incident behind the one before.
    fn is_wrong(&self, part: &Explanation) -> bool {
        let less = match self.incident.cause {
            "one_way_cut" | "flapping_link" => Cause::Cut,
            // The votes split after a crash.
            "split_vote" => Cause::Crash,
            _ => Cause::Unknown,
        };
        let former = [Cause::Unknown, Cause::ColdStart, Cause::Planned, less];
        part.cause.cause.code() != self.incident.cause && !former.contains(&part.cause.cause)
    }
}

/// At least 95 of 100 are named, and none is named wrongly: the rest is unknown.
#[test]
fn at_least_95_percent_of_injected_causes_are_named_and_none_wrongly() {
    let plays: Vec<_> =
        INCIDENTS.iter().flat_map(|incident| SEEDS.map(move |seed| (incident, seed))).collect();
    let say_all = |plays: &[(&'static Incident, u64)]| -> Vec<Said> {
        plays.iter().map(|(incident, seed)| say(incident, *seed)).collect()
    };
    let said: Vec<Said> = std::thread::scope(|scope| {
        let (one, other) = plays.split_at(plays.len() / 2);
        let one = scope.spawn(|| say_all(one));
        let other = say_all(other);
        one.join().expect("no panic").into_iter().chain(other).collect()
    });
    let is_unknown = |said: &&Said| said.whole.cause.cause == Cause::Unknown;
    let mut wrong: Vec<String> = said
        .iter()
        .filter(|said| !said.is_right() && !is_unknown(said))
        .map(|said| said.told(&said.whole))
        .collect();
    for said in &said {
        wrong.extend(
            said.parts.iter().filter(|part| said.is_wrong(part)).map(|part| said.told(part)),
        );
    }
    let right = said.iter().filter(|said| said.is_right()).count();
    #[expect(clippy::print_stdout, reason = "says how good it is")]
    {
        println!("{right} of {} causes were found", said.len());
    }
    assert!(wrong.is_empty(), "{} are wrong:\n\n{}", wrong.len(), wrong.join("\n\n"));
    assert!(right * 100 >= said.len() * 95, "{right} of {}", said.len());
}
