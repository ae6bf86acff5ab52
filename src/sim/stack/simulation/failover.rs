//! Times a failover of whole electors (V15 in `src/properties.md`).

use super::{Simulation, all_edges};
use crate::member::elector::Elector;
use crate::sim::rng::Rng;
use crate::sim::stack::disk::DiskOptions;
use crate::sim::stack::user::Process;
use crate::sim::story::require::failover_terms_max;

impl Simulation {
    /// Kills or isolates the leader of a healthy cluster, and requires work to resume promptly.
    /// Does nothing if the applications or the options could delay that by themselves.
    pub(super) fn check_failover(&mut self) {
        let Some(environment) = self.plan.environment.clone() else { return };
        let Some(leader) = self.leader().filter(|at| self.history.works_at(*at)) else { return };
        if !self.can_time_failover() || self.history.violation().is_some() {
            return;
        }

        // Of two copies of a request only one is answered, which loses the reply to the other.
        for (from, to) in all_edges(self.names.len()) {
            self.network.shape(&self.names[from], &self.names[to], |link| link.duplication = 0.0);
        }

        let term = self.history.highest_term();
        let limit = environment.failover_max(DiskOptions::healthy().takes.1);
        let until = self.executor.now() + limit;
        if Rng::stream(self.seed, "failover").chance(0.5) {
            // Its peers see no connection close, as when a host is lost.
            self.network.isolate(&self.names[leader], &self.names);
        }
        self.kill(leader);

        while !self.members.iter().any(|at| *at != leader && self.history.works_at(*at)) {
            if self.executor.now() >= until || self.history.violation().is_some() {
                let text = format!("no work within {limit:?} of the loss of member {leader}");
                return self.history.report("V15", text);
            }
            self.run(self.timing.election_timeout_min / 100);
        }

        let terms = self.history.highest_term() - term;
        let delay = |from, to| environment.distances.delay(from, to).1;
        if terms > failover_terms_max(self.names.len(), delay) {
            self.history.report("V15", format!("a failover took {terms} terms"));
        }
    }

    /// Whether a quorum of healthy members remains without the leader, and only wants to work.
    fn can_time_failover(&self) -> bool {
        let is_ready = |elector: Elector| elector.readiness().is_ready();
        let elector = |at: &usize| self.processes[*at].as_ref().and_then(Process::elector);
        let options = &self.plan.options;

        self.members.len() >= 3
            && self.members.iter().all(|at| elector(at).is_some_and(is_ready))
            && options.is_quiet()
            && options.transport_panics == 0.0
    }
}
