//! The documents agree with the code, and the code keeps its layering.

mod support;

mod docs {
    #[cfg(feature = "cli")]
    mod outputs;
    mod properties;
    mod readme;
    mod tidy;
}
