//! The `codes!` macro, which gives enum variants stable names for traces, journals and scripts.

/// An enum whose variants have stable names in a status, a journal or a span.
pub trait Coded: Copy + PartialEq + 'static {
    /// Every variant.
    const VARIANTS: &[Self];

    /// Returns the variant's stable name.
    fn as_code(self) -> &'static str;

    /// Returns the variant with that name, if this release knows it.
    #[must_use]
    fn of_code(code: &str) -> Option<Self> {
        Self::VARIANTS.iter().copied().find(|variant| variant.as_code() == code)
    }
}

/// Implements [`Coded`] for enums that have `ALL` and `code()`.
macro_rules! coded {
    ($($name:ident),*) => {$(
        impl $crate::raft::codes::Coded for $name {
            const VARIANTS: &[$name] = $name::ALL;

            fn as_code(self) -> &'static str {
                self.code()
            }
        }
    )*};
}

/// Gives an enum its `code()`.
///
/// `codes! { Name { Variant "code", } }` defines a fieldless enum, with `Name::ALL`. `codes! { impl
/// Name { Variant => "code", Nested(inner) => inner.code(), } }` adds `code()` to an existing enum,
/// whose variants may have fields.
macro_rules! codes {
    (impl $name:ident { $($variant:ident $(($inner:ident))? => $code:expr,)* }) => {
        impl $name {
            /// Returns a stable, machine-readable name for this variant.
            #[must_use]
            pub fn code(&self) -> &'static str {
                match self { $($name::$variant { $(0: $inner,)? .. } => $code,)* }
            }
        }
    };
    ($(#[$doc:meta])* $name:ident { $($(#[$vdoc:meta])* $variant:ident $code:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum $name { $($(#[$vdoc])* $variant,)* }

        impl $name {
            /// Every variant.
            pub const ALL: &[$name] = &[$($name::$variant,)*];

            /// The stable name, as in traces and the journal.
            #[must_use]
            pub const fn code(self) -> &'static str {
                match self { $($name::$variant => $code,)* }
            }
        }

        $crate::raft::codes::coded!($name);
    };
}

pub(crate) use {coded, codes};
