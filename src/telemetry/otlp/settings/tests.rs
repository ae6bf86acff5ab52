//! Tests of how the `OTEL_*` variables become the exporter's settings, a `Resolved`.

use super::*;

fn try_resolve(variables: &[(&str, &str)]) -> Result<Resolved, InvalidSetting> {
    let variable = |name: &str| {
        variables.iter().find(|(n, _)| *n == name).map(|(_, value)| (*value).to_owned())
    };
    Resolved::from(Service::new("planner"), None, variable)
}

fn resolved(variables: &[(&str, &str)]) -> Resolved {
    try_resolve(variables).unwrap()
}

#[test]
fn the_default_is_a_local_collector() {
    let plain = resolved(&[]);
    assert_eq!(plain.endpoint(), Some("http://localhost:4317"));
    assert_eq!(
        plain.to_string(),
        "traces and metrics go to http://localhost:4317 (OTLP over gRPC), service planner"
    );
    assert_eq!(plain.propagators, [Propagation::TraceContext, Propagation::Baggage]);
}

#[test]
fn no_setting_delays_an_election_beyond_100_ms() {
    let delays = |set: &str| {
        let batching = resolved(&[("OTEL_BSP_SCHEDULE_DELAY", set)]).tracing.batching;
        [true, false].map(|is_urgent| batching.delay(is_urgent).as_millis())
    };
    assert_eq!(["", "60000", "20"].map(delays), [[100, 5000], [100, 60_000], [20, 20]]);
}

#[test]
fn a_signal_endpoint_overrides_the_general_one_and_needs_no_scheme() {
    let general = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://a:4317");
    assert_eq!(resolved(&[general]).endpoint(), Some("http://a:4317"));

    let traces = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "b:4317");
    assert_eq!(resolved(&[general, traces]).endpoint(), Some("http://b:4317"));

    let metrics = ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", "https://m:1");
    let both = resolved(&[general, metrics]);
    assert_eq!(
        (both.endpoint(), both.metrics_endpoint()),
        (Some("http://a:4317"), Some("https://m:1"))
    );
    assert!(
        both.to_string().starts_with("traces go to http://a:4317, metrics to https://m:1 ("),
        "{both}"
    );

    assert_eq!(
        resolved(&[("OTEL_EXPORTER_OTLP_ENDPOINT", " ")]).endpoint(),
        Some("http://localhost:4317")
    );

    let given = Resolved::from(Service::new("planner"), Some("c:1"), |name| {
        (name == general.0).then(|| general.1.to_owned())
    })
    .unwrap();
    assert_eq!(given.endpoint(), Some("http://c:1"));
}

#[test]
fn http_appends_the_signal_path_to_the_general_endpoint() {
    let http = ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");
    let plain = resolved(&[http]);
    assert_eq!(plain.endpoint(), Some("http://localhost:4318/v1/traces"));
    assert_eq!(
        plain.to_string(),
        "traces go to http://localhost:4318/v1/traces, metrics to http://localhost:4318/v1/metrics (OTLP over HTTP), \
         service planner"
    );

    let general = resolved(&[http, ("OTEL_EXPORTER_OTLP_ENDPOINT", "https://a/otlp/")]);
    assert_eq!(general.metrics_endpoint(), Some("https://a/otlp/v1/metrics"));

    // A signal's own endpoint is used unchanged.
    let prometheus = "http://127.0.0.1:9090/api/v1/otlp/v1/metrics";
    let mixed = resolved(&[
        ("OTEL_EXPORTER_OTLP_METRICS_PROTOCOL", "http/protobuf"),
        ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", prometheus),
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://a:4317"),
    ]);
    assert_eq!(
        (mixed.endpoint(), mixed.metrics_endpoint()),
        (Some("http://a:4317"), Some(prometheus))
    );
    assert_eq!(
        mixed.to_string(),
        "traces go to http://a:4317 (OTLP over gRPC), metrics to http://127.0.0.1:9090/*** (OTLP over HTTP), service planner"
    );

    let given = Resolved::from(Service::new("p"), Some("c:1"), |name| {
        (name == http.0).then(|| http.1.to_owned())
    })
    .unwrap();
    assert_eq!(given.endpoint(), Some("http://c:1/v1/traces"));
}

#[test]
fn settings_are_displayed_without_secrets() {
    let all = resolved(&[
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "collector:4317"),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", "ca.pem"),
        ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", "me.pem"),
        ("OTEL_EXPORTER_OTLP_CLIENT_KEY", "me.key"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "2500"),
        ("OTEL_EXPORTER_OTLP_HEADERS", "api-key=s3cret,tenant=a,s3cret2"),
    ]);

    assert_eq!(
        all.to_string(),
        "traces and metrics go to https://collector:4317 (OTLP over gRPC, at most 2500 ms, headers api-key tenant, \
         trusts ca.pem, client certificate me.pem), service planner; \
         OTEL_EXPORTER_OTLP_HEADERS: entry 3 is not of the form key=value, and is ignored"
    );
    assert!(all.traces.unwrap().is_secure(), "certificates mean TLS");

    assert_eq!(
        resolved(&[("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "0")]).notes,
        ["OTEL_EXPORTER_OTLP_TRACES_TIMEOUT=0 would make every export time out: 10000 is used"]
    );

    let insecure = ("OTEL_EXPORTER_OTLP_INSECURE", "false");
    let address = ("OTEL_EXPORTER_OTLP_ENDPOINT", "a:1");
    assert_eq!(resolved(&[insecure, address]).endpoint(), Some("https://a:1"));
    assert_eq!(
        resolved(&[("OTEL_EXPORTER_OTLP_INSECURE", "true"), address]).endpoint(),
        Some("http://a:1")
    );

    let plain = resolved(&[
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", "ca.pem"),
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://a:1"),
    ]);
    let notes: Vec<&str> = plain.notes().collect();
    assert_eq!(
        notes,
        ["OTEL_EXPORTER_OTLP_CERTIFICATE is not used: http://a:1 is plaintext (use https://)"]
    );
    assert_eq!(plain.traces.unwrap().trusted, None);
}

#[test]
fn a_disabled_export_names_the_variable_that_disabled_it() {
    let off = resolved(&[("OTEL_SDK_DISABLED", "TRUE")]);
    assert_eq!(off.endpoint(), None);
    assert_eq!(off.to_string(), "nothing is exported, service planner; OTEL_SDK_DISABLED=true");
    assert_eq!(off.metrics_endpoint(), None);
    let metrics_only = resolved(&[("OTEL_TRACES_EXPORTER", "none")]);
    assert_eq!(metrics_only.endpoint(), None);
    assert_eq!(
        metrics_only.to_string(),
        "metrics go to http://localhost:4317 (OTLP over gRPC), service planner; OTEL_TRACES_EXPORTER=none"
    );
    assert_eq!(resolved(&[("OTEL_METRICS_EXPORTER", "none")]).metrics_endpoint(), None);
    let unclear = resolved(&[("OTEL_SDK_DISABLED", "no")]);
    assert!(unclear.endpoint().is_some());
    assert_eq!(unclear.notes, ["OTEL_SDK_DISABLED=no is neither true nor false: false is used"]);
}

#[test]
fn insecure_is_false_unless_it_is_true() {
    let unclear = resolved(&[(ENDPOINT, "a:1"), ("OTEL_EXPORTER_OTLP_INSECURE", "no")]);
    assert_eq!(unclear.endpoint(), Some("https://a:1"));
    let note = "OTEL_EXPORTER_OTLP_INSECURE=no is neither true nor false: false is used";
    assert_eq!(unclear.notes, [note]);
}

#[test]
fn without_default_routes_a_signal_needs_an_endpoint_or_its_exporter_named() {
    let endpoints = |variables: &[(&str, &str)]| {
        let mut resolved = resolved(variables);
        resolved.drop_default_routes();
        [resolved.endpoint(), resolved.metrics_endpoint()].map(|it| it.unwrap_or("-")).join(" ")
    };
    let metrics = ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", "http://m");
    assert_eq!(endpoints(&[metrics]), "- http://m");
    assert_eq!(endpoints(&[("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://t")]), "http://t -");
    assert_eq!(endpoints(&[metrics, (ENDPOINT, "http://a")]), "http://a http://m");
    let asked = ("OTEL_TRACES_EXPORTER", "otlp");
    assert_eq!(endpoints(&[metrics, asked]), "http://localhost:4317 http://m");
}

#[test]
fn unsupported_values_are_noted_with_their_fallbacks() {
    let odd = resolved(&[
        ("OTEL_TRACES_EXPORTER", "zipkin"),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "thrift"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "zstd"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s"),
        ("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE", "none"),
        ("OTEL_PROPAGATORS", "b3,tracecontext"),
        ("OTEL_SERVICE_NAME", "other"),
        ("OTEL_BSP_SCHEDULE_DELAY", "200"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "many"),
        ("OTEL_METRIC_EXPORT_INTERVAL", "5s"),
        ("OTEL_TRACES_SAMPLER", "xray"),
        ("OTEL_LOGS_EXPORTER", "otlp"),
    ]);

    assert_eq!(odd.propagators, [Propagation::TraceContext]);
    assert_eq!(
        odd.to_string(),
        "traces and metrics go to http://localhost:4317 (OTLP over gRPC), service other, traces every 200 ms; \
         OTEL_TRACES_EXPORTER=zipkin is not supported (use otlp or none): otlp is used; \
         OTEL_EXPORTER_OTLP_PROTOCOL=thrift is not supported (use grpc, http/protobuf or http/json): grpc is used; \
         OTEL_EXPORTER_OTLP_TIMEOUT=10s is not a number of milliseconds: 10000 is used; \
         OTEL_EXPORTER_OTLP_COMPRESSION=zstd is not supported (use gzip or none): gzip is used; \
         OTEL_METRIC_EXPORT_INTERVAL=5s is not a number of milliseconds: 10000 is used; \
         OTEL_BSP_MAX_QUEUE_SIZE=many is not a number of spans: 8 MiB is used; \
         OTEL_TRACES_SAMPLER=xray is not supported (use always_on, always_off or traceidratio, with or without parentbased_): \
         parentbased_always_on is used; \
         OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE=none is not supported (use cumulative, delta or lowmemory): \
         cumulative is used; \
         OTEL_PROPAGATORS: b3 is not supported (use tracecontext, baggage or none)"
    );
}

#[test]
fn without_a_protocol_the_port_or_the_path_chooses_one() {
    for (endpoint, protocol, address) in [
        ("http://a:4318", Protocol::Http, "http://a:4318/v1/traces"),
        ("localhost:4318/", Protocol::Http, "http://localhost:4318/v1/traces"),
        ("https://a/otlp", Protocol::Http, "https://a/otlp/v1/traces"),
        ("http://a:4317/", Protocol::Grpc, "http://a:4317"),
        ("https://a/", Protocol::Grpc, "https://a"),
        ("http://a:14318", Protocol::Grpc, "http://a:14318"),
    ] {
        let resolved = resolved(&[(ENDPOINT, endpoint)]);
        assert_eq!(resolved.notes, [""; 0]);
        let route = resolved.traces.unwrap();
        assert_eq!((route.protocol, route.endpoint.as_str()), (protocol, address));
    }

    let prometheus = "http://a:9090/api/v1/otlp/v1/metrics";
    let own = ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", prometheus);
    let Resolved { traces, metrics, .. } = resolved(&[(ENDPOINT, "http://a:4317"), own]);
    assert_eq!(traces.unwrap().protocol, Protocol::Grpc);
    let metrics = metrics.unwrap();
    assert_eq!((metrics.protocol, metrics.endpoint.as_str()), (Protocol::Http, prometheus));
}

#[test]
fn only_a_valid_protocol_overrides_the_port() {
    let with = |protocol| resolved(&[(ENDPOINT, "http://a:4318"), (HTTP.0, protocol)]);
    for (name, protocol) in [("grpc", Protocol::Grpc), ("http/json", Protocol::HttpJson)] {
        assert_eq!(with(name).traces.unwrap().protocol, protocol);
        assert_eq!(with(name).notes, [""; 0]);
    }

    assert_eq!(with("http").traces.unwrap().protocol, Protocol::Http);
    assert!(with("http").notes.concat().ends_with(": http/protobuf is used"));
}

#[test]
fn a_path_on_the_port_of_grpc_is_noted_as_unused() {
    let resolved = resolved(&[(ENDPOINT, "http://a:4317/v1/traces")]);
    assert_eq!(resolved.traces.unwrap().protocol, Protocol::Grpc);
    assert!(resolved.notes.concat().starts_with("gRPC does not use the endpoint's path"));
}

#[test]
fn an_invalid_address_is_refused() {
    for (address, why) in [
        ("htp://a:1", "has the unsupported scheme htp://"),
        ("http://", "is not an address"),
        ("http://a b", "is not an address"),
        ("http://:4317", "has no host"),
        ("http://a:port", "has no valid port after the colon"),
        ("a:70000", "has no valid port after the colon"),
    ] {
        let refused = try_resolve(&[("OTEL_EXPORTER_OTLP_ENDPOINT", address)]).unwrap_err();
        assert_eq!(
            (refused.name.as_str(), refused.value.as_str()),
            ("OTEL_EXPORTER_OTLP_ENDPOINT", address)
        );
        assert_eq!(
            refused.reason,
            format!("{why}: use http://HOST:PORT or https://HOST:PORT"),
            "{address}"
        );
    }
    let alone = try_resolve(&[("OTEL_EXPORTER_OTLP_CLIENT_KEY", "k.pem")]).unwrap_err();
    assert_eq!(alone.reason, "works only together with OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE");
}

/// The attributes of the resources of the application and of a node.
fn identities(service: Service, variables: &[(&str, &str)]) -> [String; 2] {
    let variable = |name: &str| {
        variables.iter().find(|(n, _)| *n == name).map(|(_, value)| (*value).to_owned())
    };
    let service = Resolved::from(service, None, variable).unwrap().service;
    let process = || "host:7".to_owned();
    [service.of_application(process), service.of_node("planner", "a")].map(|attributes| {
        let pairs: Vec<_> =
            attributes.iter().map(|(key, value)| format!("{key}={value}")).collect();
        pairs.join(" ").replace("service.", "")
    })
}

#[test]
fn each_member_is_a_service_unless_the_environment_names_one() {
    let plain = identities(Service::new("planner"), &[]);
    assert_eq!(plain, ["name=planner instance.id=host:7", "name=planner/a instance.id=planner/a"]);
    let named = identities(Service::new("planner"), &[("OTEL_SERVICE_NAME", "agents")]);
    assert_eq!(named, ["name=agents instance.id=host:7", "name=agents instance.id=planner/a"]);
}

#[test]
fn resource_attributes_override_the_service_identity() {
    let mut service = Service::new("planner");
    (service.instance, service.version) = (Some("p-0".to_owned()), Some("1.0".to_owned()));
    let from_code = identities(service.clone(), &[]);
    assert_eq!(from_code[0], "name=planner instance.id=p-0 version=1.0");
    assert_eq!(from_code[1], "name=planner/a instance.id=p-0 version=1.0");
    let attributes = "service.name=agents, service.instance.id=7f ,service.version=,team=x";
    let from_environment = identities(service, &[("OTEL_RESOURCE_ATTRIBUTES", attributes)]);
    assert_eq!(from_environment, ["name=agents instance.id=7f version=1.0"; 2]);
}

const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
const HTTP: (&str, &str) = ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");

#[test]
fn keywords_are_read_in_any_case_and_with_spaces() {
    let lower = [
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
        ("OTEL_EXPORTER_OTLP_INSECURE", "false"),
        ("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE", "delta"),
        ("OTEL_TRACES_EXPORTER", "otlp"),
        ("OTEL_LOGS_EXPORTER", "none"),
        ("OTEL_PROPAGATORS", "baggage,"),
        ("OTEL_TRACES_SAMPLER", "parentbased_always_off"),
    ];
    let typed = lower.map(|(name, value)| (name, format!(" {}\r", value.to_uppercase())));
    let typed: Vec<_> = typed.iter().map(|(name, value)| (*name, value.as_str())).collect();
    assert_eq!(resolved(&typed), resolved(&lower));
    assert_eq!(resolved(&typed).notes, [""; 0]);
    assert_eq!(resolved(&lower.map(|(name, _)| (name, ""))), resolved(&[]));
    assert_eq!(resolved(&[(ENDPOINT, "HTTPS://a:1")]).endpoint(), Some("https://a:1"));
}

#[test]
fn span_limits_override_the_general_limits() {
    let general = [("OTEL_ATTRIBUTE_COUNT_LIMIT", "7"), ("OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT", "9")];
    let own =
        [("OTEL_LINK_ATTRIBUTE_COUNT_LIMIT", "2"), ("OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT", "3")];
    assert_eq!(resolved(&general).tracing.batching.value_length_max, Some(9));
    let both = resolved(&[general, own].concat()).tracing;
    let limits = both.limits();
    assert_eq!(both.batching.value_length_max, Some(3));
    assert_eq!(
        (
            limits.max_attributes_per_span,
            limits.max_attributes_per_link,
            limits.max_events_per_span
        ),
        (7, 2, 128)
    );
}

#[test]
fn credentials_for_an_endpoint_without_a_scheme_are_refused() {
    for (endpoint, headers, named) in [
        ("a:1", "OTEL_EXPORTER_OTLP_HEADERS", "header key"),
        ("10.0.0.1:4318", "OTEL_EXPORTER_OTLP_METRICS_HEADERS", "header key"),
        ("localhost.example:1", "OTEL_EXPORTER_OTLP_TRACES_HEADERS", "header key"),
        ("me:s3cret@a:1", "", "header authorization"),
        ("a:1?key=s3cret", "", "the query"),
    ] {
        let refused = try_resolve(&[(ENDPOINT, endpoint), (headers, "key=s3cret")]).unwrap_err();
        assert_eq!(refused.name, ENDPOINT);
        let reason = format!("has no scheme, so credentials ({named}) would be sent in plaintext");
        assert!(refused.reason.starts_with(&reason), "{refused:?}");
        assert!(!format!("{refused:?}").contains("s3cret"), "{refused:?}");
    }
}

#[test]
fn credentials_are_sent_on_loopback_and_wherever_the_user_has_chosen() {
    let key = ("OTEL_EXPORTER_OTLP_HEADERS", "key=s3cret");
    for (endpoint, choice, address) in [
        ("localhost:1", ("", ""), "http://localhost:1"),
        ("127.0.0.2:1", ("", ""), "http://127.0.0.2:1"),
        ("[::1]:1", ("", ""), "http://[::1]:1"),
        ("http://a:1", ("", ""), "http://a:1"),
        ("a:1", ("OTEL_EXPORTER_OTLP_INSECURE", "true"), "http://a:1"),
        ("a:1", ("OTEL_EXPORTER_OTLP_INSECURE", "false"), "https://a:1"),
        ("a:1", ("OTEL_EXPORTER_OTLP_CERTIFICATE", "ca.pem"), "https://a:1"),
    ] {
        let resolved = resolved(&[(ENDPOINT, endpoint), key, choice]);
        assert_eq!(resolved.endpoint(), Some(address));
        assert_eq!(resolved.notes, [""; 0]);
    }

    assert_eq!(resolved(&[(ENDPOINT, "a:1"), key, ("OTEL_SDK_DISABLED", "true")]).endpoint(), None);
}

#[test]
fn an_endpoint_without_a_scheme_or_credentials_is_plaintext_with_one_warning() {
    let resolved = resolved(&[(ENDPOINT, "a:1")]);
    assert_eq!(resolved.endpoint(), Some("http://a:1"));
    assert_eq!(resolved.notes.len(), 1);
    assert!(resolved.notes[0].starts_with("a:1 has no scheme, so the export is plaintext: "));
}

#[test]
fn no_credential_is_printed_whether_the_setting_is_valid_or_not() {
    for url in [
        "http://me:s3cret@a:1",
        "me:s3cret@a:1/?key=s3cret",
        "https://s3cret@a/otlp?key=s3cret#s3cret",
        "http://me:s3@cret s3cret@a:1",
        "http://me:s3cret/x@a:1",
        "http://me:1/s3cret@a:1",
        "http://me:1?s3cret@a:1",
        "http://a:1/?key=x@s3cret",
        "me:s3cret://x@a:1",
        "\"http://me:s3cret@a:1\"",
        "htp://me:s3cret@a:1",
        "http://me:s3cret@a:port",
    ] {
        for variable in [ENDPOINT, "HTTP_PROXY"] {
            for protocol in ["grpc", "http/json"] {
                let headers = ("OTEL_EXPORTER_OTLP_HEADERS", "key=s3cret,Bearer s3cret==,s3cret==");
                let all = [(variable, url), (ENDPOINT, "http://a:1"), (HTTP.0, protocol), headers];
                let result = try_resolve(&all);
                let shown = format!("{result:?} {:?}", result.as_ref().map(ToString::to_string));
                assert!(!shown.contains("s3cret"), "{shown}");
            }
        }
    }
}

#[test]
fn a_key_in_place_of_its_file_is_refused_and_not_printed() {
    let key = ("OTEL_EXPORTER_OTLP_CLIENT_KEY", "-----BEGIN s3cret");
    assert_eq!(try_resolve(&[key]).unwrap_err().value, "***");
}

#[test]
fn http_uses_the_proxy_and_grpc_says_that_it_does_not() {
    let (remote, set) = ((ENDPOINT, "http://a.example:1"), ("http_proxy", "p:3128"));
    let proxy = |variables: &[(&str, &str)]| {
        let route = resolved(&[&[HTTP], variables].concat()).traces.unwrap();
        route.proxy.map(|proxy| proxy.shown)
    };
    assert_eq!(proxy(&[remote, set, ("HTTP_PROXY", "")]).as_deref(), Some("http://p:3128"));
    assert_eq!(proxy(&[remote, set, ("NO_PROXY", "b, .example")]), None);
    assert_eq!(proxy(&[(ENDPOINT, "http://10.0.0.1:1"), set, ("no_proxy", "*")]), None);
    assert_eq!(proxy(&[remote, ("HTTPS_PROXY", "p:3128")]), None);
    assert_eq!(proxy(&[set]), None, "another host cannot reach localhost");
    let notes = resolved(&[remote, set]).notes;
    assert!(notes.len() == 1 && notes[0].starts_with("http_proxy is not used"), "{notes:?}");
    assert_eq!(resolved(&[remote, set, ("NO_PROXY", "a.example")]).notes, [""; 0]);
}

#[test]
fn a_backend_uses_the_proxy_of_its_scheme_unless_it_is_local() {
    let proxy = |url: &str, name: &str, value: &str| {
        backend_proxy(&url.parse().unwrap(), &|asked| (asked == name).then(|| value.to_owned()))
    };
    let through = |name: &str| Ok(Some((name.to_owned(), "http://p:1".to_owned())));

    assert_eq!(proxy("http://jaeger", "HTTP_PROXY", "p:1"), through("HTTP_PROXY"));
    assert_eq!(proxy("https://jaeger", "https_proxy", "p:1"), through("https_proxy"));
    assert_eq!(proxy("http://jaeger", "HTTPS_PROXY", "p:1"), Ok(None));
    assert_eq!(proxy("http://[::1]:16686", "HTTP_PROXY", "localhost:1"), Ok(None));

    let error = proxy("http://jaeger", "all_proxy", "socks5://me:s3cret@p").unwrap_err();
    assert!(error.starts_with("all_proxy is not an HTTP proxy") && !error.contains("s3cret"));
}

#[test]
fn the_usual_forms_of_no_proxy_exempt_a_collector_in_either_spelling() {
    let is_direct = |endpoint: &str, lists: &[(&str, &str)]| {
        let proxies = [HTTP, (ENDPOINT, endpoint), ("ALL_PROXY", "p:3128")];
        resolved(&[&proxies, lists].concat()).traces.unwrap().proxy.is_none()
    };

    for (endpoint, list, is_exempt) in [
        ("http://otel.obs.svc:4318", "*.obs.svc", true),
        ("http://otel.obs.svc:4318", "a, *.SVC:4318", true),
        ("http://otel.obs.svc:4318", "a otel.obs.svc:4318", true),
        ("http://otel.obs.svc:4318", "otel.obs.svc:4317", false),
        ("http://otel.obs.svc:4318", "*.bs.svc, *., :4318", false),
        ("https://otel.obs.svc", "otel.obs.svc:443", true),
        ("http://10.1.2.3:4318", "10.1.2.3:4318", true),
        ("http://10.1.2.3:4318", "10.0.0.0/8", true),
        ("http://[fd00::7]:4318", "[fd00::7]:4318", true),
        ("http://[fd00::7]:4318", "fd00::7", true),
        ("http://[fd00::7]:4318", "fd00::7:4318", false),
    ] {
        for [listing, other] in [["NO_PROXY", "no_proxy"], ["no_proxy", "NO_PROXY"]] {
            let found = is_direct(endpoint, &[(listing, list), (other, "localhost")]);
            assert_eq!(found, is_exempt, "{endpoint} with {listing}={list}");
        }
    }
}
