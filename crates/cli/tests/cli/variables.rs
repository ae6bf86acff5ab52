//! `HUSTINGS_*` variables that are not settings: a near miss is refused, and any other is warned of.

use hustings::Settings;
use hustings::internal::Key;
use hustings::settings::SettingsError;

use crate::support::{log, process};

const WARNING: &str = "HUSTINGS_VERSION is not a setting";

fn single_with(name: &str) -> Result<Settings, SettingsError> {
    let variable = format!("HUSTINGS_{name}");
    let single = [("HUSTINGS_SINGLE", "1"), ("HUSTINGS_VOLATILE", "1")];
    Settings::default().with_variables(single)?.with_variables([(variable, "secret")])
}

#[test]
fn variables_of_images_and_tools_are_accepted() {
    let names = "VERSION NODE_VERSION REVISION COMMIT SHA256 IMAGE TAG REPO URL BUILD_DATE FEATURES \
        HOME ROOT BIN INSTALL_DIR USER UID GID PID MODE ENV DEBUG LOG LOG_LEVEL TOKEN SERVICE_ACCOUNT \
        POSTGRES_BIN PYTHON PROGRAM EMBEDDED RELEASED REWRITE SEED STAGE STORY SURVEY SHRINK BIAS \
        FAULTS FUZZ JSON MUTANT ZIPKIN_JAR TEST_CHILD TEST_REPLICA";

    let refused: Vec<_> = names.split(' ').filter_map(|name| single_with(name).err()).collect();
    assert!(refused.is_empty(), "{refused:#?}");
}

#[test]
fn near_misses_are_refused() {
    let names = "PEER TSL TLS_CERT IDD _ID NODE_ID DATADIR LISTEN_ADDRESS DRAIN DRAIN_LIMIT_MS PROMISE \
        ELECTION_TIMEOUT TOLERANCE CRON MEMBERS PORT SEEDS CONFIG COMMAND";
    let doubled_letters = Key::all().iter().map(|key| format!("{}{}", &key.name[..1], key.name));

    for name in names.split(' ').map(str::to_owned).chain(doubled_letters) {
        let said = single_with(&name).expect_err(&name).to_string();
        assert!(said.contains("did you mean") || said.contains("--config FILE"), "{said}");
    }
}

#[test]
fn the_warning_reaches_a_log_that_starts_after_the_variables_were_read() {
    if process::passed_in_child() {
        return;
    }
    let settings = single_with("VERSION").expect("accepted");
    let expected = [("HUSTINGS_TERM", "3"), ("HUSTINGS_SERVICE_HOST", "10.0.0.1")];
    let settings = settings.with_variables(expected).expect("accepted");

    log::start();
    drop(settings.builder().expect("valid"));
    assert_warns_once(&log::all());
}

#[test]
fn without_a_subscriber_the_warning_goes_to_stderr() {
    if process::is_child() {
        return drop(single_with("VERSION").expect("accepted").builder().expect("valid"));
    }
    let output = process::child().output().expect("it runs");
    assert_warns_once(&String::from_utf8_lossy(&output.stderr));
}

/// Python and Node applications are commands of `--standby`.
#[test]
#[cfg(unix)]
fn run_warns_and_passes_the_variable_to_its_command() {
    for mode in ["--standby=false", "--standby"] {
        // The command ends the member, whose process id is that of the outer shell.
        let script = r#"exec "$0" run --single --volatile $1 -- sh -c "printenv HUSTINGS_VERSION; kill $$; exec sleep 60""#;
        let mut member = std::process::Command::new("sh");
        member.args(["-c", script, env!("CARGO_BIN_EXE_hustings"), mode]);
        member.env_clear().env("PATH", "/usr/bin:/bin").env("HUSTINGS_VERSION", "secret");
        let output = member.output().expect("it runs");

        assert!(output.status.success() && output.stdout == b"secret\n", "{output:?}");
        assert_warns_once(&String::from_utf8_lossy(&output.stderr));
    }
}

fn assert_warns_once(log: &str) {
    assert!(log.contains(WARNING) && !log.contains("secret"), "{log}");
    assert_eq!(log.matches("is not a setting").count(), 1, "{log}");
}
