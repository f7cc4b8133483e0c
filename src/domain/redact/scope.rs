//! Derives from the keys above a YAML node whether its values are secret.

use crate::certainty::Evidence;
use crate::classify::{self, Sensitivity};

/// The keys of a collector's configuration below which each key is the ID of a component or a pipeline.
pub(super) const SECTIONS: [&str; 6] =
    ["connectors", "exporters", "extensions", "pipelines", "processors", "receivers"];

/// The keys below which a collector's settings match, mask and rename telemetry.
const PROCESSING_KEYS: [&str; 3] = ["connectors", "operators", "processors"];

/// The meaning of a key for the keys directly below it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Parent {
    #[default]
    Other,
    /// One of the [`SECTIONS`]. Users choose the names in IDs, so these say nothing about the settings.
    Section,
    /// A single header, as in `required_header: {key: …, value: …}`.
    Header,
    /// The key `api`, as in `api: {key: …}`.
    Api,
}

/// The reasons, if any, to redact the scalars of a node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SecretScope {
    /// Inside a key whose nested values are all secret.
    pub(super) deep: bool,
    /// Directly inside a key whose string or list of strings is secret.
    pub(super) shallow: bool,
    /// Inside a key that holds headers.
    pub(super) headers: bool,
    /// Inside one of the [`PROCESSING_KEYS`], where texts mention secrets far more often than they hold one.
    pub(super) processing: bool,
    /// How strongly the nearest key suggests a secret.
    pub(super) evidence: Evidence,
    parent: Parent,
}

impl SecretScope {
    /// Returns whether there is any reason to redact.
    pub(super) fn is_secret(self) -> bool {
        self.deep || self.shallow || self.headers
    }

    /// Returns the scope of the items of a list in this scope.
    pub(super) fn of_items(self) -> Self {
        Self { parent: if self.parent == Parent::Section { Parent::Other } else { self.parent }, ..self }
    }

    /// Returns the scope of the value of `key` in a map in this scope. A collector reads `a::b` as nested keys.
    pub(super) fn of_value(self, key: &str, is_scalar: bool) -> Self {
        match key.rsplit_once("::") {
            Some((path, last)) => {
                path.split("::").fold(self, |scope, key| scope.below(key, false)).below(last, is_scalar)
            }
            None => self.below(key, is_scalar),
        }
    }

    fn below(self, key: &str, is_scalar: bool) -> Self {
        // In `count`, for example, keys such as `auth.token.count` are the names of metrics.
        let is_chosen_name = self.parent == Parent::Section || self.processing && key.contains('.');
        if is_chosen_name && !is_scalar {
            return Self { parent: Parent::Other, shallow: false, ..self };
        }
        let is_attribute_list = self.processing && key == "keys";
        let sensitivity = if is_attribute_list { Sensitivity::None } else { classify::sensitivity(key) };
        let is_wrapped = classify::is_representation(key);
        let is_credential = classify::names_credential(key) || self.parent == Parent::Api && key == "key";
        Self {
            deep: sensitivity == Sensitivity::Deep || self.deep && !(is_scalar && classify::describes_secret(key)),
            shallow: sensitivity == Sensitivity::Shallow
                || is_wrapped && (self.shallow || self.parent == Parent::Header),
            headers: self.headers || classify::is_headers(key),
            processing: self.processing || PROCESSING_KEYS.contains(&key),
            evidence: if is_wrapped { self.evidence } else { Evidence::strong_if(is_credential) },
            parent: match key {
                "api" => Parent::Api,
                _ if SECTIONS.contains(&key) => Parent::Section,
                _ if classify::is_single_header(key) => Parent::Header,
                _ => Parent::Other,
            },
        }
    }
}
