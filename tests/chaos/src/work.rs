//! What a leader does here: it writes down when it acts, and when its guard says that it is the
//! only leader.

use std::str::FromStr;
use std::time::Duration;

use hustings::elector::{BoxError, CancelToken, Elector, LeadError, Leadership};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::history::{Entry, History};
use crate::monotonic;

/// How long an act takes, and how long is between two.
const ACT: Duration = Duration::from_millis(3);
const PAUSE: Duration = Duration::from_millis(2);
/// How often work that does not act asks its guard.
pub const TICK: Duration = Duration::from_millis(20);
/// How long work that ignores its guard goes on.
const DEAF: Duration = Duration::from_millis(1500);

/// The kinds of work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Asks its guard before each act.
    Asks,
    /// Waits for tasks that act until they are told to end.
    Waits,
    /// Asks its guard, and gives leadership away after a while.
    Fair,
    /// Never listens: the control.
    Deaf,
    /// Only asks its guard, until it is told to end. It needs little CPU and never resigns.
    Ticks,
}

impl Kind {
    /// What a member may be given.
    pub const SOUND: [Kind; 3] = [Kind::Asks, Kind::Waits, Kind::Fair];

    /// Its name among the arguments.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Asks => "asks",
            Kind::Waits => "waits",
            Kind::Fair => "fair",
            Kind::Deaf => "deaf",
            Kind::Ticks => "ticks",
        }
    }
}

impl FromStr for Kind {
    type Err = ();

    fn from_str(name: &str) -> Result<Kind, ()> {
        let all = [Kind::Asks, Kind::Waits, Kind::Fair, Kind::Deaf, Kind::Ticks];
        all.into_iter().find(|kind| kind.name() == name).ok_or(())
    }
}

/// Works whenever this node leads, until the elector stops.
///
/// # Errors
/// It has stopped.
pub async fn run(
    elector: &Elector,
    kind: Kind,
    history: &History,
    seed: u64,
) -> Result<(), LeadError> {
    let mut random = StdRng::seed_from_u64(seed);
    loop {
        let patience = Duration::from_millis(random.random_range(300..2000));
        let hands_over = random.random_bool(0.5);
        elector
            .while_leader(|lead| {
                let worker = Worker { lead, history: history.clone() };
                async move {
                    match kind {
                        Kind::Asks => worker.ask_and_act().await,
                        Kind::Waits => worker.wait_for_children().await,
                        Kind::Fair => worker.give_away(patience, hands_over).await,
                        Kind::Deaf => worker.ignore_the_guard().await,
                        Kind::Ticks => worker.ask_until_told(TICK).await,
                    }
                    Ok::<(), BoxError>(())
                }
            })
            .await?;
    }
}

/// The work of one leadership.
struct Worker {
    lead: Leadership,
    history: History,
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.history.write(Entry::Over { fence: self.fence(), at: monotonic::now() });
    }
}

impl Worker {
    fn fence(&self) -> u64 {
        self.lead.fence().get()
    }

    /// When the guard said that this process is the only leader, if it does.
    fn ask(&self) -> Option<u64> {
        let before = monotonic::now();
        let alone = self.lead.is_exclusive();
        let after = monotonic::now();
        if alone {
            self.history.write(Entry::Yes { fence: self.fence(), before, after });
        }
        alone.then_some(after)
    }

    async fn ask_and_act(&self) {
        while let Some(at) = self.ask() {
            let act = self.history.act(self.fence(), at);
            sleep(ACT).await;
            drop(act);
            sleep(PAUSE).await;
        }
    }

    async fn wait_for_children(&self) {
        let mut children = JoinSet::new();
        for _ in 0..3 {
            children.spawn(act_until_told(self.history.clone(), self.fence(), self.lead.token()));
        }
        self.ask_until_told(ACT + PAUSE).await;
        while children.join_next().await.is_some() {}
    }

    async fn ask_until_told(&self, interval: Duration) {
        let token = self.lead.token();
        while !token.is_cancelled() {
            self.ask();
            let _ = timeout(interval, token.cancelled()).await;
        }
    }

    async fn give_away(&self, patience: Duration, hands_over: bool) {
        let _ = timeout(patience, self.ask_and_act()).await;
        if hands_over {
            // Begins at once; it waits for this work to end, so that this work must not wait for
            // it.
            drop(self.lead.transfer_to(None));
            let _ = timeout(patience, self.ask_and_act()).await;
        }
    }

    async fn ignore_the_guard(&self) {
        tokio::spawn(act_on(self.history.clone(), self.fence(), self.lead.token()));
        while self.ask().is_some() {
            sleep(ACT + PAUSE).await;
        }
    }
}

async fn act_until_told(history: History, fence: u64, token: CancelToken) {
    loop {
        let at = monotonic::now();
        if token.is_cancelled() {
            return;
        }
        let act = history.act(fence, at);
        sleep(ACT).await;
        drop(act);
        sleep(PAUSE).await;
    }
}

async fn act_on(history: History, fence: u64, token: CancelToken) {
    let mut told = None;
    while told.is_none_or(|told: Instant| told.elapsed() < DEAF) {
        let act = history.act(fence, monotonic::now());
        sleep(ACT).await;
        drop(act);
        sleep(PAUSE).await;
        if token.is_cancelled() {
            told.get_or_insert_with(Instant::now);
        }
    }
}
