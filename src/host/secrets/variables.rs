//! Decides which parts of an environment variable are secrets.

use crate::raft::types::passwords::find_passwords;

/// A name is a secret's if one of its words ends in one of these, or in its plural.
const SECRET_WORDS: [&str; 13] = [
    "KEY",
    "TOKEN",
    "SECRET",
    "PASSWORD",
    "PASSWD",
    "PASSPHRASE",
    "PASS",
    "PWD",
    "CREDENTIAL",
    "WEBHOOK",
    "AUTHORIZATION",
    "SIGNATURE",
    "SIG",
];
/// A name with one of these endings only describes a secret, or is no secret's at all.
const ORDINARY_ENDINGS: [&str; 20] = [
    "PATH",
    "FILE",
    "DIR",
    "NAME",
    "USER",
    "USERNAME",
    "HOST",
    "ADDR",
    "PORT",
    "REGION",
    "TYPE",
    "MODEL",
    "ALGORITHM",
    "PREFIX",
    "BYPASS",
    "OLDPWD",
    "PUBLIC_KEY",
    "PARTITION_KEY",
    "SORT_KEY",
    "CACHE_KEY",
];
const PASSWORD_ENDINGS: [&str; 4] = ["password", "passwd", "_pass", "secret"];
const FILE_ENDINGS: [&str; 5] = [".key", ".pem", ".crt", ".p12", ".json"];
/// A shorter value is a switch, such as `False`.
const SECRET_LEN_MIN: usize = 6;
/// The white space of all three languages.
const SPACES: [char; 4] = [' ', '\t', '\r', '\n'];

/// Returns the secrets in a variable: its value, the passwords of its URLs, and its secret parameters.
pub(super) fn secrets<'a>(name: &str, value: &'a str) -> Vec<&'a str> {
    let value = value.trim_matches(SPACES);
    let mut secrets = Vec::from_iter(strings(value).into_iter().filter_map(|it| named(name, it)));

    let parameters = value.split(|c| "?&;,".contains(c) || SPACES.contains(&c));
    let parameters = parameters.filter_map(|parameter| parameter.split_once('='));
    secrets.extend(parameters.filter_map(|(name, value)| named(name, value)));

    // The fields of JSON, as in `{"password": "SECRET"}`.
    let parts = Vec::from_iter(value.split('"'));
    let fields =
        parts.array_windows().filter(|[_, between, _]| between.trim_matches(SPACES) == ":");
    secrets.extend(fields.filter_map(|[name, _, value]| named(name, value)));

    // A parser that stops at an unencoded character quotes only a piece of the password.
    for password in passwords(value).into_iter().filter(|it| it.len() >= SECRET_LEN_MIN) {
        let pieces = password.split(['/', '?', '#', '@', ':', '%', '[', ']']);
        secrets.extend(pieces.filter(|piece| !is_number(piece)).chain([password]));
    }
    secrets
}

/// Returns the passwords that are plain words, in lower case, unless the environment shows them
/// openly too. So `swordfish` is a secret, but not the `postgres` of `POSTGRES_PASSWORD=postgres`.
pub(super) fn secret_words(variables: &[(String, String)]) -> Vec<String> {
    let mut words = Vec::new();
    let mut everything = String::new();
    for (name, value) in variables {
        let (name, value) = (name.to_ascii_lowercase(), value.to_ascii_lowercase());
        let value = value.trim_matches(SPACES);
        everything += &format!("{name}={value}\n");

        let is_password = PASSWORD_ENDINGS.iter().any(|ending| name.ends_with(ending));
        let own = if is_password { vec![value] } else { passwords(value) };
        words.extend(own.into_iter().filter(|it| is_long_word(it)).map(str::to_owned));
    }

    let is_secret = |word: &&String| {
        everything.matches(word.as_str()).count() == words.iter().filter(|it| it == word).count()
    };
    words.iter().filter(is_secret).cloned().collect()
}

/// A shorter word, such as `secret`, is too common in errors.
fn is_long_word(text: &str) -> bool {
    text.len() >= 8 && text.bytes().all(|byte| byte.is_ascii_lowercase())
}

/// Returns the strings of JSON without its keys, or else the value itself.
fn strings(value: &str) -> Vec<&str> {
    let is_json =
        value.starts_with(['{', '[']) && value.ends_with(['}', ']']) && value.contains('"');
    if !is_json || value.contains("\\\"") {
        return vec![value];
    }

    let parts = Vec::from_iter(value.split('"').skip(1));
    let (pairs, _) = parts.as_chunks::<2>();
    let values =
        pairs.iter().filter(|[_, after]| !after.trim_start_matches(SPACES).starts_with(':'));
    values.map(|[string, _]| *string).collect()
}

/// Returns the secret part of `value`, if `name` is a secret's.
fn named<'a>(name: &str, value: &'a str) -> Option<&'a str> {
    let name = name.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    if !is_secret_name(&name) {
        return None;
    }

    // `MAX_TOKENS` and `KEY_COUNT` are numbers, but a password may be one too.
    let value = value.trim_matches(|c| c == '"' || c == '\'' || SPACES.contains(&c));
    let is_count = is_number(value) && !SECRET_WORDS.iter().any(|word| name.ends_with(word));
    let secret = match split_url(value) {
        Some((_, rest)) => after_host(rest),
        None if is_count || is_path(value) => return None,
        None if name.contains("WEBHOOK") && starts_with_host(value) => after_host(value),
        None => value,
    };
    (secret.len() >= SECRET_LEN_MIN).then_some(secret)
}

fn is_secret_name(name: &str) -> bool {
    let is_ending = |ending: &&str| {
        name.strip_suffix(ending).is_some_and(|rest| rest.is_empty() || rest.ends_with('_'))
    };
    if name == "PWD" || ORDINARY_ENDINGS.iter().any(is_ending) {
        return false;
    }
    name.ends_with("AUTH") || name.split('_').any(is_secret_word)
}

fn is_secret_word(word: &str) -> bool {
    let word = word.trim_end_matches(|c: char| c.is_ascii_digit());
    let singular = word.strip_suffix('S').unwrap_or(word);
    SECRET_WORDS.iter().any(|secret| word.ends_with(secret) || singular.ends_with(secret))
}

/// Returns the passwords of the URLs in a value, and a token that stands for an HTTP URL's user.
fn passwords(value: &str) -> Vec<&str> {
    let url = split_url(value);
    let words = if url.is_some() { vec![value] } else { value.split(SPACES).collect() };

    let mut passwords = Vec::new();
    for word in words.into_iter().filter(|word| word.contains('@')) {
        passwords.extend(find_passwords(word, None).into_iter().map(|range| &word[range]));
    }

    if let Some((scheme, rest)) = url
        && (scheme.ends_with("http") || scheme.ends_with("https"))
        && let Some((user, _)) = rest.split_once('@')
        && !user.contains([':', '/', '?', '#'])
    {
        passwords.push(user);
    }
    passwords
}

/// Splits a URL at `://`.
fn split_url(value: &str) -> Option<(&str, &str)> {
    let (scheme, rest) = value.split_once("://")?;
    let is_scheme = scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+.:-".contains(c));
    is_scheme.then_some((scheme, rest))
}

fn after_host(address: &str) -> &str {
    address.split_once(['/', '?', '#']).map_or("", |(_, rest)| rest)
}

fn starts_with_host(value: &str) -> bool {
    value.split_once('/').is_some_and(|(host, _)| host.contains(['.', ':']))
}

/// A key in base64 may start with `/` too, but hardly with a word such as `/etc/`.
fn is_path(value: &str) -> bool {
    let is_absolute = match value.strip_prefix('/').and_then(|rest| rest.split_once('/')) {
        Some((top, _)) => top.len() >= 3 && top.bytes().skip(1).all(|it| it.is_ascii_lowercase()),
        None => value.get(1..3) == Some(":\\"),
    };
    is_absolute
        || ["./", "../", "~/"].iter().any(|start| value.starts_with(start))
        || FILE_ENDINGS.iter().any(|ending| value.ends_with(ending))
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}
