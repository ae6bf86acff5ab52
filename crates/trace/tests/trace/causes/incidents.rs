//! Simulator stories that each inject one known cause.

/// An expected cause, and the story steps that inject it into a running cluster. In the steps, `L`
/// is the leader, and `F` and `G` are its followers.
pub(crate) struct Incident {
    pub(crate) name: &'static str,
    pub(crate) cause: &'static str,
    /// Story lines that replace the default timing, links and disks.
    setting: &'static str,
    story: &'static str,
}

const fn incident(name: &'static str, cause: &'static str, story: &'static str) -> Incident {
    Incident { name, cause, setting: "", story }
}

pub(crate) const INCIDENTS: &[Incident] = &[
    incident("a first start", "cold_start", ""),
    incident("all members restarted", "crash", "crash a b c\nrun 1s\nstart a b c\nrun 1s"),
    incident("a killed leader", "crash", "crash L\nrun 1s"),
    incident("a leader's machine reboots", "crash", "vanish L\nrun 2s\nstart L\nrun 1s"),
    incident("a follower killed and back", "crash", "crash F\nrun 1s\nstart F\nrun 1s"),
    incident("an orderly stop", "planned", "shutdown L\nrun 1s"),
    incident("a hand-over by order", "planned", "transfer L F\nrun 1s"),
    incident("a paused leader", "paused", "pause L 1s\nrun 2s"),
    incident("a paused follower", "paused", "pause G 1s\nrun 2s"),
    incident(
        "a leader without CPU",
        "starved_cpu",
        "pause L 300ms\nrun 500ms\npause L 250ms\nrun 500ms\npause L 300ms\nrun 500ms\npause L 280ms\nrun 600ms",
    ),
    incident("a leader that is not heard", "one_way_cut", "cut L -> F G\nrun 1s\nheal\nrun 1s"),
    incident("a leader that does not hear", "one_way_cut", "cut F G -> L\nrun 1s\nheal\nrun 1s"),
    incident("a follower that does not hear", "one_way_cut", "cut L -> G\nrun 1s\nheal\nrun 1s"),
    incident("a leader cut off", "cut", "cut L\nrun 1s\nheal\nrun 1s"),
    incident("a follower cut off", "cut", "cut G\nrun 1s\nheal\nrun 1s"),
    incident("a follower cut from the leader", "cut", "cut L - G\nrun 1s\nheal\nrun 1s"),
    incident(
        "a link that comes and goes",
        "flapping_link",
        "cut L - G\nrun 400ms\nheal\nrun 700ms\ncut L - G\nrun 450ms\nheal\nrun 600ms\ncut L - G\nrun 400ms\nheal\nrun 1s",
    ),
    incident("a network that is too slow", "short_timeouts", "link all delay=70ms..90ms\nrun 3s"),
    incident(
        "a voter with a slow disk",
        "slow_disk",
        "disk G 300ms\ncrash L\nrun 2s\ndisk G 1ms\nrun 1s",
    ),
    incident("a leader whose disk hangs", "slow_disk", "disk L 4s\nproclaim L \"x\"\nrun 3s"),
    incident("a leader whose disk fails", "failed_disk", "fail disk L\nproclaim L \"x\"\nrun 1s"),
    incident("too few members left", "no_quorum", "crash L F\nrun 3s\nstart F\nrun 1s"),
    incident("too few members left for good", "no_quorum", "crash F G\nrun 3s"),
    incident(
        "a process that ends again and again",
        "restart_loop",
        "crash G\nrun 300ms\nstart G\nrun 700ms\ncrash G\nrun 300ms\nstart G\nrun 700ms\ncrash G\nrun 300ms\nstart G\nrun 1s",
    ),
    Incident {
        name: "candidates that stand at once",
        cause: "split_vote",
        setting: "timing slot=0ms\nlink all delay=1ms..1ms\ndisk a b c write=1ms..1ms",
        story: "transfer F L\nrun 3012ms\ncrash L\nrun 2s",
    },
];

impl Incident {
    /// Returns the complete story. The seed varies the delays and the leader.
    pub(crate) fn story(&self, seed: u64) -> String {
        let (setting, rest) = match self.setting.split_once('\n') {
            Some((setting, rest)) => (setting, rest.to_owned()),
            None => ("", format!("link all delay=200us..{seed}ms\ndisk a b c write=500us..3ms")),
        };

        let start = "show nothing\nwork a b c hold 5ms\nstart a b c\nrun until leader";
        // The first leader is `a`. With an odd seed it hands over to `b` before the incident.
        let stays = seed.is_multiple_of(2);
        let [leader, one, other] = if stays { ["a", "b", "c"] } else { ["b", "c", "a"] };
        let hand_over = match stays || self.story.is_empty() {
            true => "run 2s",
            false => "run 1s\ntransfer a b\nrun 2s",
        };

        let words = self.story.split_inclusive([' ', '\n']).map(|word| {
            let end = word.trim_end().len();
            let name = match &word[..end] {
                "L" => leader,
                "F" => one,
                "G" => other,
                word => word,
            };
            format!("{name}{}", &word[end..])
        });
        let story: String = words.collect();
        format!("nodes a b c\nseed {seed}\n{setting}\n{rest}\n{start}\n{hand_over}\n{story}")
    }
}
