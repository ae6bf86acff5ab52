//! Settings that come from a TOML file, or that name certificates.

use std::time::Duration;

use hustings::Settings;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::support::authority::Authority;
use crate::support::{ports, virtual_time};

const GUIDE: &str = include_str!("../../../../docs/configuration.md");

#[test]
fn the_example_file_parses_as_a_nested_table_for_every_replica() {
    #[derive(Deserialize)]
    struct Config {
        election: Settings,
    }
    let file = GUIDE.split("```toml").nth(1).and_then(|rest| rest.split("```").next());
    let config: Config = toml::from_str(file.expect("an example")).expect("valid");
    assert_eq!(config.election.drain_limit, Some(Duration::from_secs(90)));
    let directory = tempfile::tempdir().expect("a directory");
    let of = |id: &str| {
        let given =
            [("HUSTINGS_ID", id), ("HUSTINGS_DATA", directory.path().to_str().expect("text"))];
        config.election.clone().with_variables(given).expect("valid").check()
    };
    assert_eq!((of("planner-0"), of("planner-2")), (Ok(()), Ok(())));
    assert_eq!(of("planer-2").expect_err("a fourth member").key(), "expect_members");
}

#[tokio::test]
async fn certificates_are_checked_before_the_directory_is_created() {
    let directory = tempfile::tempdir().expect("a directory");
    let (authority, data) = (Authority::new(), directory.path().join("d"));
    authority.write(directory.path(), &authority.pem(), "b");
    let of = |id| {
        parsed(
            json!({"single": true, "id": id, "listen": ports::free(), "data": data, "tls": directory.path()}),
        )
    };
    let error = of("a").builder().expect_err("the certificate of b");
    assert!(error.key() == "tls" && !data.exists(), "{error}");
    let builder = virtual_time::apply(of("b").builder().expect("valid settings"));
    builder.start().await.expect("it starts").shutdown().await;
}

fn parsed(document: Value) -> Settings {
    serde_json::from_value(document).expect("valid settings")
}
