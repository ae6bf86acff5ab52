//! Settings from documents and variables, and the builder's checks of the member list.
#![cfg(feature = "grpc")]

use std::path::Path;
use std::time::Duration;

use hustings::config::Timing;
use hustings::internal::Key;
use hustings::message::{CallError, Reply, Request};
use hustings::settings::Source;
use hustings::transport::memory::{MemoryNetwork, MemoryTransport};
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::TraceContext;
use hustings::{Elector, ElectorBuilder, LeadError, NodeId, Settings, StartError};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::support::waiting::patiently;
use crate::support::{log, ports, process, virtual_time};

const GUIDE: &str = include_str!("../../docs/configuration.md");
const PEERS: &str = "a=127.0.0.1:7301,b=127.0.0.1:7302,c=127.0.0.1:7303";

fn parsed(document: Value) -> Settings {
    serde_json::from_value(document).expect("valid settings")
}

/// Variables from `NAME=value` pairs without the prefix, separated by `;`.
fn variables(text: &str) -> Vec<(String, String)> {
    let pairs = text.split(';').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (format!("HUSTINGS_{name}"), value.to_owned())).collect()
}

fn from_variables(text: &str) -> Settings {
    Settings::default().with_variables(variables(text)).expect(text)
}

/// The settings of a valid member, changed by these variables.
fn checked(data: &Path, changes: &str) -> Result<(), String> {
    let all = format!("CLUSTER=test;ID=a;PEERS={PEERS};DATA={};{changes}", data.display());
    let settings = Settings::default().with_variables(variables(&all));
    settings.and_then(|settings| settings.check()).map_err(|error| error.to_string())
}

async fn started(settings: &Settings) -> Elector {
    let builder = settings.builder().expect("valid settings");
    virtual_time::apply(builder).start().await.expect("it starts")
}

async fn fence(elector: &Elector) -> u64 {
    patiently(elector.campaign()).await.expect("it leads").fence().get()
}

#[test]
fn the_guide_lists_every_key() {
    let row = |key: &Key| format!("| `{}` | {} | {} |", key.name, key.default, key.meaning);
    let rows: Vec<String> = Key::all().iter().map(row).collect();
    let listed: Vec<&str> = GUIDE.lines().filter(|line| line.starts_with("| `")).collect();
    assert_eq!(listed, rows);
    let error =
        Settings::default().with_variables(variables("DRAIN_LIMIT=30")).expect_err("no unit");
    assert!(GUIDE.contains(&error.to_string()), "{error}");

    let defaults =
        from_variables("DRAIN_LIMIT=10s;STATEFULSET_REMOVE_AFTER=10m;TOLERATE_PAUSES=2s");
    let mut documented = Settings::default();
    for name in ["drain_limit", "statefulset.remove_after", "tolerate_pauses"] {
        let key = Key::all().iter().find(|key| key.name == name).expect("a key");
        documented.set(name, key.default, Source::Code).expect("a duration");
    }
    assert_eq!(documented, defaults);
    assert_eq!(defaults.drain_limit, Some(hustings::elector::DRAIN_LIMIT));
    assert_eq!(defaults.statefulset.remove_after, Some(hustings::elector::REMOVE_AFTER));
    assert_eq!(defaults.tolerate_pauses, Some(hustings::settings::TOLERATE_PAUSES));
}

#[test]
fn every_key_has_a_variable_and_survives_a_round_trip() {
    let all = Key::all().iter().map(|key| (key.variable(), key.example));
    let mut settings = Settings::default().with_variables(all).expect("the examples");
    // HUSTINGS_SOCKET is the client's variable.
    assert_eq!(from_variables("SOCKET=s"), Settings::default());
    settings.set("socket", "s", Source::Code).expect("a path");
    let document = serde_json::to_value(&settings).expect("serializable");
    for key in Key::all() {
        assert!(document.pointer(&format!("/{}", key.name.replace('.', "/"))).is_some(), "{key:?}");
    }
    assert_eq!(parsed(document), settings);
    assert_eq!(serde_json::to_value(Settings::default()).expect("serializable"), json!({}));
    let odd = from_variables("TOLERATE_PAUSES=off;HEARTBEAT=1.5ms;DRAIN_LIMIT=1m30s");
    assert_eq!(odd.heartbeat, Some(Duration::from_micros(1500)));
    assert_eq!(parsed(serde_json::to_value(&odd).expect("serializable")), odd);
}

#[test]
fn flattened_settings_take_strings_and_aliases_and_refuse_unknown_keys() {
    #[derive(Debug, Deserialize)]
    struct Config {
        model: String,
        #[serde(flatten)]
        election: Settings,
    }
    let typed = parsed(json!({"id": 1, "join": true, "priority": 7, "data": "d", "group": null,
        "peers": {"2": "b:1", "3": "c:1"}, "heartbeat": "1.5s"}));
    let strings = json!({"model": "m", "node": "1", "join": "true", "priority": "7",
        "data": "d", "peers": "2=b:1, 3=c:1", "heartbeat": "1500ms"});
    let config: Config = serde_json::from_value(strings).expect("valid");
    assert_eq!((&*config.model, &config.election), ("m", &typed));
    assert_eq!(typed.peers, parsed(json!({"peers": ["2=b:1", "3=c:1"]})).peers);
    let error = serde_json::from_value::<Config>(json!({"model": "m", "lisen": "a:1"}));
    assert!(error.expect_err("a typo").to_string().contains("did you mean listen?"));
}

#[test]
fn a_wrong_document_names_the_key_and_a_remedy() {
    for (document, words) in [
        (r#"{"peer": []}"#, "peer: unknown setting; did you mean peers?"),
        (r#"{"members": []}"#, "did you mean peers?"),
        (r#"{"join_existing": true}"#, "did you mean join?"),
        (r#"{"secure": true}"#, "did you mean tls?"),
        (r#"{"hartbeat": "1s"}"#, "did you mean heartbeat?"),
        (r#"{"listen_address": ""}"#, "did you mean listen?"),
        (r#"{"promise": "1s"}"#, "did you mean timing.promise?"),
        (
            r#"{"timing": {"promis": 1}}"#,
            "timing.promis: unknown setting; did you mean timing.promise?",
        ),
        (r#"{"timing": {"data": "d"}}"#, "did you mean data?"),
        (
            r#"{"zzz\u001b": 1}"#,
            "zzz\\u{1b}: unknown setting; remove it, or use one of cluster, id",
        ),
        (r#"{"timing": "1s"}"#, "a table for timing"),
        (r#"{"id": "a", "node": "b"}"#, "set twice, as id and as node"),
        (
            r#"{"heartbeat": 500}"#,
            r#"heartbeat: "500" has no unit such as ms, s or m. Try heartbeat = "50ms""#,
        ),
        (r#"{"drain_limit": "5M"}"#, "longer than 7 days"),
        (r#"{"priority": 256}"#, "from 0 to 255. Try priority = 200"),
        (r#"{"data": ""}"#, "data: the value is empty. Try data = "),
        (r#"{"peers": ["a:1"]}"#, r#"ID=HOST:PORT. Try peers = ["b="#),
    ] {
        let said = serde_json::from_str::<Settings>(document).expect_err(document).to_string();
        assert!(said.contains(words) && said.contains("line 1"), "{document}: {said}");
    }
}

#[test]
fn the_error_for_a_mistyped_boolean_does_not_suggest_turning_it_on() {
    for (name, value, ending) in [
        ("insecure", "flase", "Set it to true or false"),
        ("volatile", "n", "Set it to true or false"),
        ("trust_connection_refused", "never", "Set it to true or false"),
        ("insecur", "false", "anyone who reaches the port can vote"),
        ("nonvolatile", "true", "a restart forgets them"),
    ] {
        let variable = [(format!("HUSTINGS_{}", name.to_uppercase()), value)];
        let said = Settings::default().with_variables(variable).expect_err(name).to_string();
        assert!(said.ends_with(ending), "{said}");
        let document = serde_json::from_value::<Settings>(json!({name: value}));
        let said = document.expect_err(name).to_string();
        assert!(said.ends_with(ending), "{said}");
    }
}

#[test]
fn a_member_refuses_the_variable_that_lets_clients_lead_without_it() {
    let error = Settings::default().with_variables(variables("LEAD=always")).expect_err("refused");
    assert!(error.to_string().contains("without a member; unset it"), "{error}");
}

#[test]
fn variables_tolerate_quotes_whitespace_and_unrelated_names() {
    let clean = from_variables("ID=a;HEARTBEAT=1s;JOIN=true;PEERS=b=b:1,c=c:1");
    let untidy = "ID=\"a\"\r;HEARTBEAT= '1s' ;JOIN=TRUE\r;PEERS=b=b:1, c=c:1,;TLS=;DATA=\"\"";
    assert_eq!(from_variables(untidy), clean);
    let foreign = "FENCE=3;TERM=3;NODE=n;CLUSTER=other;PORT=tcp://10.0.0.1:7300;SERVICE_HOST=10.0.0.1;\
        SERVICE_PORT_GRPC=7300;PORT_7300_TCP_ADDR=10.0.0.1;HEADLESS_PORT=tcp://10.0.0.2:1;SEED=7;\
        TEST_CHILD=x";
    let own = parsed(json!({"cluster": "mine", "id": "a"}));
    assert_eq!(own.clone().with_variables(variables(foreign)), Ok(own.clone()));
    let overridden = own.with_variables(variables("NODE=n;CLUSTER=other"));
    assert_eq!(overridden, Ok(parsed(json!({"cluster": "other", "id": "n"}))));
    #[cfg(unix)]
    {
        use std::os::unix::ffi::OsStrExt;
        let bytes = std::ffi::OsStr::from_bytes(b"\xff");
        assert_eq!(Settings::default().with_variables([(bytes, bytes)]), Ok(Settings::default()));
        let error = Settings::default().with_variables([("HUSTINGS_ID", bytes)]);
        assert!(error.expect_err("not text").to_string().contains("not UTF-8"));
    }
}

/// The test also applies each error's `Try VARIABLE=value` suggestion, to check that it works.
#[test]
fn a_wrong_setting_names_its_key_its_source_and_a_value_that_works() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().join("data");
    let pod = "PEERS=;ID=app-1;STATEFULSET_SERVICE=app;STATEFULSET_BOOTSTRAP_REPLICAS=3";
    assert_eq!(checked(&data, ""), Ok(()));
    assert_eq!(checked(&data, &format!("{pod};INSECURE=1;EXPECT_MEMBERS=3")), Ok(()));
    assert_eq!(checked(&data, "EXPECT_MEMBERS=2;JOIN=1"), Ok(()));
    for (changes, variable, words) in [
        ("PEER=b=b:1", "PEER", "did you mean HUSTINGS_PEERS?"),
        ("OPERATOR=1", "OPERATOR", "did you mean HUSTINGS_OPERATORS?"),
        ("DRAIN_LIMIT=1s;DRAIN__LIMIT=2s", "DRAIN__LIMIT", "HUSTINGS_DRAIN_LIMIT sets it too"),
        ("CLUSTER=a b", "CLUSTER", "Try"),
        ("GROUP=a/b", "GROUP", "Try"),
        ("LISTEN=7300", "LISTEN", "Try"),
        ("LISTEN=0.0.0.0:7301", "LISTEN", "HUSTINGS_INSECURE=true"),
        ("LISTEN=localhost:7302", "LISTEN", "is the address of b"),
        ("PEERS=a=127.0.0.1:1,b=db:1", "PEERS", "db:1 is not a loopback address"),
        ("PEERS=a=127.0.0.1:1,b=127.0.0.1", "PEERS", "a port is missing"),
        ("PEERS=a=127.0.0.1:1,b=", "PEERS", "a port is missing"),
        (
            "PEERS=a=127.0.0.1:1,b=localhost:2,c=127.0.0.1:2",
            "PEERS",
            "b and c have the same address",
        ),
        ("PEERS=a=127.0.0.1:1,a=127.0.0.1:2", "PEERS", "a is listed twice"),
        ("PEERS=a=127.0.0.1:1;JOIN=1", "PEERS", "join (variable HUSTINGS_JOIN) needs others"),
        ("PEERS=a=127.0.0.1:1;EXPECT_MEMBERS=3", "EXPECT_MEMBERS", "gives 1"),
        ("EXPECT_MEMBERS=0", "EXPECT_MEMBERS", "Try"),
        ("SINGLE=true", "PEERS", "contradicts single (variable HUSTINGS_SINGLE)"),
        ("VOLATILE=true", "VOLATILE", "contradicts data"),
        ("OPERATORS=admin", "OPERATORS", "needs tls"),
        ("TLS=missing", "TLS", "HUSTINGS_"),
        ("WITNESS=maybe", "WITNESS", "Set it to true or false"),
        ("START_WHEN=now", "START_WHEN", "Try"),
        ("FENCE_FLOOR=9999999999", "FENCE_FLOOR", "Try"),
        ("JOURNAL=missing/journal", "JOURNAL", "cannot use the directory"),
        ("JOURNAL_BYTES_MAX=8192", "JOURNAL_BYTES_MAX", "it needs journal."),
        ("DATA=Cargo.toml/data", "DATA", "is not a directory"),
        ("HEARTBEAT=1ms", "HEARTBEAT", "Try"),
        ("HEARTBEAT=2h", "HEARTBEAT", "Try"),
        ("HEARTBEAT=50ms;TOLERATE_PAUSES=2s", "HEARTBEAT", "Try HUSTINGS_HEARTBEAT=2s"),
        ("TOLERATE_PAUSES=1ms", "TOLERATE_PAUSES", "Try"),
        ("FASTEST_HEARTBEAT=1s", "FASTEST_HEARTBEAT", "Try"),
        ("FASTEST_HEARTBEAT=10ms;TOLERATE_PAUSES=2s", "", "Try"),
        ("HEARTBEAT=1s;TIMING_PROMISE=1s", "TIMING_PROMISE", "Try"),
        ("TIMING_DRIFT_PPM=900000", "TIMING_DRIFT_PPM", "Try"),
        (pod, "STATEFULSET_SERVICE", "app-1.app:7300 is not a loopback address"),
        (&*format!("{pod};INSECURE=1;ID=laptop"), "ID", "Try"),
        (
            &*format!("{pod};INSECURE=1;STATEFULSET_FIRST_ORDINAL=2"),
            "STATEFULSET_FIRST_ORDINAL",
            "above the ordinal",
        ),
        (&*format!("{pod};INSECURE=1;EXPECT_MEMBERS=5"), "EXPECT_MEMBERS", "gives 3"),
    ] {
        let said = checked(&data, changes).expect_err(changes);
        let source = format!("(variable HUSTINGS_{variable}");
        assert!(said.contains(words) && said.contains(&source), "{changes}: {said}");
        if words.starts_with("Try") {
            let (_, remedy) = said.rsplit_once("Try HUSTINGS_").expect(&said);
            assert_eq!(checked(&data, &format!("{changes};{remedy}")), Ok(()), "{said}");
        }
    }
    for (unset, words) in [
        ("PEERS=", "set single = true (--single, HUSTINGS_SINGLE)"),
        ("DATA=", "data (not set)"),
        ("CLUSTER=", "cluster (not set)"),
        ("ID=d", "id d (variable HUSTINGS_ID) is not in peers"),
    ] {
        let said = checked(&data, unset).expect_err(unset);
        assert!(said.contains(words), "{said}");
    }
    assert!(!data.exists());

    let mut assigned = from_variables("SINGLE=1;ID=a");
    assigned.id = Some(String::new());
    assert_eq!(assigned.check().expect_err("an empty name").origin(), &Source::Code);
}

#[tokio::test]
async fn the_tolerance_is_two_seconds_unless_the_lease_is_chosen() {
    for (given, heartbeat_ms, promise_ms) in [
        ("", 250, 2635),
        ("TIMING_SUCCESSION_SLOT=30ms", 250, 2635),
        ("HEARTBEAT=200ms", 200, 600),
        ("HEARTBEAT=200ms;TIMING_ELECTION_TIMEOUT_MAX=2s", 200, 1000),
        ("TIMING_ELECTION_TIMEOUT_MIN=400ms", 50, 400),
        ("TOLERATE_PAUSES=off;FASTEST_HEARTBEAT=50ms", 50, 150),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let (address, data) = (ports::free(), directory.path().display());
        let all = format!("CLUSTER=t;ID=a;PEERS=a={address};EXPECT_MEMBERS=1;DATA={data};{given}");
        let elector = started(&from_variables(&all)).await;
        let _lead = patiently(elector.campaign()).await.expect("it leads");
        let status = elector.status().await;
        let times = (status.heartbeat_ms, status.promise_ms);
        assert_eq!(times, (Some(heartbeat_ms), Some(promise_ms)), "{given}");
    }
}

#[tokio::test]
async fn a_single_member_keeps_its_fences_with_a_directory_and_grows_to_three() {
    let directory = tempfile::tempdir().expect("a directory");
    let of = |id: &str, rest: &str| {
        from_variables(&format!(
            "CLUSTER=t;ID={id};DATA={};{rest}",
            directory.path().join(id).display()
        ))
    };
    let mut fences = Vec::new();
    for _ in 0..2 {
        let elector = started(&of("a", "SINGLE=1")).await;
        fences.push(fence(&elector).await);
        elector.shutdown().await;
    }
    let renamed = of("a", "SINGLE=1;CLUSTER=u").check().expect_err("another cluster").to_string();
    assert!(
        renamed.starts_with("cluster (") && renamed.ends_with("HUSTINGS_CLUSTER=t"),
        "{renamed}"
    );

    let [a, b, c] = [(); 3].map(|()| ports::free());
    let peers = format!("PEERS=a={a},b={b},c={c};EXPECT_MEMBERS=3");
    let first = started(&of("a", &peers)).await;
    let lead = patiently(first.campaign()).await.expect("it leads");
    fences.push(lead.fence().get());
    assert!(fences.is_sorted_by(|earlier, later| earlier < later), "{fences:?}");
    let mut joined = Vec::new();
    for (id, address) in [("b", b), ("c", c)] {
        joined.push(started(&of(id, &format!("{peers};JOIN=1"))).await);
        first.add_member(NodeId::new(id).expect("a name"), address).await.expect("it is added");
    }
    assert_eq!(first.members().iter().filter(|member| member.voter).count(), 3);
    drop(lead);
    first.shutdown().await;
    assert_eq!(of("a", "SINGLE=1").check().expect_err("it has grown").key(), "single");
}

fn listing(names: &[&str]) -> ElectorBuilder {
    let peers: Vec<_> = names.iter().map(|name| (*name, ports::free())).collect();
    Elector::builder().cluster("t").node("a").listen(&peers[0].1).peers(peers).volatile()
}

#[tokio::test]
async fn invalid_settings_are_refused_before_anything_is_written() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().join("data");
    let error = listing(&["a"]).data_dir(&data).expect_members(3).start().await.expect_err("alone");
    assert!(error.code() == "member_count" && !data.exists(), "{error}");
    let volatile = listing(&["a"]).join_existing().expect_members(3).start().await;
    assert_eq!(volatile.expect_err("it would bootstrap").code(), "member_count");
    let joining = listing(&["a", "b"]).data_dir(&data).join_existing().expect_members(3);
    joining.start().await.expect("it never bootstraps").shutdown().await;

    let said = listing(&["a"]).data_dir("").start().await.expect_err("no path").to_string();
    assert!(said.contains("the path is empty") && !Path::new("lock").exists(), "{said}");
    let mut timing = Timing::default();
    timing.heartbeat = Duration::from_millis(500);
    let said = listing(&["a"]).timing(timing).start().await.expect_err("no lease").to_string();
    assert!(said.contains("Timing::of(500ms)"), "{said}");
}

#[tokio::test]
async fn risky_member_lists_are_warned_of() {
    if process::passed_in_child() {
        return;
    }
    log::start();
    let warnings = ["two voters", "the same address"];
    let logged = || warnings.map(|words| log::all().matches(words).count());
    let single = |rest| from_variables(rest).builder().expect("valid");
    for quiet in [
        listing(&["a", "b", "c"]),
        listing(&["a"]).expect_members(1),
        single("SINGLE=1;VOLATILE=1"),
    ] {
        quiet.start().await.expect("it starts").shutdown().await;
    }
    assert_eq!(logged(), [0; 2], "{}", log::all());
    let (own, shared) = (ports::free(), ports::free());
    let twice = listing(&["a"]).listen(&own).peers([("a", &own), ("b", &shared), ("c", &shared)]);
    for risky in [listing(&["a", "b"]), twice] {
        risky.start().await.expect("it starts").shutdown().await;
    }
    assert_eq!(logged(), [1; 2], "{}", log::all());
}

#[tokio::test]
async fn a_list_of_one_bootstraps_only_if_that_size_is_stated() {
    let in_memory = || MemoryNetwork::new(1).transport(&NodeId::new("a").expect("a name"));
    for lone in [listing(&["a"]), listing(&["a"]).transport(Custom(in_memory()))] {
        assert_eq!(lone.start().await.expect_err("it may be one of many").code(), "only_member");
    }

    let directory = tempfile::tempdir().expect("a directory");
    let pod = Elector::builder().cluster("test").node("planner-0").transport(Custom(in_memory()));
    for stated in [
        listing(&["a"]).expect_members(1),
        listing(&["a"]).transport(in_memory()),
        pod.peers_of_statefulset("planner", 1, 7300).data_dir(directory.path()),
    ] {
        stated.start().await.expect("it starts").shutdown().await;
    }
}

/// An application's own transport.
struct Custom(MemoryTransport);

impl Transport for Custom {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        self.0.start(inbox).await
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        self.0.call(request, context, deadline).await
    }

    async fn stop(&self) {
        self.0.stop().await;
    }
}

#[test]
fn a_main_that_returns_an_error_prints_what_to_do() {
    let error = StartError::from(TransportError::Insecure { address: "0.0.0.0:7300".to_owned() });
    let printed = format!("{:?}", Box::<dyn std::error::Error>::from(error));
    assert!(printed.contains("set `insecure`"), "{printed}");
    assert_eq!(format!("{:?}", LeadError::Work("no disk".into())), "the work failed: no disk");
}
