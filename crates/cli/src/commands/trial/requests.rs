//! Judges a release by what its member has seen of its `Requests`: panics, and a failing check.

use hustings::message::Willingness;
use hustings::status::{OwnRequestsStatus, Status};

use super::Stop;
use crate::cluster::admin::AdminClient;
use crate::cluster::survey::survey;

/// The requests that a member has admitted since its trial began.
pub(super) struct Traffic<'a> {
    admitted: u64,
    open: u64,
    panicked: u64,
    last_panic: &'a str,
}

impl Traffic<'_> {
    /// `None` if the member has no `Requests`, or is too old to count them.
    pub(super) fn since<'a>(before: &OwnRequestsStatus, status: &'a Status) -> Option<Traffic<'a>> {
        let now = own(status)?;
        Some(Traffic {
            admitted: now.admitted.saturating_sub(before.admitted),
            open: now.open,
            panicked: now.panicked.saturating_sub(before.panicked),
            last_panic: now.last_panic.as_deref().unwrap_or("read its log"),
        })
    }

    /// One panic may be one odd request. So it fails a release only at the end of the trial, and
    /// only if no other request speaks for it.
    pub(super) fn check(&self, is_last: bool) -> Result<(), Stop> {
        let has_failed = self.panicked > 1 || (is_last && self.panicked == 1 && self.admitted <= 1);
        if has_failed { Err(Stop::Failed(self.describe_panics())) } else { Ok(()) }
    }

    /// The line about the requests, in a trial that has not failed.
    pub(super) fn summary(&self) -> String {
        match (self.admitted, self.panicked) {
            (0, _) => "not tried: its handlers, because no request arrived".to_owned(),
            (admitted, 0) if self.open >= admitted => {
                format!("not seen to finish: any of its {admitted} requests")
            }
            (admitted, 0) => {
                format!("requests that ended without a panic: {}", admitted - self.open)
            }
            _ => format!("warning: {}", self.describe_panics()),
        }
    }

    fn describe_panics(&self) -> String {
        let Traffic { admitted, panicked, last_panic, .. } = self;
        format!("its handlers panicked in {panicked} of {admitted} requests: {last_panic}")
    }
}

pub(super) fn own(status: &Status) -> Option<&OwnRequestsStatus> {
    status.work.as_ref()?.requests.as_ref()
}

/// Describes the failure of the member's health check.
pub(super) fn failing_check(status: &Status) -> Option<String> {
    let error = own(status)?.check_error.as_ref()?;
    Some(format!("its health check fails: {error}"))
}

/// Whether another member of that group is fit, which shows that the check can pass.
pub(super) async fn is_another_fit(client: &AdminClient<'_>, tried: &Status) -> bool {
    let all = survey(&[client.address.to_owned()], client.security, client.timeout).await;
    let statuses = all.groups.values().flat_map(|group| group.statuses.values());

    statuses.filter(|it| it.group == tried.group && it.node != tried.node).any(|other| {
        let willingness =
            other.member(&other.node).and_then(|own| own.willingness.as_ref()?.known());
        willingness == Some(Willingness::Willing) && failing_check(other).is_none()
    })
}

#[cfg(test)]
mod tests {
    use super::Traffic;

    #[test]
    fn only_requests_that_have_ended_speak_for_a_release() {
        let summary = |open| Traffic { admitted: 3, open, panicked: 0, last_panic: "" }.summary();

        assert_eq!(summary(3), "not seen to finish: any of its 3 requests");
        assert_eq!(summary(1), "requests that ended without a panic: 2");
    }
}
