//! The remedies that `hustings status` and `hustings why` print.
//!
//! An [`Advice`] has words and [`Command`]s. It becomes text only when the [`Target`] of those
//! commands is known.

mod command;
mod conditions;
mod jobs;
mod losses;
pub mod members;
mod situation;
mod work;

use std::fmt;
use std::ops::Add;

pub use command::{Command, Target};
pub use conditions::remedy;
pub(crate) use jobs::{AWAIT_REQUESTS, await_admission, repair_check, resume};
pub use losses::{Loss, Losses, repeat};
pub(crate) use situation::only;
pub use situation::{Case, Restart, Situation};
pub(crate) use work::{
    AWAIT_RECOVERY, ROLL_BACK, end_block, find_block, find_killer, name_suspects,
};

use crate::printable;

/// A remedy. Its words begin in lower case, and end with a full stop.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Advice {
    /// The members on which to act, unless the words name them.
    place: Option<String>,
    parts: Vec<Part>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Part {
    Words(String),
    Command(Command),
}

impl Advice {
    /// Returns advice that begins with these words. `+` adds words and commands.
    pub fn new(words: impl Into<String>) -> Advice {
        Advice { place: None, parts: vec![Part::Words(words.into())] }
    }

    /// Returns the text, with each command in backticks.
    #[must_use]
    pub fn text(&self, target: &Target) -> String {
        let mut text = self.place.as_ref().map(|it| format!("on {it}: ")).unwrap_or_default();
        for part in &self.parts {
            match part {
                Part::Words(words) => text += words,
                Part::Command(command) => text += &format!("`{}`", command.text(target)),
            }
        }
        printable(&text).into_owned()
    }

    /// Returns the text with a capital letter.
    #[must_use]
    pub fn sentence(&self, target: &Target) -> String {
        let mut text = self.text(target);
        text.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
        text
    }

    /// Whether one of its commands goes to a member.
    pub(crate) fn needs_address(&self) -> bool {
        self.parts.iter().any(|it| matches!(it, Part::Command(command) if command.needs_address()))
    }

    /// Returns the same steps, wherever they are taken.
    pub(crate) fn anywhere(&self) -> Advice {
        Advice { place: None, ..self.clone() }
    }

    /// Takes a remedy of the library, which begins with a capital letter.
    pub(crate) fn of_sentence(mut words: String) -> Advice {
        words.get_mut(..1).into_iter().for_each(str::make_ascii_lowercase);
        Advice::new(words)
    }

    fn on(self, place: Option<String>) -> Advice {
        Advice { place, ..self }
    }
}

impl From<&str> for Advice {
    fn from(words: &str) -> Advice {
        Advice::new(words)
    }
}

impl From<String> for Advice {
    fn from(words: String) -> Advice {
        Advice::new(words)
    }
}

impl From<Command> for Advice {
    fn from(command: Command) -> Advice {
        Advice { place: None, parts: vec![Part::Command(command)] }
    }
}

impl<T: Into<Advice>> Add<T> for Advice {
    type Output = Advice;

    fn add(mut self, more: T) -> Advice {
        self.parts.extend(more.into().parts);
        self
    }
}

/// The text, with a placeholder for the address.
impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text(&Target::default()))
    }
}
