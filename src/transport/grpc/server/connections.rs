//! The connections that came in: as many of strangers as there is room for, and all of members.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use super::super::activity::Activity;
use super::standing::Standing;

/// How many connections strangers may have.
const STRANGERS_MAX: usize = 128;
/// They may have one in so many of the files that this process may open: the application needs some,
/// too.
const PART_OF_FILES: usize = 4;
/// How often it is told that strangers had to make room.
const TELL: Duration = Duration::from_secs(60);

/// The tasks of all connections. Dropping it closes them.
#[derive(Debug)]
pub(super) struct Connections {
    pub(super) tasks: JoinSet<()>,
    /// The oldest first; among them some that have turned out to be members since.
    strangers: Vec<Stranger>,
    strangers_max: usize,
    /// How many were closed since that was told.
    closed: u64,
    told: Option<Instant>,
}

#[derive(Debug)]
struct Stranger {
    standing: Arc<Standing>,
    activity: Arc<Activity>,
    task: AbortHandle,
}

impl Connections {
    pub(super) fn new() -> Connections {
        let strangers_max = STRANGERS_MAX.min(files_max() / PART_OF_FILES).max(1);
        let (tasks, strangers) = (JoinSet::new(), Vec::new());
        Connections { tasks, strangers, strangers_max, closed: 0, told: None }
    }

    /// Runs a connection. A stranger's takes the place of another one if there is no room.
    pub(super) fn admit(
        &mut self,
        standing: Arc<Standing>,
        activity: Arc<Activity>,
        connection: impl Future<Output = ()> + Send + 'static,
    ) {
        if standing.is_member() {
            self.tasks.spawn(connection);
            return;
        }
        self.strangers
            .retain(|stranger| !stranger.standing.is_member() && !stranger.task.is_finished());
        if self.strangers.len() >= self.strangers_max {
            self.make_room();
        }
        let task = self.tasks.spawn(connection);
        self.strangers.push(Stranger { standing, activity, task });
    }

    /// Closes a stranger's connection: one from where most come, the first of those that have
    /// said least.
    pub(super) fn make_room(&mut self) {
        let mut crowds = BTreeMap::<_, usize>::new();
        for stranger in &self.strangers {
            *crowds.entry(stranger.network()).or_default() += 1;
        }
        let Some((crowd, _)) = crowds.into_iter().max_by_key(|(_, count)| *count) else { return };
        let those = self.strangers.iter().enumerate().filter(|(_, one)| one.network() == crowd);
        if let Some((at, _)) = those.min_by_key(|(_, stranger)| stranger.has_said()) {
            self.strangers.remove(at).task.abort();
            self.closed += 1;
            self.tell(crowd);
        }
    }

    /// Says so at once, and then once a minute as long as it goes on.
    fn tell(&mut self, crowd: Option<IpAddr>) {
        if self.told.is_some_and(|told| told.elapsed() < TELL) {
            return;
        }
        self.told = Some(Instant::now());
        let (closed, allowed) = (std::mem::take(&mut self.closed), self.strangers_max);
        let from = crowd.map_or_else(String::new, |crowd| format!(", most of them from {crowd}"));
        crate::logging::defer(move || {
            tracing::warn!(
                target: "hustings::transport", closed, allowed,
                "too many unauthenticated connections{from}: closing the oldest"
            );
        });
    }
}

impl Stranger {
    /// Where it comes from: whoever has one address of IPv6 has 2^64.
    fn network(&self) -> Option<IpAddr> {
        self.standing.address.map(|address| match address {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            IpAddr::V4(_) => address,
        })
    }

    fn has_said(&self) -> (bool, bool) {
        (self.standing.has_asked.load(Ordering::Relaxed), self.activity.is_heard())
    }
}

/// How many files this process may have open.
fn files_max() -> usize {
    #[cfg(unix)]
    {
        let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
    }
    #[cfg(not(unix))]
    usize::MAX
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::super::peers::Peers;
    use super::super::standing::Port;
    use super::*;

    struct Crowd(Connections, Arc<Port>);

    impl Crowd {
        fn come(&mut self, from: u8) -> (Arc<Standing>, Arc<Activity>) {
            let address = Ipv4Addr::new(192, 0, 2, from).into();
            let standing = Arc::new(Standing::new(self.1.clone(), Some(address)));
            let activity = Arc::new(Activity::new());
            self.0.admit(standing.clone(), activity.clone(), std::future::pending());
            (standing, activity)
        }

        fn has(&self, standing: &Arc<Standing>) -> bool {
            self.0.strangers.iter().any(|stranger| Arc::ptr_eq(&stranger.standing, standing))
        }
    }

    #[tokio::test]
    async fn who_has_said_least_makes_room_where_most_come_from() {
        let mut crowd = Crowd(Connections::new(), Arc::new(Port::new(Arc::new(Peers::none()))));
        let (alone, _) = crowd.come(1);
        let (greeted, activity) = crowd.come(2);
        activity.note_heard();
        let (silent, _) = crowd.come(2);
        while crowd.0.strangers.len() < crowd.0.strangers_max {
            crowd.come(2);
        }
        crowd.come(2);
        assert_eq!(crowd.0.strangers.len(), crowd.0.strangers_max);
        assert!(!crowd.has(&silent), "the oldest that is silent");
        for _ in 0..2 * STRANGERS_MAX {
            crowd.come(2);
        }
        assert!(crowd.has(&alone) && crowd.has(&greeted));
        // Who turns out to be a member needs no room.
        greeted.set_member(true);
        crowd.come(2);
        assert!(!crowd.has(&greeted));
        crowd.0.tasks.join_next().await.expect("a task").expect_err("one was closed");
    }
}
