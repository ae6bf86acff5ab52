//! Applies orders (run, retry, pause, resume, cancel) to the job table.
//!
//! An ordered run waits for the job's unfinished scheduled run. In a paused job, that run's retries
//! wait, so the ordered run waits only for the current attempt. A pause holds back neither an
//! ordered run nor its retries.

use std::time::Duration;

use super::{End, Lane, Machine, Now, entry_of};
use crate::app::jobs::due_times::FAR;
use crate::app::jobs::schedule::Schedule;
use crate::member::driver::OrderRequest;
use crate::observe::job_table::{
    Action, Entry, Loss, OrderRecord, Outcome, Pause, Reason, WallTime,
};
use crate::raft::types::{Time, truncated};

/// The number of finished orders that the table keeps, to recognise an order that is sent again.
const ORDERS_MAX: usize = 32;
/// Only a new leader enters jobs in the table.
const NO_ROOM: &str = "ordered runs and pauses filled the job table when this leader took over: \
                       let those runs end or resume jobs, and then run `hustings resign`";

impl Machine {
    /// Records an order, unless the table has it already. An error names the cause and the remedy.
    pub(in crate::app::jobs) fn order(
        &mut self,
        request: &OrderRequest,
        now: Now,
    ) -> Result<OrderRecord, String> {
        if let Some(known) = self.table.order(&request.id) {
            let is_same_run = request.due.is_none() || request.due == known.due;
            if known.job != request.job || known.action != request.action || !is_same_run {
                return Err(format!("the id {} belongs to another order: use a new one", known.id));
            }
            return Ok(known.clone());
        }

        let job = self.find_job(&request.job)?;
        let due = self
            .check(job, request, now.wall)
            .map_err(|cause| format!("job {} {cause}", request.job))?;

        // Room is made last, so that an order which is refused evicts no job.
        let needs_room = !matches!(request.action, Action::Resume | Action::Cancel);
        if needs_room && !self.table.make_room_for_order(now.wall) {
            let cause = self.table.describe_fullness();
            return Err(format!("job {} gets no order, because {cause}", request.job));
        }

        let record = OrderRecord {
            id: request.id.clone(),
            job: request.job.clone(),
            action: request.action,
            by: request.by.clone(),
            at: now.wall,
            term: self.term,
            due,
            result: None,
            error: None,
        };

        self.table.trim_orders(ORDERS_MAX - 1);
        self.table.orders.push(record.clone());
        self.apply(job, &record, now);
        self.is_dirty = true;
        Ok(self.table.order(&record.id).cloned().unwrap_or(record))
    }

    pub(in crate::app::jobs) fn has_order(&self, id: &str) -> bool {
        self.table.order(id).is_some()
    }

    /// Whether the job's attempt in progress belongs to a cancelled run.
    pub(in crate::app::jobs) fn is_cancelled(&self, job: usize) -> bool {
        let slot = &self.slots[job];
        slot.started()
            .is_some_and(|it| it.lane.of(&self.table.jobs[&slot.spec.name]).is_cancelled())
    }

    pub(in crate::app::jobs) fn is_paused(&self, job: usize) -> bool {
        self.table.jobs.get(&self.slots[job].spec.name).is_some_and(|it| it.paused.is_some())
    }

    fn find_job(&self, name: &str) -> Result<usize, String> {
        let Some(job) = self.slots.iter().position(|slot| slot.spec.name == name) else {
            let known: Vec<_> = self.slots.iter().map(|slot| slot.spec.name.as_str()).collect();
            return Err(format!(
                "the leader has no job {:?}. Its jobs are: {}",
                truncated(name, 64),
                known.join(", ")
            ));
        };

        if !self.table.jobs.contains_key(name) {
            return Err(format!("job {name} does not run, because {NO_ROOM}"));
        }
        Ok(job)
    }

    /// Validates an order, and returns its run's due time. An error completes "job NAME ...".
    fn check(
        &self,
        job: usize,
        request: &OrderRequest,
        now: WallTime,
    ) -> Result<Option<WallTime>, String> {
        let slot = &self.slots[job];
        let entry = &self.table.jobs[&slot.spec.name];

        if request.due.is_some() && !matches!(request.action, Action::Retry | Action::Cancel) {
            return Err("takes a due time only for retry and cancel: leave it out".to_owned());
        }
        if request.force && request.action != Action::Retry {
            return Err("takes force only for retry: leave it out".to_owned());
        }

        let ordered_due = entry.ordered.as_ref().and_then(|run| run.due);
        match (request.action, &slot.spec.schedule, ordered_due) {
            (Action::Pause | Action::Resume, ..) => Ok(None),
            (Action::Unknown, ..) => Err("got an order that this release does not know".to_owned()),
            (_, None, _) => Err("is continuous, and has no runs: use pause and resume".to_owned()),
            (Action::Cancel, ..) => {
                let active = slot.started().map(|started| started.lane).or(Lane::next(entry));
                run_to_cancel(entry, active.unwrap_or(Lane::Schedule), request.due).map(Some)
            }
            (_, _, Some(due)) => {
                Err(format!("has an ordered run already, due {due}: wait for it, or cancel it"))
            }
            (Action::Run, Some(schedule), None) => {
                Ok(Some(self.unused_due(&request.job, schedule, now)))
            }
            (Action::Retry, Some(schedule), None) => {
                run_to_retry(entry, schedule, request, now).map(Some)
            }
        }
    }

    /// Picks a due time for an extra run. It must be unique, since jobs key their writes on it.
    fn unused_due(&self, name: &str, schedule: &Schedule, now: WallTime) -> WallTime {
        let mut due = now;
        while schedule.newest(due) == due
            || self.table.orders.iter().any(|it| it.job == name && it.due == Some(due))
        {
            due = due + Duration::from_millis(1);
        }
        due
    }

    fn apply(&mut self, job: usize, order: &OrderRecord, now: Now) {
        if order.action == Action::Pause {
            self.record_missed(job, now.wall);
        }

        let slot = &mut self.slots[job];
        let entry = entry_of(&mut self.table, slot);
        match order.action {
            Action::Run | Action::Retry => {
                let run = Entry { due: order.due, at: Some(now.wall), ..Entry::default() };
                entry.ordered = Some(Box::new(run));
                slot.retry_at[Lane::Order as usize] = Time::ZERO;
            }
            Action::Pause => {
                entry.paused.get_or_insert(Pause {
                    at: now.wall,
                    by: order.by.clone(),
                    term: self.term,
                });
                slot.streak = None;
            }
            Action::Resume => {
                if let Some(schedule) = &slot.spec.schedule {
                    entry.skip_paused(schedule, now.wall, self.term);
                }
                let Some(pause) = entry.paused.take() else { return };
                let skipped = entry
                    .lost
                    .iter()
                    .filter(|it| it.reason == Reason::Paused && it.due >= pause.at);
                self.losses.extend(skipped.map(|loss| (order.job.clone(), loss.clone())));
            }
            Action::Cancel => {
                let is_ordered = entry.ordered.as_ref().is_some_and(|run| run.due == order.due);
                self.cancel(job, if is_ordered { Lane::Order } else { Lane::Schedule });
            }
            Action::Unknown => {}
        }
    }

    /// Closes a run that waits. One in progress is closed when its attempt has ended.
    fn cancel(&mut self, job: usize, lane: Lane) {
        let slot = &self.slots[job];
        let run = lane.of_mut(entry_of(&mut self.table, slot));
        run.mark_cancelled();
        run.details_mut().last.retry_at = None;

        let end = match run.outcome {
            Some(Outcome::Running) => return,
            Some(_) => run.stored_end(),
            None => End::new(Outcome::Stopped, Reason::Cancelled),
        };
        self.close_lost(job, lane, &end);
    }

    /// The id of the order that asked for the run in this lane.
    pub(super) fn order_of(&self, job: usize, lane: Lane) -> Option<String> {
        let name = &self.slots[job].spec.name;
        let mut open = self.table.orders.iter().filter(|it| it.is_open() && it.job == *name);
        open.find(|it| lane == Lane::Order && it.action != Action::Cancel).map(|it| it.id.clone())
    }

    /// Gives the result of a run to the orders that wait for it, and frees the lane.
    pub(super) fn close_orders(
        &mut self,
        job: usize,
        lane: Lane,
        result: Reason,
        error: Option<&str>,
    ) {
        let slot = &self.slots[job];
        let entry = entry_of(&mut self.table, slot);
        let due = lane.of(entry).due;
        if lane == Lane::Order {
            entry.ordered = None;
        }

        // Move them to the end, so that the result of a long run is not the next to be trimmed.
        let orders = &mut self.table.orders;
        let waiting =
            orders.extract_if(.., |it| it.is_open() && it.job == slot.spec.name && it.due == due);
        for order in waiting.collect::<Vec<_>>() {
            orders.push(OrderRecord {
                result: Some(result),
                error: error.map(str::to_owned),
                ..order
            });
        }
    }

    /// Closes the orders whose run is gone: it has expired, or another release has moved on.
    pub(super) fn close_orphaned_orders(&mut self) {
        for order in self.table.orders.iter_mut().filter(|order| order.is_open()) {
            let mut entry = self.table.jobs.get_mut(&order.job);
            let ordered = entry.as_ref().and_then(|entry| entry.ordered.as_ref());
            if ordered.is_some_and(|run| run.due == order.due) {
                continue;
            }

            order.close_without_run();
            if let (Action::Cancel, Some(entry), Some(due)) = (order.action, &mut entry, order.due)
                && entry.loss_of(due).is_none()
            {
                let loss = Loss::of(due, Reason::Cancelled, order.term);
                entry.insert_loss(Loss { uncertain: true, ..loss });
            }
        }
    }
}

fn run_to_cancel(entry: &Entry, active: Lane, given: Option<WallTime>) -> Result<WallTime, String> {
    let ordered = entry.ordered.as_ref().and_then(|run| run.unfinished());
    match given {
        Some(due) if [entry.unfinished(), ordered].contains(&given) => Ok(due),
        Some(due) => {
            Err(format!("has no unfinished run that was due {due}: see `hustings job list`"))
        }
        None if active.of(entry).is_cancelled() && active.of(entry).reason().is_none() => {
            Err("has a run that is cancelled already: wait for it to end".to_owned())
        }
        None => active.of(entry).unfinished().or(ordered).ok_or_else(|| {
            "has no unfinished run. To keep the next from starting, pause the job".to_owned()
        }),
    }
}

fn run_to_retry(
    entry: &Entry,
    schedule: &Schedule,
    request: &OrderRequest,
    now: WallTime,
) -> Result<WallTime, String> {
    let latest = entry.lost.iter().map(|loss| loss.due).max();
    let Some(due) = request.due.or(latest).or(entry.due) else {
        return Err("has not been due yet. For an extra run, use `hustings job run`".to_owned());
    };

    match entry.lost.iter().rfind(|loss| loss.has(due, schedule)) {
        Some(_) if due > now + FAR => {
            Err(format!("has lost {due}, which is ahead of the leader's clock: check the clocks"))
        }
        Some(loss) if loss.uncertain && !request.force => Err(format!(
            "has an unknown outcome for {due}: the run may have done its work. Check that, and repeat it with --force"
        )),
        Some(_) => Ok(due),
        None if entry.success.is_some_and(|success| success.due == due) => Err(format!(
            "has succeeded for {due}, so that is not repeated. For an extra run, use `hustings job run`"
        )),
        None if entry.unfinished() == Some(due) => {
            Err(format!("is still trying the run due {due}. To start that afresh, cancel it first"))
        }
        None => Err(format!("has no recorded loss that was due {due}: see `hustings job list`")),
    }
}
