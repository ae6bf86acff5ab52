//! The documents agree with the code, and the code keeps its layering.

mod support;

mod docs {
    mod properties;
    mod readme;
    mod tidy;
}
