//! Finds every setting that may decide where a collector sends data or secrets, so that two releases can be compared.
//!
//! A setting counts unless it is listed as harmless. A file that the rules do not understand counts as a whole.
//!
//! A pattern in the lists stands for a setting and all below it. It names a component by its type. `*` matches any key, and
//! `|` separates alternatives.

use std::collections::BTreeSet;

use ampora_proto::config::Files;
use sha2::{Digest, Sha256};

use super::TEXT_BYTES_MAX;
use crate::address::host_and_port;
use crate::check::{self, SourceFile, walk};
use crate::secrets::{self, is_address_setting, is_encoded};
use crate::{bridge, synopsis};

/// The settings that send no data away. Their addresses count only in a component that holds a secret.
const LOCAL: [&str; 5] = [
    "exporters::debug|file|logging|nop|prometheus",
    "extensions::health_check|healthcheckv2|pprof|zpages",
    "receivers",
    "service::extensions|pipelines",
    "service::telemetry::metrics::readers::pull",
];

/// The settings that count only if they name an address, or a storage, which may be a remote one.
const HARMLESS: [&str; 5] = [
    "connectors|processors",
    "exporters::*::compression|retry_on_failure|sending_queue|timeout",
    "exporters::otlp|otlp_grpc|otlp_http|otlphttp::encoding|headers|keepalive",
    "service::telemetry::logs|metrics|traces::level",
    "service::telemetry::logs::encoding|sampling",
];

/// The fields of a bridge's resource that cannot redirect its collector.
const HARMLESS_FIELDS: [&str; 3] = ["autoscaler", "replicas", "resources"];

/// The exporters whose names do not matter, because the address alone decides who gets their data.
const OTLP_EXPORTERS: &str = "exporters::otlp|otlp_grpc|otlp_http|otlphttp";

/// One fact about where data or a secret goes. The fact may contain a credential, but its texts do not.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// The path of the setting, such as `exporters::kafka::brokers`. It is empty for a whole file.
    pub setting: String,
    /// The `HOST` or `HOST:PORT` that the setting names, if any.
    pub address: Option<String>,
    digest: [u8; 32],
}

impl Route {
    fn new(keys: &[&str], value: impl AsRef<[u8]>, address: Option<&str>) -> Self {
        let digest = keys.iter().fold(Sha256::new(), |sum, key| sum.chain_update(Sha256::digest(key)));
        let shown = |text: &str| {
            let text = ampora_redact::text(text);
            text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
        };
        let digest = digest.chain_update(Sha256::digest(value)).finalize().into();
        Self { setting: shown(&keys.join("::")), address: address.map(shown), digest }
    }
}

/// Returns the routes of files whose variables have been filled in. Files that have no route beyond those of others
/// send nothing to a new place. Takes time in proportion to the size of the files.
#[must_use]
pub fn routes(files: &Files) -> BTreeSet<Route> {
    let found = super::of(files);
    let uses = secrets::uses(files).ok().filter(|_| !found.is_incomplete);
    let signals = found.signals.iter();
    let mut routes: BTreeSet<_> = signals
        .map(|(address, signal)| Route::new(&["service", "pipelines", signal], address, Some(address)))
        .collect();
    routes.extend(found.unknown.iter().map(|id| Route::new(&["exporters", id], "", None)));
    routes.extend(uses.iter().flatten().map(|it| Route::new(&[&it.component], &it.secret, None)));
    let holders: BTreeSet<_> = uses.iter().flatten().map(|it| &*it.component).collect();
    for file in files {
        let whole_file = Route::new(&[], &file.body, None);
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
            routes.extend(is_encoded(node).then(|| whole_file.clone()));
            let Some(value) = node.text().filter(|_| !node.is_null()) else { return };
            let path: Vec<_> = path.iter().flat_map(|key| key.split("::")).collect();
            routes.extend(match &path[..] {
                _ if !is_resource => route(&path, value, &holders),
                ["spec", "config", inner @ ..] => route(inner, value, &holders),
                ["spec", field, ..] => (!HARMLESS_FIELDS.contains(field)).then(|| Route::new(&path, value, None)),
                _ => None,
            });
        });
    }
    routes
}

/// Returns the route of a collector's setting, unless the setting is harmless. `holders` are the components with a secret.
fn route(path: &[&str], value: &str, holders: &BTreeSet<&str>) -> Option<Route> {
    let [section, id, inner @ ..] = path else {
        return Some(Route::new(path, value, None));
    };
    let id: String = id.split_whitespace().collect();
    let by_type = [&[*section, id.split('/').next().unwrap_or_default()], inner].concat();
    let is_in = |patterns: &[&str]| patterns.iter().any(|pattern| covers(pattern, &by_type));
    let is_holder = holders.contains(&*format!("{section}::{id}"));
    let is_address = inner.iter().any(|key| is_address_setting(key)) && !is_plain_header(inner);
    let counts = if is_address || inner.last() == Some(&"storage") {
        is_holder || !is_in(&LOCAL)
    } else {
        // A reference in the place of a component can stand for any settings.
        inner.is_empty() && value.contains('$') || !is_in(&LOCAL) && !is_in(&HARMLESS)
    };
    let keys =
        if is_in(&[OTLP_EXPORTERS]) && !is_holder { [&[*section, "otlp"], inner].concat() } else { path.to_vec() };
    // A value below the key of an address may be a password.
    let address =
        inner.last().filter(|key| is_address && is_address_setting(key)).and_then(|_| host_and_port(value, None));
    counts.then(|| Route::new(&keys, value, address.as_deref()))
}

/// Returns `true` if a pattern matches the setting at `path`, or one above it.
fn covers(pattern: &str, path: &[&str]) -> bool {
    let mut keys = path.iter();
    pattern.split("::").all(|wanted| keys.next().is_some_and(|key| wanted.split('|').any(|it| it == "*" || it == *key)))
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
            ("gzip", "gzip, headers: {tenant: a}, sending_queue: {queue_size: 9}", false),
            ("service:\n", "connectors: {count: {logs: {seen: {description: a}}}}\nservice:\n", false),
            ("service:\n", "service:\n  telemetry: {logs: {level: debug}}\n", false),
            (
                "exporters:\n",
                "exporters:\n  otlp_grpc/2: {endpoint: '${env:GATEWAY}'}\n  debug: {verbosity: basic}\n",
                false,
            ),
            ("    metrics: {", "    metrics/host: {", false),
            ("service:\n", "service:\n  telemetry: {resource: {level: dev}}\n", true),
            ("gzip", "gzip, tls: {insecure: true}", true),
            ("gzip", "gzip, headers: {Host: b.example}", true),
            ("service:\n", "service:\n  telemetry: {logs: '${env:LOGS}'}\n", true),
            ("service:\n", "connectors: {datadog: {api: {site: b.example}}}\nservice:\n", true),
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
    fn a_route_names_its_setting_and_host_but_no_credential() {
        let text = BASE.replace("gzip", "gzip, proxy_url: 'http://ada:hunter2@b.example', proxy: {password: hunter2}");
        let (new, old) = (routes_of(&text), routes_of(BASE));
        let added: Vec<_> = new.difference(&old).map(|it| (&*it.setting, it.address.as_deref())).collect();
        let expected =
            [("exporters::otlp::proxy::password", None), ("exporters::otlp::proxy_url", Some("b.example:80"))];
        assert_eq!(added, expected);
    }

    #[test]
    fn every_change_of_a_file_for_another_agent_adds_a_route() {
        for text in ["[OUTPUT]\n    Host a.example\n", "sinks: {out: {target: a.example}}\n"] {
            assert!(!routes_of(&text.replace("a.example", "b.example")).is_subset(&routes_of(text)), "{text}");
        }
    }
}
