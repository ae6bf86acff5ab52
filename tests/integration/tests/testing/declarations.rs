//! Invalid declarations of jobs.

use std::time::Duration;

use hustings::internal::Plan;

#[test]
fn an_invalid_schedule_is_refused_with_its_cause() {
    for (text, cause) in [
        ("", "neither cron nor a period"),
        ("15", "neither cron nor a period"),
        ("@reboot", "neither cron nor a period"),
        ("é * * * *", "neither cron nor a period"),
        ("* * * * * *", "6 fields"),
        ("61 * * * *", "minute (0-59)"),
        ("*/90 * * * *", "period 90m"),
        ("0/90 * * * *", "period 90m"),
        ("0 0 * * mon/2", "reaches Sunday"),
        ("0 0 30 2 *", "no such date"),
        ("@daily Mars/Olympus", "time zone \"Mars/Olympus\" is unknown"),
        ("TZ=Etc/Unknown @daily", "is unknown"),
        ("1d Europe/Berlin", "a period has no time zone"),
        ("999ms", "shortest period is 1s"),
        ("1 month", "@monthly"),
        (&"1,".repeat(200), "longer than 256"),
    ] {
        let error = Plan::default().add("a", Some(text), None, None).unwrap_err().to_string();
        assert!(error.contains(cause), "{text:?}: {error}");
    }
}

/// `add` takes a name, a schedule (`None` for a continuous job), a timeout and a limit on attempts.
#[test]
fn an_invalid_job_is_refused_and_changes_nothing() {
    let mut plan = Plan::default();
    plan.add("a", Some("1m"), None, None).unwrap();
    for (result, cause) in [
        (plan.add("a", None, None, None), "duplicate name"),
        (plan.add("", None, None, None), "invalid name"),
        (plan.add("b\x1b", None, None, None), r#""b\u{1b}" has an invalid name"#),
        (plan.add("b", Some("1m"), None, Some(0)), "0 attempts"),
        (plan.add("b", None, None, Some(2)), "is continuous"),
        (plan.add("b", None, Some(Duration::ZERO), None), "timeout of 0"),
    ] {
        assert!(result.unwrap_err().to_string().contains(cause), "{cause}");
    }

    (1..128).for_each(|number| plan.add(&number.to_string(), None, None, None).unwrap());
    assert!(plan.add("b", None, None, None).unwrap_err().to_string().contains("128 jobs"));
}
