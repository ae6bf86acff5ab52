//! Each async method of the API says whether it is cancel safe.

use super::{Source, none, only, sources};

/// The functions that check a transport, and the scheduler that only the command calls.
const NOT_METHODS_OF_THE_API: [&str; 3] = [
    "src/net/transport/contract.rs",
    "src/net/transport/contract/heartbeat.rs",
    "src/app/jobs/scheduler.rs",
];

#[test]
fn async_methods_say_whether_they_are_cancel_safe() {
    let api = sources("src").into_iter().filter(|source| !source.is_in(&NOT_METHODS_OF_THE_API));
    none(api.flat_map(undocumented));
}

fn undocumented(source: &Source) -> Vec<String> {
    let mut found = Vec::new();
    for (line, code) in source.production() {
        if !code.trim_start().starts_with("pub async fn") {
            continue;
        }

        let above = source.raw[..line - 1].iter().rev().map(|text| text.trim());
        let mut docs = above.take_while(|text| text.starts_with("///") || text.starts_with("#["));
        if !docs.any(|text| text == "/// # Cancel safety") {
            found.push(source.at(line, "add a section `# Cancel safety`"));
        }
    }
    found
}

#[test]
fn a_method_without_the_section_is_found() {
    let text = "/// # Cancel safety\npub async fn a() {}\n\n/// Waits.\npub async fn b() {}";
    assert!(only(undocumented(&Source::new("src/a.rs", text))).starts_with("src/a.rs:5"));
}
