//! Gives a handle a `Debug` of one short line. `#[tracing::instrument]` writes each argument's
//! `Debug` into its span, and a derived one would print the whole member.

/// Implements `Debug` with the given fields only. Generic parameters go in brackets before the type.
macro_rules! debug_in_one_line {
    ($([$($generics:tt)*])? $name:ident $(<$($argument:tt),*>)? $(, |$it:ident| $($field:ident: $value:expr),+)?) => {
        impl$(<$($generics)*>)? std::fmt::Debug for $name$(<$($argument),*>)? {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                let mut text = f.debug_struct(stringify!($name));
                $(
                    let $it = self;
                    $(text.field(stringify!($field), &$value);)+
                )?
                text.finish_non_exhaustive()
            }
        }
    };
}

pub(crate) use debug_in_one_line;
