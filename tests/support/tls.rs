//! A member that runs with TLS files.

use std::path::Path;

use hustings::Elector;
use hustings::observer::ConditionKind;
use hustings::transport::grpc::Tls;

use super::electors::shipped;
use super::ports;

/// Starts the sole member `a` with the TLS files in `directory`. Returns it and its address.
pub async fn alone(directory: &Path) -> Result<(Elector, String), String> {
    let tls = Tls::from_directory(directory).map_err(|error| error.to_string())?;
    let address = ports::free();
    let builder = Elector::builder().cluster("planner").node("a").listen(&address).volatile();
    let started =
        builder.peers([("a", &address)]).expect_members(1).timing(shipped()).tls(tls).start().await;
    Ok((started.map_err(|error| error.to_string())?, address))
}

/// Returns the detail text of the condition `kind`, if it is active.
pub fn detail(elector: &Elector, kind: ConditionKind) -> Option<String> {
    elector.conditions().into_iter().find(|found| found.kind == kind).map(|found| found.detail)
}
