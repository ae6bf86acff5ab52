//! The `hustings` command as users run it.

mod support;

mod cli {
    mod commands;
    mod files;
    mod jaeger;
    mod members;
    mod output;
    #[cfg(feature = "agent")]
    mod released;
    mod tempo;
}
