//! The switches of the faults. None is on, unless `HUSTINGS_MUTANT` names it.

use std::cell::Cell;

macro_rules! mutants {
    ($($rule:literal $name:ident,)*) => {
        /// A bug that disables one rule of the library.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Mutant { $(#[doc = $rule] $name,)* }

        impl Mutant {
            /// Every fault.
            pub const ALL: &[Mutant] = &[$(Mutant::$name,)*];

            /// The property that it breaks, and how.
            #[must_use]
            pub fn rule(self) -> &'static str {
                match self { $(Mutant::$name => $rule,)* }
            }
        }
    };
}

include!(concat!(env!("OUT_DIR"), "/faults.rs"));

impl Mutant {
    /// Switches that emulate other protocols instead of bugs. The binary `rivals` measures
    /// what they cost.
    pub const PROTOCOLS: &[Mutant] = &[
        Mutant::NoPreVote,
        Mutant::NoCheckQuorum,
        Mutant::LeaderVotes,
        Mutant::NoAdoption,
        Mutant::NoResignation,
        Mutant::NoSuccession,
    ];
}

thread_local! {
    /// A switch for each fault.
    static ON: [Cell<bool>; Mutant::ALL.len()] = {
        let chosen = chosen();
        std::array::from_fn(|at| Cell::new(chosen.contains(&Mutant::ALL[at])))
    };
}

/// Enables exactly these faults on the current thread.
pub fn switch(mutants: &[Mutant]) {
    for mutant in Mutant::ALL {
        ON.with(|on| on[*mutant as usize].set(mutants.contains(mutant)));
    }
}

/// Whether this fault is enabled on the current thread.
pub(crate) fn on(mutant: Mutant) -> bool {
    ON.with(|on| on[mutant as usize].get())
}

/// The faults that `HUSTINGS_MUTANT` names, so that every test program can be run with them.
fn chosen() -> Vec<Mutant> {
    let names = std::env::var("HUSTINGS_MUTANT").unwrap_or_default();
    let find = |name: &str| {
        let mutant = Mutant::ALL.iter().find(|mutant| format!("{mutant:?}") == name);
        *mutant.unwrap_or_else(|| panic!("HUSTINGS_MUTANT={name} is none of {:?}", Mutant::ALL))
    };
    names.split(',').filter(|name| !name.is_empty()).map(find).collect()
}
