//! What is told while exports fail: the SDK logs nothing of it.

use std::fmt;
use std::time::{Duration, Instant};

/// After a warning at least so long passes until the next; twice as long each time.
const SILENCE_MIN: Duration = Duration::from_secs(60);
const SILENCE_MAX: Duration = Duration::from_secs(3600);

/// The exports of one signal to one collector that failed since the last success that was told.
#[derive(Debug, Default)]
pub(super) struct Outage {
    since: Option<Instant>,
    lost: u64,
    told: Option<Told>,
}

/// The newest warning, which holds the next one back.
#[derive(Debug, Clone, Copy)]
struct Told {
    at: Instant,
    silence: Duration,
    /// Whether the success that followed was told.
    over: bool,
}

/// How long exports have failed, and what that cost.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Damage {
    pub(super) lasted: Duration,
    pub(super) lost: u64,
}

/// `62s, 840 lost`
impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}s, {} lost", self.lasted.as_secs(), self.lost)
    }
}

impl Outage {
    /// An export of that many items failed. Returns what to warn of, if it is time for it.
    pub(super) fn fail(&mut self, now: Instant, items: u64) -> Option<Damage> {
        let since = *self.since.get_or_insert(now);
        self.lost += items;
        let lasted = now.duration_since(since);
        let silence = match self.told {
            Some(told) if now.duration_since(told.at) < told.silence => return None,
            // A collector that was well for that long starts anew.
            Some(told) if now.duration_since(told.at) < told.silence * 2 => told.silence * 2,
            _ => SILENCE_MIN,
        };
        self.told = Some(Told { at: now, silence: silence.min(SILENCE_MAX), over: false });
        Some(Damage { lasted, lost: self.lost })
    }

    /// Items were lost, which belongs to the outage if there is one.
    pub(super) fn add(&mut self, items: u64) {
        self.lost += if self.since.is_some() { items } else { 0 };
    }

    /// An export succeeded. Returns what is over, if it was warned of. Failures that nobody was
    /// told of yet stay for the next warning.
    pub(super) fn succeed(&mut self, now: Instant) -> Option<Damage> {
        let told = self.told.as_mut().filter(|told| !told.over)?;
        told.over = true;
        let lasted = now.duration_since(self.since.take()?);
        Some(Damage { lasted, lost: std::mem::take(&mut self.lost) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(damage: Option<Damage>) -> Option<String> {
        damage.map(|damage| damage.to_string())
    }

    #[test]
    fn a_long_outage_is_told_ever_more_rarely_and_its_end_at_once() {
        let (mut outage, start) = (Outage::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let warned: Vec<u64> = (0..86_400)
            .step_by(5)
            .filter(|seconds| outage.fail(at(*seconds), 2).is_some())
            .collect();
        assert_eq!(warned[..5], [0, 60, 180, 420, 900]);
        assert!(warned.len() < 32, "once an hour in the end: {warned:?}");
        assert_eq!(told(outage.succeed(at(86_400))), Some("86400s, 34560 lost".to_owned()));
        assert_eq!(outage.succeed(at(86_405)), None, "once");
        assert_eq!(told(outage.fail(at(200_000), 0)), Some("0s, 0 lost".to_owned()), "another one");
    }

    #[test]
    fn a_collector_that_comes_and_goes_is_no_flood_and_every_loss_is_told() {
        let (mut outage, start) = (Outage::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let (mut lines, mut lost) = (0, 0);
        for second in 0..3_600 {
            let news = if second % 2 == 0 {
                outage.fail(at(second), 1).map(|_| 0)
            } else {
                outage.succeed(at(second)).map(|over| over.lost)
            };
            lines += usize::from(news.is_some());
            lost += news.unwrap_or_default();
        }
        assert!(lines <= 14, "{lines} lines in an hour");
        assert!(lost > 900, "{lost} of 1800 were told of");
    }
}
