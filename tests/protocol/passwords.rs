//! Passwords in error texts and addresses are masked.

use std::collections::BTreeMap;

use hustings::internal::logging::{address_without_password, without_passwords};

use crate::support::process;

/// Tells a child which of the environments it has.
const ENVIRONMENT: &str = "HUSTINGS_TEST_ENVIRONMENT";

#[derive(serde::Deserialize)]
struct Cases {
    masked: Vec<(String, String)>,
    kept: Vec<String>,
    repeated: Vec<String>,
    cut: Cut,
    environments: BTreeMap<String, Environment>,
}

#[derive(serde::Deserialize)]
struct Environment {
    variables: BTreeMap<String, String>,
    masked: Vec<(String, String)>,
    kept: Vec<String>,
    #[serde(default)]
    repeated: Vec<String>,
}

/// Each text is a label, a piece of `Q` and `7` that the secret repeats, its count, and the rest.
#[derive(serde::Deserialize)]
struct Cut {
    variable: String,
    texts: Vec<(String, String, usize, String)>,
}

fn cases() -> Cases {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/passwords.json");
    serde_json::from_slice(&std::fs::read(path).expect("the cases")).expect("JSON")
}

fn check(masked: &[(String, String)], kept: &[String]) {
    for (text, expected) in masked {
        assert_eq!(without_passwords(text), *expected);
        assert_eq!(without_passwords(expected), *expected);
    }
    for text in kept {
        assert_eq!(without_passwords(text), *text);
    }
}

/// The text just fits, or loses its middle. Both ends stay readable.
fn check_long(repeated: &[String]) {
    for (piece, len) in repeated.iter().flat_map(|piece| [(piece, 65_000), (piece, 20_000_000)]) {
        let text = format!("failed: {}.\na://b:secret@c", piece.repeat(len / piece.len()));
        let masked = without_passwords(&text);
        assert!(masked.starts_with("failed: ") && masked.ends_with("\na://b:***@c"), "{piece}");
        assert!(len == 65_000 || masked.len() < 65_000, "{piece}");
    }
}

fn assert_passes(child: &mut std::process::Command) {
    let output = child.output().expect("the test binary starts");
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success() && out.contains("ok. 1 passed"), "{out}{err}");
}

#[test]
fn passwords_are_masked_and_similar_text_is_kept() {
    let Cases { masked, kept, .. } = cases();
    check(&masked, &kept);
}

#[test]
fn only_the_ends_of_a_long_text_are_masked_and_kept() {
    check_long(&cases().repeated);

    let fitting = "ä ".repeat(64 * 1024 / 3);
    assert_eq!(without_passwords(&fitting), fitting);
}

#[test]
fn no_part_of_a_secret_is_left_at_a_cut() {
    let Cut { variable, texts } = cases().cut;
    if !process::is_child() {
        return assert_passes(process::child().env("API_KEY", variable));
    }

    let filler = "ä, ".repeat(20_000);
    for (label, piece, count, after) in texts {
        let secret = format!("{label}{}{after}", piece.repeat(count));
        for kept in [label.len() + 3, secret.len() / 2, secret.len() - after.len() - 3] {
            let [before, behind] = [kept, secret.len() - kept].map(|len| padding(8192, len));
            for text in [format!("{before}{secret} {filler}"), format!("{filler}{secret}{behind}")]
            {
                let masked = without_passwords(&text);
                assert!(!masked.contains(['Q', '7']), "{label}{piece}, cut at {kept}");
            }
        }
    }
}

fn padding(total: usize, used: usize) -> String {
    " ".repeat(total.saturating_sub(used))
}

#[test]
fn the_secrets_of_the_environment_are_masked_and_its_other_values_are_kept() {
    let environments = cases().environments;
    if let Ok(name) = std::env::var(ENVIRONMENT) {
        let Environment { masked, kept, repeated, .. } = &environments[&name];
        check(masked, kept);
        check_long(repeated);
        return;
    }

    // Only a new process can be given variables.
    for (name, environment) in &environments {
        assert_passes(process::child().env(ENVIRONMENT, name).envs(&environment.variables));
    }
}

#[cfg(unix)]
#[test]
fn a_variable_need_not_be_utf_8() {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    let [name, value] = [&b"\xff_KEY"[..], b"Zq7Xw2Lp\xff9Rt4Vb6N"].map(OsStr::from_bytes);
    if !process::is_child() {
        return assert_passes(process::child().env(name, value));
    }

    assert_eq!(without_passwords(&format!("bad {}", value.display())), "bad ***");
    assert_eq!(without_passwords(&format!("bad {value:?}")), r#"bad "***\xFF***""#);
}

#[cfg(feature = "otlp")]
#[test]
fn a_credential_is_masked_in_each_form_that_a_server_repeats() {
    // `alice:pass word/1`, and `alice:p"s&äword`
    let [basic, odd] = ["Basic YWxpY2U6cGFzcyB3b3JkLzE=", "Basic YWxpY2U6cCJzJsOkd29yZA=="];
    for (sent, repeated, expected) in [
        (odd, r#"["p\"s&äword", "p\"s&\u00e4word"]"#, r#"["***", "***"]"#),
        (odd, r#""p\"s\u0026äword""#, r#""***""#),
        (basic, "no user alice:pass word/1", "no user ***:***"),
        (basic, "login?p=pass%20word%2F1", "login?p=***"),
        ("Bearer TOKEN/a+1==", "login?x=Bearer%20TOKEN%2Fa%2B1", "login?x=Bearer%20***"),
        ("a=first; b=firstborn", "firstborn first", "*** ***"),
        ("1", "tenant 1 has 100 traces", "tenant 1 has 100 traces"),
    ] {
        let mut secrets = hustings::internal::logging::Secrets::default();
        secrets.add_credential(sent);
        assert_eq!(secrets.mask(repeated), expected);
    }
}

#[test]
fn an_address_needs_no_scheme_and_no_port() {
    for (address, expected) in [
        ("ann:pw@jaeger", "ann:***@jaeger"),
        ("--jaeger=ann:p w@jaeger/x", "--jaeger=ann:***@jaeger/x"),
        ("http://ann:p w@[::1]:1", "http://ann:***@[::1]:1"),
        ("http://jaeger/api?key=k&limit=1", "http://jaeger/api?key=***&limit=1"),
    ] {
        assert_eq!(address_without_password(address), expected);
    }
    for kept in ["git@host:repo", "host:80/a@b", "12:30@a.journal", "[::1]:7300", "a/b:c@d"] {
        assert_eq!(address_without_password(kept), kept);
    }
}
