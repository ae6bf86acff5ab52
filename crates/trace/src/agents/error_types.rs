//! Classifies the error types of spans. They are free text, which any library may write.

/// The error type of a failed span that names none.
pub(super) const UNSPECIFIED: &str = "error";

/// Whether hustings records this error type when work ends with its leadership.
pub(super) fn is_end_of_leadership(error: &str) -> bool {
    matches!(error, "dropped" | "lease_lost" | "fence_refused" | "stopped")
}

/// Whether an error type is one of hustings, Python or JavaScript for cancelled work.
pub(super) fn is_cancellation(error: &str) -> bool {
    const OWN: [&str; 5] = ["dropped", "work_dropped", "lease_lost", "timed_out", "interrupted"];
    const PARTS: [&str; 3] = ["cancelled", "canceled", "aborterror"];

    let error = error.to_lowercase();
    OWN.contains(&&*error) || PARTS.iter().any(|part| error.contains(part))
}

/// Whether the provider answered with an error, which it does not bill. After any other error, such
/// as a broken stream or an answer that fails validation, the model may have run.
pub(super) fn is_refusal(error: &str) -> bool {
    const STATUSES: [&str; 10] =
        ["400", "401", "402", "403", "404", "422", "429", "500", "503", "529"];
    const PARTS: [&str; 10] = [
        "authentication",
        "badrequest",
        "httperror",
        "internalserver",
        "notfound",
        "overloaded",
        "permission",
        "ratelimit",
        "resourceexhausted",
        "unavailable",
    ];

    let error = error.to_lowercase().replace('_', "");
    STATUSES.iter().any(|status| has_http_status(&error, status))
        || PARTS.iter().any(|part| error.contains(part))
}

fn has_http_status(error: &str, status: &str) -> bool {
    error == status || error.contains(&format!("code: {status}"))
}
