//! The `hustings` command as users run it.

mod support;

mod cli {
    mod commands;
    #[cfg(feature = "agent")]
    mod released;
    mod tempo;
}
