//! Takes an operator's orders, and acknowledges and acts on them once they are committed.

use super::Scheduler;
use crate::app::jobs::log;
use crate::app::jobs::machine::Now;
use crate::member::driver::OrderReply;
use crate::observe::job_table::{OrderRecord, Reason};
use crate::raft::types::TraceContext;

/// An order that is applied to the table, and whose reply waits for the commit.
pub(super) struct Accepted {
    record: OrderRecord,
    /// `false` if the sender has repeated an order that the table already has.
    is_new: bool,
    caller: TraceContext,
    reply: OrderReply,
}

impl Scheduler<'_> {
    /// Applies the waiting orders to the table that is committed next.
    pub(super) fn accept_orders(&mut self, now: Now) {
        if !self.lead.holds_lease() || (!self.store.is_usable && self.is_stopping()) {
            return;
        }

        for (request, reply) in self.lead.handle.orders.take() {
            let is_new = !self.machine.has_order(&request.id);
            let result = if self.store.is_usable {
                self.machine.order(&request, now)
            } else {
                Err("the leader cannot use the job table: see `hustings status`".to_owned())
            };

            match result {
                Ok(record) => {
                    self.accepted.push(Accepted { record, is_new, caller: request.context, reply });
                }
                Err(refusal) => drop(reply.send(Err(refusal))),
            }
        }
    }

    /// Call when no write is in flight. After a failed write, the senders get no reply: a successor
    /// may yet commit their orders.
    pub(super) fn acknowledge_orders(&mut self, now: Now) {
        let accepted = std::mem::take(&mut self.accepted);
        if accepted.is_empty() || !self.store.is_usable {
            return;
        }

        let stop_limit = self.stop_limit();
        for (job, running) in &mut self.running {
            if self.machine.is_cancelled(*job) {
                running.cancel(Reason::Cancelled, now.monotonic);
            } else if self.machine.is_paused(*job) {
                let limit = self.plan.jobs[*job].serving.map_or(stop_limit, |it| it.finish_limit);
                running.ask_to_stop(now.monotonic + limit);
            }
        }

        for Accepted { record, is_new, caller, reply } in accepted {
            if is_new {
                log::order(&self.lead.session, &record, caller);
            }
            let _ = reply.send(Ok(record));
        }
    }
}
