//! Parses the five fields of cron as Debian's cron and Kubernetes do, wherever those two agree.
//!
//! A date is due if it matches either day field: the day of the month, or the weekday. If one of
//! them is a *wildcard*, or the weekday begins with `+`, it must match both. Implementations differ in
//! what counts as a wildcard.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule};

/// Takes five fields in lower case, with one space between them.
pub(super) fn parse(fields: &str) -> Result<Cron, String> {
    check_steps(fields)?;

    // A week ends with Saturday (6) in Kubernetes, and with Sunday (7) in Debian.
    let cron = parse_closed(&close_ranges(fields, 7))?;
    let short_week = parse_closed(&close_ranges(fields, 6));
    let weekdays = |cron: &Cron| cron.pattern.days_of_week.values();
    if !short_week.is_ok_and(|other| weekdays(&other) == weekdays(&cron)) {
        return Err("cron implementations disagree on whether this step reaches Sunday. List the \
                    weekdays, as in `mon,wed,fri`"
            .to_owned());
    }
    Ok(cron)
}

/// Whether a date must match both day fields, although neither is a plain `*`.
pub(super) fn needs_both_days(cron: &Cron) -> bool {
    let pattern = &cron.pattern;
    pattern.matches_dom_and_dow() && !pattern.is_dom_wildcard() && !pattern.is_dow_wildcard()
}

/// Whether one matching day field is enough here, while Debian or Kubernetes needs both.
pub(super) fn has_disputed_days(cron: &Cron) -> bool {
    let fields = cron.pattern.as_str();
    let has_wildcard = has_debian_wildcard(fields) || has_kubernetes_wildcard(fields);
    has_wildcard && !cron.pattern.matches_dom_and_dow()
}

/// Whether the text has a range such as `5-5` or `0-sun`, which some read as the whole field.
pub(super) fn has_range_with_equal_ends(text: &str) -> bool {
    let text = text.to_ascii_lowercase().replace("sun", "0");
    text.split([' ', ',', '/', '+'])
        .filter_map(|it| it.split_once('-'))
        .any(|(start, end)| start == end)
}

/// Whether it names no hour and no day, so that it is due in every hour of any zone.
pub(super) fn is_hourly(cron: &Cron) -> bool {
    cron.pattern.as_str().split(' ').skip(1).all(|field| matches!(field, "*" | "?" | "*/1"))
}

/// Refuses a step that exceeds its field: cron would run `*/90` every 60 minutes.
fn check_steps(fields: &str) -> Result<(), String> {
    for (field, (max, unit)) in fields.split(' ').zip([(60, 'm'), (24, 'h'), (31, 'd')]) {
        let open_step = field.split_once('/').filter(|(start, _)| !start.contains(['-', ',']));
        let step = open_step.and_then(|(_, step)| step.parse::<u32>().ok());
        if let Some(step) = step.filter(|step| *step > max) {
            return Err(format!(
                "this cron field cannot step by {step}. Use the period {step}{unit}"
            ));
        }
    }
    Ok(())
}

/// Gives each step that has only a start the end of its field: the minutes `0/5` become `0-59/5`.
fn close_ranges(fields: &str, last_weekday: u8) -> String {
    let closed = fields.split(' ').zip([59, 23, 31, 12, last_weekday]).map(|(field, last)| {
        field.split(',').map(|item| close_range(item, last)).collect::<Vec<_>>().join(",")
    });
    closed.collect::<Vec<_>>().join(" ")
}

fn close_range(item: &str, last: u8) -> String {
    match item.split_once('/') {
        Some((start, step)) if !start.is_empty() && !start.contains(['*', '?', '-']) => {
            format!("{start}-{last}/{step}")
        }
        _ => item.to_owned(),
    }
}

fn parse_closed(fields: &str) -> Result<Cron, String> {
    // When daylight saving changes, jobs at fixed times are treated differently from wildcard jobs.
    // As in Vixie cron, a list or a range of times counts as fixed.
    let parser = CronParser::builder()
        .fixed_time_rule(FixedTimeRule::NoWildcard)
        .dom_and_dow(has_debian_wildcard(fields) && has_kubernetes_wildcard(fields));

    parser.build().parse(fields).map_err(|error| {
        format!(
            "{}. The fields are minute (0-59), hour (0-23), day (1-31), month (1-12) and weekday (0-7)",
            error.to_string().trim_start_matches("Component error: ").trim_end_matches('.').replace(char::is_control, "?")
        )
    })
}

/// Debian looks only at a field's first character, so `*/2` is a wildcard. `?` stands for `*`.
fn has_debian_wildcard(fields: &str) -> bool {
    day_fields(fields).any(|field| field.starts_with(['*', '?']))
}

/// Kubernetes (robfig/cron) looks for a `*` anywhere in a list, with no step above 1.
fn has_kubernetes_wildcard(fields: &str) -> bool {
    day_fields(fields).flat_map(|field| field.split(',')).any(|item| {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        matches!(range, "*" | "?") && step.parse() == Ok(1_u32)
    })
}

/// Returns the third and the fifth field.
fn day_fields(fields: &str) -> impl Iterator<Item = &str> {
    fields.split(' ').skip(2).step_by(2)
}
