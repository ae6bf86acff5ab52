//! Builds the `service.*` resource attributes of the application and of its nodes.

use percent_encoding::percent_decode_str;

use super::Environment;

/// The application's identity. The environment overrides its name, instance and version.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in super::super) struct Service {
    pub(in super::super) name: String,
    pub(in super::super) instance: Option<String>,
    pub(in super::super) version: Option<String>,
    /// Further attributes of the application's resource. Nodes do not get them.
    pub(in super::super) more: Attributes,
    /// `OTEL_RESOURCE_ATTRIBUTES`, decoded.
    pub(in super::super) of_environment: Vec<(String, String)>,
    /// Whether the environment set the name, which election spans then use too.
    is_named: bool,
}

pub(in super::super) type Attributes = Vec<(&'static str, String)>;

impl Service {
    pub(in super::super) fn new(name: &str) -> Service {
        Service { name: name.to_owned(), ..Service::default() }
    }

    /// Applies `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES`.
    pub(super) fn resolved(mut self, env: &mut Environment<'_>) -> Service {
        let attributes = resource_attributes(env);
        let attribute = |wanted: &str| {
            let (_, value) = attributes.iter().rfind(|(key, _)| key == wanted)?;
            (!value.is_empty()).then(|| value.clone())
        };
        if let Some(name) = env.get("OTEL_SERVICE_NAME").or_else(|| attribute("service.name")) {
            (self.name, self.is_named) = (name, true);
        }
        self.instance = attribute("service.instance.id").or(self.instance);
        self.version = attribute("service.version").or(self.version);
        self.of_environment = attributes;
        self
    }

    /// Returns the application's attributes. `process` supplies the default instance id.
    pub(in super::super) fn of_application(&self, process: impl FnOnce() -> String) -> Attributes {
        let mut attributes = self.attributes(self.name.clone(), process);
        attributes.extend(self.more.iter().cloned());
        attributes
    }

    /// Returns a node's attributes. Viewers show the service name beside each span, so by default
    /// it names the node.
    pub(in super::super) fn of_node(&self, cluster: &str, node: &str) -> Attributes {
        let name = if self.is_named { self.name.clone() } else { self.prefix(cluster) + node };
        self.attributes(name, || format!("{cluster}/{node}"))
    }

    /// Returns the attributes of the service that lists a cluster's elections. `None` if the
    /// environment has set one name for all spans.
    pub(in super::super) fn of_elections(&self, cluster: &str, node: &str) -> Option<Attributes> {
        let name = format!("{cluster}/elections");
        (!self.is_named).then(|| self.attributes(name, || format!("{cluster}/{node}")))
    }

    /// Returns the prefix of a node's name in its `service.name`.
    pub(in super::super) fn prefix(&self, cluster: &str) -> String {
        if self.is_named { String::new() } else { format!("{cluster}/") }
    }

    fn attributes(&self, name: String, instance: impl FnOnce() -> String) -> Attributes {
        let instance = self.instance.clone().unwrap_or_else(instance);
        let version = self.version.clone().map(|version| ("service.version", version));
        [("service.name", name), ("service.instance.id", instance)]
            .into_iter()
            .chain(version)
            .collect()
    }
}

fn resource_attributes(env: &mut Environment<'_>) -> Vec<(String, String)> {
    const NAME: &str = "OTEL_RESOURCE_ATTRIBUTES";
    let decode =
        |text: &str| Some(percent_decode_str(text.trim()).decode_utf8().ok()?.into_owned());
    let (list, mut attributes) = (env.get(NAME).unwrap_or_default(), Vec::new());
    for entry in list.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let pair = entry.split_once('=').filter(|(key, _)| !key.is_empty());
        match pair.and_then(|(key, value)| decode(key).zip(decode(value))) {
            Some(pair) => attributes.push(pair),
            None => env.note(format!(
                "{NAME}: `{entry}` is not key=value in percent-encoded UTF-8, and is ignored"
            )),
        }
    }
    attributes
}
