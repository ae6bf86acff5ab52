//! Tests thinning, which replaces repetitive lines with markers, on journals from a `Recording`.

use super::recording::{HOUR, LOOPS, MINUTE, Recording, Round, markers, original_lines, total};
use super::*;

fn thinned(member: &Recording) -> String {
    let text = thin(member.text.as_bytes(), b"", &mut Streaks::default());
    let text = String::from_utf8(text).expect("text");
    assert_eq!(original_lines(&text), member.text.lines().count(), "markers count every line");
    text
}

#[test]
fn an_idle_hour_becomes_a_marker_between_two_signs_of_life() {
    let mut member = Recording::new();
    member.idle(3 * HOUR);

    let text = thinned(&member);

    let lines = Vec::from_iter(text.lines());
    assert!(lines.len() < 20, "{text}");
    for around in lines.windows(3).filter(|around| around[1].contains("thinned")) {
        assert!(around[0].contains("alive") && around[2].contains("alive"), "{around:?}");
    }
    let hour = &markers(&text)[1];
    assert!(hour["thinned"] == "steady" && hour["lacks_events"] == false, "{hour}");
    // It covers the job's runs 2 to 13, of 24 events each. A commit's index is its time in seconds.
    assert!(hour["omitted"] == serde_json::json!([25, 312]) && hour["committed"] == 4800, "{hour}");
}

#[test]
fn a_loop_keeps_its_first_and_last_minutes_and_counts_the_rest() {
    for (name, round) in LOOPS {
        let mut member = Recording::new();
        member.idle(MINUTE);
        let first = member.capture(|member| member.repeat(2 * MINUTE, round));
        member.repeat(9 * MINUTE, round);
        let last = member.capture(|member| member.repeat(2 * MINUTE, round));
        member.idle(MINUTE);

        let text = thinned(&member);

        assert!(text.contains(&first) && text.contains(&last), "{name}");
        assert!(text.len() < member.text.len() / 2, "{name}");
        let omitted = |word: &str| member.text.matches(word).count() - text.matches(word).count();
        assert_eq!(total(&text, "failures"), omitted(r#":"failed""#) + omitted("exited"), "{name}");
        assert_eq!(total(&text, "restarts"), omitted(r#""event":"started""#), "{name}");
    }
}

#[test]
fn an_unusual_line_stays_and_no_marker_spans_it() {
    let cases: [(&str, Round); 13] = [
        ("a restart", Recording::restart),
        ("a stall", |member| member.sign(2000)),
        ("a lost peer", |member| member.report(r#""peer_lost":"b","cause":"silent""#)),
        ("a disk fault", |member| member.event(r#""persist_failed","error":"no space""#)),
        ("an alarm", |member| member.event(r#""alarmed","alarm":"equivocation""#)),
        ("a new error", |member| member.fail("wrong password")),
        ("a step forward", |member| member.offset += 1),
        ("a step back", |member| member.offset -= HOUR),
        ("a missing sign of life", |member| member.now += 5),
        ("dropped lines", |member| member.text.push_str("{\"v\":2,\"dropped\":3}\n")),
        ("an unknown report", |member| member.report(r#""new":true"#)),
        ("a lower term", |member| member.term -= 1),
        ("another leader", |member| member.event(r#""leader_lost","cause":"silent""#)),
    ];
    let backgrounds: [Round; 2] = [|_| {}, LOOPS[1].1];
    for (name, unusual) in cases {
        for round in backgrounds {
            let mut member = Recording::new();
            member.repeat(9 * MINUTE, round);
            let around = member.capture(|member| {
                member.repeat(5, round);
                unusual(member);
                member.repeat(5, |_| {});
            });
            member.repeat(9 * MINUTE, round);

            let text = thinned(&member);

            assert!(text.contains(&around) && markers(&text).len() == 2, "{name}: {text}");
        }
    }
}

#[test]
fn a_changed_vote_stays_in_the_middle_of_a_loop() {
    let round: Round = |member| member.event(r#""committed""#);
    let mut member = Recording::new();
    member.repeat(9 * MINUTE, round);
    let both_votes = member.capture(|member| {
        member.repeat(5, round);
        member.vote = "b";
        member.repeat(5, round);
    });
    member.repeat(9 * MINUTE, round);

    assert!(thinned(&member).contains(&both_votes));
}

#[test]
fn a_gap_between_routine_commits_is_not_covered_up() {
    let mut member = Recording::new();
    member.idle(15 * MINUTE);
    member.sequence += 1;
    member.idle(15 * MINUTE);

    assert_eq!(markers(&thinned(&member))[1]["lacks_events"], true);
}

#[test]
fn the_first_success_after_a_failure_stays() {
    let mut member = Recording::new();
    member.idle(15 * MINUTE);
    member.attempt("failed");
    member.repeat(MINUTE, |_| {});
    let success = member.capture(|member| member.attempt("succeeded"));
    member.idle(15 * MINUTE);

    assert!(thinned(&member).contains(&success));
}

#[test]
fn a_loop_in_one_group_hides_no_failure_in_another() {
    let round: Round = |member| {
        member.fail("no database");
        member.group = r#"with\"quote"#;
        member.sign(0);
        member.group = "main";
    };
    let mut member = Recording::new();
    member.repeat(9 * MINUTE, round);
    member.group = r#"with\"quote"#;
    let failure = member.capture(|member| member.fail("no database"));
    member.group = "main";
    member.repeat(9 * MINUTE, round);

    let text = thinned(&member);

    assert!(text.contains(&failure) && markers(&text).len() == 3, "{text}");
}

#[test]
fn orders_and_rare_losses_stay_within_a_loop_of_losses() {
    let overrun: Round = |member| member.lose("sync");
    let mut member = Recording::new();
    for id in 0..14 {
        member.repeat(6 * MINUTE, overrun);
        member.report(&format!(r#""job_order":{{"id":"{id}","job":"a","action":"run","by":"b"}}"#));
        member.repeat(6 * MINUTE, overrun);
        member.lose(&format!("nightly{id}"));
    }

    let text = thinned(&member);

    assert_eq!(["job_order", "nightly"].map(|word| text.matches(word).count()), [14, 14]);
    assert!(text.len() < member.text.len() / 4);
}

#[test]
fn markers_count_the_attempts_of_each_job() {
    for outcome in ["succeeded", "failed"] {
        let mut member = Recording::new();
        for _ in 0..200 {
            member.repeat(5, |_| {});
            member.attempt(outcome);
        }

        let text = thinned(&member);

        let kept = text.matches("outcome").count();
        assert_eq!(markers(&text)[0]["attempts"][0][outcome], 200 - kept, "{text}");
    }
}
