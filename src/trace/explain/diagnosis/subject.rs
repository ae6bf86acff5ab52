//! Chooses what `hustings why` explains: an incident (a leader change or member fault), a gap (a
//! time in which no leader-only work ran), or both.

use std::time::Duration;

use super::fault::Fault;
use super::ranking::{self, NEAR, RECENT};
use crate::trace::explain::timeline::history::History;
use crate::trace::explain::timeline::members::CLOCK_ERROR;
use crate::trace::explain::timeline::moment::Moment;
use crate::trace::explain::timeline::work::Gap;

#[derive(Debug, Default)]
pub(crate) struct Subject<'h> {
    pub(crate) incident: Option<usize>,
    pub(crate) gap: Option<&'h Gap>,
    pub(crate) finding: Option<Fault>,
    /// How far it is from the requested time.
    pub(crate) distance: Duration,
}

impl<'h> Subject<'h> {
    /// An outage or a gap that is not over, or else the newest that matters.
    pub(crate) fn newest(history: &'h History) -> Subject<'h> {
        let chosen = ranking::newest(history);
        let other = Subject::of_incident(history, chosen, Duration::ZERO);
        let last = history.incidents().last().map_or(Moment(0), |incident| incident.from);
        let mut recent = history.gaps_during(last.before(RECENT), Moment(u64::MAX)).iter().rev();
        let Some(of_work) = recent.find_map(|gap| Subject::of_gap(history, gap, Duration::ZERO))
        else {
            return other;
        };
        let (Some(incident), Some(gap)) = (chosen.map(|at| &history.incidents()[at]), of_work.gap)
        else {
            return of_work;
        };
        let is_open = gap.after.is_none() || history.is_failing(gap);
        let prevails = match incident.weight(history) {
            // Weight 4 is an ongoing outage, but the records may just end during a handover.
            4 => {
                is_open
                    && history.span().1.since(incident.from) < history.members.timeout(gap.until)
            }
            3 if !is_open => {
                incident.from <= gap.until.after(NEAR * u32::from(!incident.is_change()))
            }
            _ => true,
        };
        if prevails { of_work } else { other }
    }

    pub(crate) fn at(history: &'h History, moment: Moment) -> Subject<'h> {
        let (chosen, distance) = ranking::nearest(history, moment).unzip();
        let distance = distance.unwrap_or(Duration::MAX);
        let other = Subject::of_incident(history, chosen, distance);
        if distance.is_zero() && chosen.is_some_and(|at| history.incidents()[at].is_change()) {
            return other;
        }
        let near = history.gaps_during(moment.before(distance), moment.after(distance)).iter();
        let distance_of = |gap: &Gap| gap.from.since(moment).max(moment.since(gap.until));
        let of_work = near.filter_map(|gap| Subject::of_gap(history, gap, distance_of(gap)));
        of_work.min_by_key(|subject| subject.distance).unwrap_or(other)
    }

    /// Only a change of leader has a gap: the work goes on during the fault of a follower.
    fn of_incident(history: &'h History, at: Option<usize>, distance: Duration) -> Subject<'h> {
        let change = at.map(|at| &history.incidents()[at]).filter(|incident| incident.is_change());
        let gap = change.and_then(|change| {
            let gaps = history.gaps_during(change.from, change.end());
            gaps.iter()
                .max_by_key(|gap| gap.until.min(change.end()).since(gap.from.max(change.from)))
        });
        let finding = gap.and_then(|gap| history.work_finding(gap));
        Subject { incident: at, gap, finding, distance }
    }

    fn of_gap(history: &'h History, gap: &'h Gap, distance: Duration) -> Option<Subject<'h>> {
        let finding = Some(history.work_finding(gap)?);
        let all = history.incidents();
        let first = all.partition_point(|incident| incident.from.after(CLOCK_ERROR) < gap.from);
        let mut within =
            all.iter().enumerate().skip(first).take_while(|(_, one)| one.from <= gap.until);
        let incident = within.find(|(_, one)| one.is_change()).map(|(at, _)| at);
        Some(Subject { incident, gap: Some(gap), finding, distance })
    }
}
