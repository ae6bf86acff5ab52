//! Serves the metrics of this process with the code of the example `scrape`.

use crate::support::backends::prometheus::TARGETS;

#[path = "../../../../examples/scrape.rs"]
#[expect(dead_code, reason = "its `main` has fixed ports")]
mod example;

/// Installs the global meter provider, and serves its metrics at `address` until the process ends.
pub(super) fn serve(address: &str) {
    let metrics = example::metrics().expect("an exporter");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime");
    let http = runtime.block_on(tokio::net::TcpListener::bind(address)).expect("a free address");
    std::thread::spawn(move || runtime.block_on(async { axum::serve(http, metrics).await }));
}

/// Calls [`serve`] for the example `node` with these arguments, if its test scrapes it.
pub(super) fn serve_as_member(arguments: &str) {
    let Ok(targets) = std::env::var(TARGETS) else { return };
    let id = arguments.lines().skip_while(|word| *word != "--id").nth(1).expect("an id");
    let address = targets.split(',').find_map(|target| target.strip_prefix(&format!("{id}=")));
    serve(address.expect("a target for each member"));
}
