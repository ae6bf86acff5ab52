//! [`Code`]: an enum as it travels between releases.

use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::raft::codes::Coded;

/// A value of the enum `T`, or a name that only a later release knows. In JSON it is a string.
///
/// ```
/// use hustings::observer::ConditionKind;
/// use hustings::status::Code;
///
/// assert_eq!(Code::<ConditionKind>::from("no_quorum"), ConditionKind::NoQuorum);
/// assert_eq!(Code::<ConditionKind>::from("invented_later").known(), None);
/// ```
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Code<T> {
    /// A value that this release knows.
    Known(T),
    /// Any other name.
    Other(Box<str>),
}

impl<T: Coded> Code<T> {
    /// Returns the value, if this release knows it.
    #[must_use]
    pub fn known(&self) -> Option<T> {
        match self {
            Code::Known(value) => Some(*value),
            Code::Other(_) => None,
        }
    }

    /// Returns the stable name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match self {
            Code::Known(value) => value.as_code(),
            Code::Other(name) => name,
        }
    }
}

impl<T: Coded> From<T> for Code<T> {
    fn from(value: T) -> Code<T> {
        Code::Known(value)
    }
}

impl<T: Coded> From<&str> for Code<T> {
    fn from(name: &str) -> Code<T> {
        T::of_code(name).map_or_else(|| Code::Other(name.into()), Code::Known)
    }
}

impl<T: Coded> Deref for Code<T> {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl<T: Coded> PartialEq<T> for Code<T> {
    fn eq(&self, value: &T) -> bool {
        self.known() == Some(*value)
    }
}

impl<T: Coded> PartialEq<&str> for Code<T> {
    fn eq(&self, name: &&str) -> bool {
        self.as_str() == *name
    }
}

impl<T: Coded> PartialEq<String> for Code<T> {
    fn eq(&self, name: &String) -> bool {
        self.as_str() == name
    }
}

impl<T: Coded> PartialEq<Code<T>> for &str {
    fn eq(&self, code: &Code<T>) -> bool {
        code == self
    }
}

impl<T: Coded> fmt::Display for Code<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl<T: Coded> Serialize for Code<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de, T: Coded> Deserialize<'de> for Code<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Code<T>, D::Error> {
        Ok(Code::from(&*String::deserialize(deserializer)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::event::Role;

    #[test]
    fn a_name_survives_json_whether_it_is_known_or_not() {
        for (json, known) in [("\"leader\"", Some(Role::Leader)), ("\"learner\"", None)] {
            let code: Code<Role> = serde_json::from_str(json).expect("a string");

            assert_eq!(code.known(), known);
            assert_eq!(serde_json::to_string(&code).expect("a string"), json);
        }
    }

    #[test]
    fn a_code_compares_with_strings() {
        let code: Code<Role> = serde_json::from_str("\"leader\"").expect("a string");

        for (name, is_equal) in [("leader", true), ("follower", false)] {
            let owned = name.to_owned();
            assert_eq!([code == name, name == code, code == owned], [is_equal; 3]);
        }
    }
}
