//! Passwords in error texts and addresses are masked.

use hustings::internal::logging::{address_without_password, without_passwords};

#[derive(serde::Deserialize)]
struct Cases {
    masked: Vec<(String, String)>,
    kept: Vec<String>,
    repeated: Vec<String>,
}

fn cases() -> Cases {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/passwords.json");
    serde_json::from_slice(&std::fs::read(path).expect("the cases")).expect("JSON")
}

#[test]
fn passwords_are_masked_and_similar_text_is_kept() {
    let Cases { masked, kept, .. } = cases();
    for (text, expected) in masked {
        assert_eq!(without_passwords(&text), expected);
        assert_eq!(without_passwords(&expected), expected);
    }
    for text in kept {
        assert_eq!(without_passwords(&text), text);
    }
}

/// The inputs are so long that a quadratic algorithm would make the test hang.
#[test]
fn long_words_take_linear_time() {
    for piece in cases().repeated {
        let text = format!("{}\na://b:secret@c", piece.repeat(50_000));
        assert!(without_passwords(&text).ends_with("\na://b:***@c"), "{piece}");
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
