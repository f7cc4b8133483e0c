//! Finds the values of an adopted configuration that may be right only on the host of the adopted agent.

use std::net::IpAddr;

use ampora_redact::REPLACEMENT;

use super::setting::SettingValue;
use super::{LIST_LEN_MAX, RedactedLabels, ReportForm};
use crate::address::host;

/// The labels whose values identify a host or a process.
const IDENTIFYING_LABELS: [&str; 8] = [
    "container.id",
    "host.id",
    "host.ip",
    "host.name",
    "k8s.node.name",
    "k8s.pod.name",
    "k8s.pod.uid",
    "service.instance.id",
];

/// Endings of the names of settings that hold an address.
const ADDRESS_KEY_ENDINGS: [&str; 8] =
    ["address", "brokers", "endpoint", "endpoints", "host", "hosts", "targets", "url"];

/// Returns a warning for each setting with a host-specific value. A warning does not quote the value.
pub(super) fn warnings(root: &mut SettingValue, form: ReportForm, labels: &RedactedLabels) -> Vec<String> {
    let identity = IDENTIFYING_LABELS.iter().filter_map(|name| labels.get(*name)).map(|value| &**value);
    let identity: Vec<_> = identity.filter(|value| !is_host_independent(value)).collect();
    let is_label = |text: &str| !matches!(text, "" | REPLACEMENT) && labels.values().any(|label| **label == *text);
    let mut warnings = Vec::new();
    root.visit_texts(&[], &mut |path, text| {
        let is_resolved = form == ReportForm::Decoded;
        let is_own_resource = matches!(path, ["service", "telemetry", "resource", ..]);
        let reason = if matches!(path, ["service", "extensions" | "pipelines", ..]) || warnings.len() > LIST_LEN_MAX {
            return;
        } else if identity.iter().any(|name| contains_word(text, name)) {
            "holds the name or the ID of this agent's host"
        } else if (is_resolved || is_own_resource) && is_label(text) {
            "equals a label of this agent, and may differ for others"
        } else if is_resolved && is_address(path, text) {
            "holds an address, which may differ on other hosts"
        } else if is_resolved && is_absolute_path(path, text) {
            "holds a path, which may differ on other hosts"
        } else if matches!(path, ["receivers" | "extensions", ..]) && is_specific_ip(text) {
            "holds an IP address, which may belong to this agent's host"
        } else {
            return;
        };
        let warning = format!("the setting {} {reason}", path.join("::"));
        if warnings.last() != Some(&warning) {
            warnings.push(warning);
        }
    });
    warnings
}

/// Returns whether a host name or an address means the same everywhere.
fn is_host_independent(host: &str) -> bool {
    matches!(host, "" | "localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback() || ip.is_unspecified())
}

/// Returns whether `word` occurs in a text, other than as part of a longer word.
fn contains_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(at, _)| {
        !text[..at].ends_with(char::is_alphanumeric) && !text[at + word.len()..].starts_with(char::is_alphanumeric)
    })
}

fn is_specific_ip(text: &str) -> bool {
    [text, host(text)].iter().any(|host| host.parse::<IpAddr>().is_ok() && !is_host_independent(host))
}

fn is_address(path: &[&str], text: &str) -> bool {
    let has_address_key = path.last().is_some_and(|key| ADDRESS_KEY_ENDINGS.iter().any(|end| key.ends_with(end)));
    let is_url = text.contains("://") && !text.contains(' ');
    (has_address_key || is_url) && !is_host_independent(host(text)) || is_specific_ip(text)
}

fn is_absolute_path(path: &[&str], text: &str) -> bool {
    let is_url_path = path.last().is_some_and(|key| key.ends_with("url_path") || *key == "metrics_path");
    let is_on_windows = text.starts_with(r"\\") || matches!(text.as_bytes(), [_, b':', b'\\' | b'/', ..]);
    !is_url_path && (text.starts_with('/') || text.starts_with("unix:") || is_on_windows)
}
