//! Parses, checks, merges, renders and adopts OpenTelemetry Collector configurations. All functions are pure.
//!
//! In this crate, a *reference* is a `${…}` substitution: either the collector's, such as `${env:NAME}`, or Ampora's,
//! which is `${ampora:…}` for a variable, a label or a secret. A value is *written out* if it has no reference. The
//! *bridge* is the OpAMP bridge of the Kubernetes operator.

mod address;
pub mod adopt;
pub mod bridge;
pub mod check;
pub mod components;
pub mod composition;
pub mod destinations;
pub mod endpoints;
pub mod files;
pub mod generated;
pub mod inventory;
pub mod own_metrics;
mod parse_cache;
pub mod parts;
mod pipelines;
mod references;
pub mod replay;
pub mod secrets;
pub mod settings;
pub mod starters;
pub mod synopsis;
pub mod template;
pub mod topology;
mod tree;
pub mod validation;
pub mod variables;
pub mod yaml;

/// Infers a content type from a file extension. A file without an extension is assumed to be YAML.
#[must_use]
pub fn content_type(name: &str, is_text: bool) -> &'static str {
    let name = name.rsplit('/').next().unwrap_or(name);
    let extension = name.rsplit_once('.').map(|(_, extension)| extension.to_ascii_lowercase());
    match extension.as_deref() {
        Some("json") => "application/json",
        None | Some("yaml" | "yml") => "text/yaml",
        Some(_) if is_text => "text/plain",
        Some(_) => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use super::content_type;

    #[test]
    fn content_type_is_inferred_from_the_extension() {
        for (name, expected) in [
            ("", "text/yaml"),
            ("collector.yaml", "text/yaml"),
            ("a.b.YML", "text/yaml"),
            ("default/simplest", "text/yaml"),
            ("v1.2/collector", "text/yaml"),
            ("sdk.json", "application/json"),
            ("config.alloy", "text/plain"),
        ] {
            assert_eq!(content_type(name, true), expected, "{name}");
        }
        assert_eq!(content_type("a.bin", false), "application/octet-stream");
    }
}
