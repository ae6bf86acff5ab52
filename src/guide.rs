//! The manual. Begin with the guide, [`getting_started`]. Each other module is a page of the
//! reference or of the internals.
//!
//! [The protocol's rules](crate::properties) are listed by letter and number.

/// Declares each module with its files in `docs/` as its documentation.
///
/// A page's own link definitions lead to files, for a git host. `links.md` leads the same labels to
/// modules, and comes first because the first definition wins.
macro_rules! pages {
    ($($(#[$attribute:meta])* $module:ident: $($file:literal),+;)*) => {$(
        $(#[$attribute])*
        #[doc = include_str!("guide/links.md")]
        $(#[doc = include_str!(concat!("../docs/", $file))])+
        pub mod $module {}
    )*};
}

pages! {
    #[cfg(not(doctest))] // `tests/integration` compiles its programs.
    getting_started:
        "guide/1-first-election.md",
        "guide/2-rust-service.md",
        "guide/3-python-service.md",
        "guide/4-jobs.md",
        "guide/5-fencing.md",
        "guide/6-tracing.md",
        "guide/7-deploy.md",
        "guide/8-releases.md",
        "guide/9-incidents.md";

    concepts: "concepts.md";
    #[cfg_attr(doctest, cfg(feature = "service"))]
    library: "library.md";
    #[cfg(not(doctest))] // Likewise.
    service: "embedding.md";
    requests: "requests.md";
    schedules: "jobs.md";
    timing: "timing.md";
    work: "work.md";
    configuration: "configuration.md";
    run: "run.md";
    python: "python.md";
    fences: "fences.md";
    http: "http.md";
    guarantees: "guarantees.md";
    operations: "operations.md";
    kubernetes: "kubernetes.md";
    platforms: "platforms.md";
    encryption: "security.md";
    recovery: "recovery.md";
    traces: "traces.md";
    telemetry: "telemetry.md";
    telemetry_reference: "registry.md";
    alerts: "alerts.md";
    conditions: "conditions.md";
    forensics: "incidents.md";
    #[cfg_attr(doctest, cfg(feature = "agent"))]
    agents: "agents.md";
    cli: "cli.md";
    limits: "limits.md";

    architecture: "internals/architecture.md";
    design: "internals/protocol.md";
    socket: "internals/lease-protocol.md";
    formats: "internals/formats.md";
    performance: "internals/performance.md";
    contributing: "internals/contributing.md";
}

#[doc = include_str!("app/agent/conventions.md")]
pub mod agent_reference {}
