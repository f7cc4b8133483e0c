//! Finds every setting that decides where a collector sends data or secrets, so that two releases can be compared.
//!
//! The rules err on the side of listing too much. A file that they do not understand is listed as a whole.

use std::collections::BTreeSet;

use ampora_proto::config::Files;
use sha2::{Digest, Sha256};

use super::LOCAL_EXPORTERS;
use crate::check::{self, SourceFile, walk};
use crate::secrets::{self, is_address_setting, is_encoded};
use crate::{bridge, synopsis};

/// The fields of a bridge's resource that cannot redirect its collector.
const HARMLESS_FIELDS: [&str; 3] = ["autoscaler", "replicas", "resources"];

/// The extensions that only listen at their endpoint. Every setting of any other extension counts.
const LISTENERS: [&str; 4] = ["health_check", "healthcheckv2", "pprof", "zpages"];

/// The exporters whose addresses are all known. Every setting of any other exporter counts, except for [`TUNING`].
const OTLP_EXPORTERS: [&str; 4] = ["otlp", "otlp_grpc", "otlp_http", "otlphttp"];

/// The settings that most exporters share, and that decide only how they send.
const TUNING: [&str; 4] = ["compression", "retry_on_failure", "sending_queue", "timeout"];

/// The digest of one fact about where data or a secret goes. The fact itself may contain a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route([u8; 32]);

impl Route {
    fn of<'a>(texts: impl IntoIterator<Item = &'a str>) -> Self {
        Self(
            texts.into_iter().fold(Sha256::new(), |sum, text| sum.chain_update(Sha256::digest(text))).finalize().into(),
        )
    }
}

/// Returns the routes of files whose variables have been filled in. Files that have no route beyond those of others
/// send nothing to a new place. Takes time in proportion to the size of the files.
#[must_use]
pub fn routes(files: &Files) -> BTreeSet<Route> {
    let found = super::of(files);
    let uses = secrets::uses(files).ok().filter(|_| !found.is_incomplete);
    let mut routes: BTreeSet<_> = found.signals.iter().map(|(address, signal)| Route::of([address, *signal])).collect();
    routes.extend(found.unknown.iter().map(|id| Route::of([&**id])));
    routes.extend(uses.iter().flatten().map(|it| Route::of(["secret", &it.secret, &it.component])));
    let holders: BTreeSet<_> = uses.iter().flatten().map(|it| &*it.component).collect();
    for file in files {
        let whole_file = Route(Sha256::digest(&file.body).into());
        let is_for_collector = || check::merged(&[SourceFile { name: &file.name, body: &file.body }]).is_some();
        let root =
            synopsis::parse(&file.body).filter(|it| uses.is_some() && (bridge::is_resource(it) || is_for_collector()));
        let Some(root) = root else {
            routes.insert(whole_file);
            continue;
        };
        let is_resource = bridge::is_resource(&root);
        walk(&root, &mut Vec::new(), &mut |path, node| {
            // A collector decodes such a key or value, so it can be any setting.
            routes.extend(is_encoded(node).then_some(whole_file));
            let Some(value) = node.text().filter(|_| !node.is_null()) else { return };
            let path: Vec<_> = path.iter().flat_map(|key| key.split("::")).collect();
            let setting = match &path[..] {
                ["spec", "config", inner @ ..] if is_resource => setting(inner, value, &found.unknown, &holders),
                ["spec", field, ..] if is_resource => (!HARMLESS_FIELDS.contains(field)).then(|| path.clone()),
                _ if is_resource => None,
                _ => setting(&path, value, &found.unknown, &holders),
            };
            routes.extend(setting.map(|keys| Route::of(keys.into_iter().chain([value]))));
        });
    }
    routes
}

/// Returns the keys by which a collector's setting is compared, if it can decide where data or a secret goes. `unknown`
/// are the exporters without a readable address, and `holders` the components with a secret.
fn setting<'a>(
    path: &[&'a str],
    value: &str,
    unknown: &BTreeSet<String>,
    holders: &BTreeSet<&str>,
) -> Option<Vec<&'a str>> {
    let [section, id, inner @ ..] = path else {
        return Some(path.to_vec());
    };
    let id: String = id.split_whitespace().collect();
    let kind = id.split('/').next().unwrap_or_default();
    // A reference in the place of a component can stand for any settings.
    let is_opaque = inner.is_empty() && value.contains('$') || *section == "exporters" && unknown.contains(&id);
    let is_address = inner.iter().any(|key| is_address_setting(key)) && !is_plain_header(inner);
    let is_tuning = inner.first().is_some_and(|key| TUNING.contains(key));
    let is_remote_exporter = *section == "exporters" && !LOCAL_EXPORTERS.contains(&kind);
    let is_listed = match *section {
        _ if is_opaque => true,
        // A queue's storage may be a remote one.
        _ if is_remote_exporter
            && (inner.last() == Some(&"storage") || !OTLP_EXPORTERS.contains(&kind) && !is_tuning) =>
        {
            true
        }
        "extensions" if !LISTENERS.contains(&kind) => true,
        _ if holders.contains(&*format!("{section}::{id}")) => is_address,
        // The name of an exporter does not matter.
        _ if is_remote_exporter => return is_address.then(|| inner.to_vec()),
        "extensions" => is_address && inner != ["endpoint"],
        "processors" => is_address,
        // The resource becomes the agent's labels, which choose its group and fill its files.
        "service" => id == "telemetry" && (is_address || inner.first() == Some(&"resource")),
        _ => false,
    };
    is_listed.then(|| path.to_vec())
}

fn is_plain_header(path: &[&str]) -> bool {
    matches!(path, [.., "headers", name] if !name.eq_ignore_ascii_case("host"))
}

#[cfg(test)]
mod tests {
    use ampora_proto::config::File;

    use super::*;

    const BASE: &str = "\
receivers: {otlp: {protocols: {grpc: {endpoint: 'localhost:4317'}}}, nginx: {endpoint: 'http://localhost/status'}}
processors: {batch: {timeout: 1s}}
exporters:
  otlphttp: {endpoint: 'https://a.example/one', timeout: 5s, headers: {key: '${ampora:secret.key}'}}
  otlp: {endpoint: '${env:GATEWAY}', compression: gzip}
  awss3: {s3uploader: {s3_bucket: ours}}
extensions: {health_check: {endpoint: 'localhost:13133'}, oauth2client: {token_url: 'https://id.example'}}
service:
  pipelines:
    logs: {receivers: [otlp], exporters: [otlphttp, awss3]}
    metrics: {receivers: [nginx], exporters: [otlp]}
";

    fn routes_of(text: &str) -> BTreeSet<Route> {
        let file = File { name: String::new(), content_type: "text/yaml".to_owned(), body: text.to_owned().into() };
        routes(&Files::new(vec![file]).unwrap())
    }

    #[test]
    fn only_a_setting_that_can_redirect_data_or_a_secret_adds_a_route() {
        for (old, new, adds_route) in [
            ("timeout: 1s", "timeout: 2s", false),
            ("timeout: 5s", "timeout: 9s", false),
            ("gzip", "zstd", false),
            ("localhost:4317", "0.0.0.0:4317", false),
            ("localhost:13133", "localhost:13134", false),
            ("[otlphttp, awss3]", "[otlphttp]", false),
            ("a.example", "b.example", true),
            ("/one", "/two", true),
            ("timeout: 5s", "proxy_url: 'https://b.example'", true),
            ("timeout: 5s", "traces_endpoint: 'https://b.example'", true),
            ("env:GATEWAY", "env:OTHER", true),
            ("ours", "theirs", true),
            ("id.example", "b.example", true),
            ("exporters: [otlp]", "exporters: [otlphttp]", true),
            ("/status'", "/status', headers: {key: '${ampora:secret.key}'}", true),
            ("timeout: 5s", "!!binary dGltZW91dA==: 9s", true),
            ("timeout: 5s", "sending_queue: {storage: db_storage}", true),
            ("exporters:\n", "exporters:\n  awss3/unused: {s3uploader: {s3_bucket: theirs}}\n", true),
            ("extensions: {", "extensions: {redis_storage: {endpoint: 'b.example:6379'}, ", true),
            (
                "extensions: {",
                "extensions: {opamp: {agent_description: {non_identifying_attributes: {env: dev}}}, ",
                true,
            ),
            ("processors: {", "processors: {remotetap: {endpoint: '0.0.0.0:12001'}, ", true),
            ("service:\n", "service:\n  telemetry: {resource: {env: dev}}\n", true),
            ("service:\n", "service:\n  telemetry: {logs: {processors: [{endpoint: b.example}]}}\n", true),
        ] {
            assert!(BASE.contains(old), "{old}");
            assert_eq!(!routes_of(&BASE.replace(old, new)).is_subset(&routes_of(BASE)), adds_route, "{new}");
        }
    }

    #[test]
    fn every_change_of_a_file_for_another_agent_adds_a_route() {
        for text in ["[OUTPUT]\n    Host a.example\n", "sinks: {out: {target: a.example}}\n"] {
            assert!(!routes_of(&text.replace("a.example", "b.example")).is_subset(&routes_of(text)), "{text}");
        }
    }
}
