//! `Deserialize` and `Serialize` for [`Settings`]. Errors are raised while their key is read, so
//! that the format can add the line number.

use std::fmt;

use serde::de::{DeserializeSeed, Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::json;

use super::value::Value;
use super::{Key, Settings, SettingsError, Source};

impl<'de> Deserialize<'de> for Settings {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Settings, D::Error> {
        let mut settings = Settings::default();
        // As a map: a flattened struct would never see its unknown keys.
        deserializer.deserialize_map(Entry { settings: &mut settings, name: String::new() })?;
        Ok(settings)
    }
}

/// Writes the keys that are set.
impl Serialize for Settings {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut paths =
            [&self.data, &self.tls, &self.journal, &self.run.socket].into_iter().flatten();
        if let Some(path) = paths.find(|path| path.to_str().is_none()) {
            return Err(serde::ser::Error::custom(format!("the path {path:?} is not UTF-8")));
        }
        let mut document = json!({});
        for key in Key::all() {
            // `write` returns the key's value as JSON, if it is set.
            if let Some(value) = (key.write)(self) {
                *key.name.split('.').fold(&mut document, |table, part| &mut table[part]) = value;
            }
        }
        document.serialize(serializer)
    }
}

/// Reads the value of the key or table `name` into the settings. The empty name is the top level.
struct Entry<'a> {
    settings: &'a mut Settings,
    name: String,
}

impl<'de> DeserializeSeed<'de> for Entry<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        // A name that is not a key is a table, which `visit_map` reads.
        let Some(key) = Key::named(&self.name) else { return deserializer.deserialize_any(self) };
        let value = Value::deserialize(deserializer)?;
        if matches!(value, Value::Null) {
            return Ok(());
        }
        // `origins` has the spelling of each key that is set. Two spellings may name one key.
        if let Some(first) = self.settings.origins.by_key.get(key.name) {
            let (first, second) = (&first.spelled, &self.name);
            let problem = format!("it is set twice, as {first} and as {second}; remove one");
            return Err(de_error(&SettingsError::new(key.name, Source::Configuration, problem)));
        }
        let assigned = self.settings.assign(key, &self.name, &value, Source::Configuration);
        assigned.map_err(|error| de_error(&error))
    }
}

impl<'de> Visitor<'de> for Entry<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Key::in_table(&self.name) {
            Some(key) => write!(f, "a table for {}: {} = {:?}", self.name, key.name, key.example),
            None => f.write_str("a table of hustings settings, such as single = true"),
        }
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut table: A) -> Result<(), A::Error> {
        while let Some(name) = table.next_key_seed(KeyInTable(&self.name))? {
            table.next_value_seed(Entry { settings: self.settings, name })?;
        }
        Ok(())
    }
}

/// Reads a key of the named table, and returns its dotted path, such as `timing.promise`.
struct KeyInTable<'a>(&'a str);

impl<'de> DeserializeSeed<'de> for KeyInTable<'_> {
    type Value = String;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<String, D::Error> {
        let name = String::deserialize(deserializer)?;
        let name = if self.0.is_empty() { name } else { format!("{}.{name}", self.0) };
        match Key::named(&name).or_else(|| Key::in_table(&name)) {
            Some(_) => Ok(name),
            None => Err(de_error(&SettingsError::unknown(&name, &Source::Configuration))),
        }
    }
}

/// Omits the source, since the format adds a more precise position.
fn de_error<E: Error>(error: &SettingsError) -> E {
    E::custom(error.without_source())
}
