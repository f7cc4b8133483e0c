//! Knows the exporters that build the address of their vendor by themselves. All use TLS unless it is switched off.

use crate::components::normalize_type;
use crate::tree::YamlNode;

/// The way in which an exporter builds its address.
pub(super) struct Vendor {
    /// The address, with `{}` for the value of `setting`. It has no scheme if the exporter uses gRPC.
    template: &'static str,
    setting: &'static [&'static str],
    /// The value without the setting. `*` stands for a name that the exporter chooses while it runs.
    default: Option<&'static str>,
    /// The setting that replaces the whole address.
    replaced_by: Option<&'static [&'static str]>,
}

impl Vendor {
    pub(super) fn of_exporter(type_name: &str) -> Option<Self> {
        let new = |template, setting, default| Self { template, setting, default, replaced_by: None };
        let regional = |template| Self { replaced_by: Some(&["endpoint"]), ..new(template, &["region"], Some("*")) };
        Some(match &*normalize_type(type_name) {
            "awscloudwatchlogs" | "awsemf" => regional("https://logs.{}.amazonaws.com"),
            "awsxray" => regional("https://xray.{}.amazonaws.com"),
            "awss3" => Self {
                replaced_by: Some(&["s3uploader", "endpoint"]),
                ..new("https://s3.{}.amazonaws.com", &["s3uploader", "region"], Some("us-east-1"))
            },
            "coralogix" => new("ingress.{}:443", &["domain"], None),
            "datadog" => new("https://api.{}", &["api", "site"], Some("datadoghq.com")),
            "googlecloud" | "googlecloudpubsub" | "googlemanagedprometheus" => {
                new("*.{}:443", &["universe_domain"], Some("googleapis.com"))
            }
            "logzio" => regional("https://otlp-listener-{}.logz.io"),
            "signalfx" => new("https://ingest.{}.signalfx.com", &["realm"], None),
            _ => return None,
        })
    }

    pub(super) fn uses_grpc(&self) -> bool {
        !self.template.contains("://")
    }

    /// Returns `true` if the setting at `path` is no address, whatever its name suggests. Datadog's `hostname` names
    /// the sender.
    pub(super) fn is_no_address(&self, path: &[&str]) -> bool {
        path == self.setting || path == ["hostname"]
    }

    /// Returns the address that the exporter builds, if it builds one, and the node that decides it.
    pub(super) fn address<'a>(&self, settings: &'a YamlNode) -> Option<(String, &'a YamlNode)> {
        let stated = |path: &[&str]| settings.at(path).filter(|node| !node.is_null() && node.text() != Some(""));
        let is_reference = !settings.is_null() && settings.text().is_some();
        if is_reference || self.replaced_by.and_then(stated).is_some() {
            return None;
        }
        let node = stated(self.setting);
        let value = node.map_or(self.default, YamlNode::text)?;
        Some((self.template.replace("{}", value), node.unwrap_or(settings)))
    }
}
