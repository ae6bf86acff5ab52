//! A `Service` that runs out of files says so, whichever step of its start needs the next one.

use hustings::{Service, Settings};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::support::ports;
use crate::support::process::passed_in_child;

#[tokio::test]
async fn each_start_that_lacks_a_file_says_so() {
    if passed_in_child() {
        return;
    }
    let (data, listen) = (tempfile::tempdir().unwrap(), ports::free());
    let usual = getrlimit(Resource::Nofile);

    let mut errors = Vec::new();
    for limit in 0..64 {
        let data = data.path().join(limit.to_string());
        let settings = serde_json::json!({ "single": true, "data": data, "listen": listen });
        let settings = serde_json::from_value::<Settings>(settings).unwrap();

        setrlimit(Resource::Nofile, Rlimit { current: Some(limit), ..usual }).unwrap();
        let started = Service::start(settings).await;
        setrlimit(Resource::Nofile, usual).unwrap();

        let Err(error) = started else { break };
        errors.push(error.to_string());
    }

    assert!((1..64).contains(&errors.len()), "it starts with enough files: {errors:#?}");
    assert!(errors.iter().all(|error| error.contains("(os error 24)")), "{errors:#?}");
    assert!(errors.iter().any(|error| error.starts_with("the driver")), "{errors:#?}");
}
