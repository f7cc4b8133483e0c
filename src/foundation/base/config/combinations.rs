//! Checks that involve several keys: invalid combinations, and listeners that would be exposed
//! without an explicit choice of protection.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use super::{
    Config, USUAL_HEARTBEAT_INTERVAL,
    problem::{ConfigProblem, SettingSource},
    sections::{JoinBy, TlsSection},
};

/// Maps the name of each key that is set to the place where it was set.
pub(super) type Origins = BTreeMap<&'static str, SettingSource>;

/// Returns all problems that prevent a node from starting with this configuration.
pub(super) fn check(config: &Config, origins: &Origins, opens_listeners: bool) -> Vec<ConfigProblem> {
    let mut problems = Vec::new();
    let mut report = |key: &str, text: String| {
        problems.push(ConfigProblem { origin: origins.get(key).cloned(), text });
    };
    let is_set = |key: &str| origins.contains_key(key);
    if opens_listeners {
        check_listeners(config, &is_set, &mut report);
    }
    for (listener, tls) in [("opamp", &config.opamp.tls), ("admin", &config.admin.tls)] {
        if let Some(MissingKey { missing, present }) = missing_tls_key(tls) {
            let present_key = format!("{listener}.tls.{present}");
            report(&present_key, format!("`{present_key}` needs `{listener}.tls.{missing}` as well"));
        }
    }
    check_join(config, &mut report);
    if let Some(text) = seeds_problem(config) {
        report("cluster.seeds", text.to_owned());
    }
    if let Some(text) = config.backup.problem() {
        report("backup.s3.bucket", text.to_owned());
    }
    if let Some((key, text)) = config.oidc.problem(config.admin.public_url.is_some()) {
        report(key, text.to_owned());
    }
    if config.postgres.read_url.is_some() && config.postgres.url.is_none() {
        let text = "`postgres.read_url` needs `postgres.url`: nothing would be written";
        report("postgres.read_url", text.to_owned());
    }
    problems
}

/// Returns warnings about settings that are valid but probably unintended.
pub(super) fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    let interval = config.opamp.heartbeat_interval.unwrap_or(USUAL_HEARTBEAT_INTERVAL);
    let window = config.opamp.heartbeat_window;
    if window <= interval {
        warnings.push(format!(
            "`opamp.heartbeat_window_seconds` is {}, not longer than the interval of {} seconds: \
             healthy agents will be shown as stale",
            window.as_secs(),
            interval.as_secs()
        ));
    }
    let endpoint = config.backup.s3.endpoint.as_ref();
    if endpoint.is_some_and(|url| url.scheme() == "http") {
        warnings.push("backups are sent unencrypted: `backup.s3.endpoint` is not https".to_owned());
    }
    let admin = &config.admin;
    if !is_loopback(admin.listen) && admin.insecure && !admin.tls.is_configured() {
        let listen = config.admin.listen;
        warnings.push(format!("tokens are sent unencrypted: `admin.listen` is {listen} without TLS"));
    }
    warnings
}

/// Returns a warning for each key that differs from its default, but has no effect without another one.
pub(super) fn without_effect(config: &Config, origins: &Origins) -> Vec<String> {
    let has_bucket = config.backup.s3.bucket.is_some();
    // Each entry has a prefix of key names, the key that those keys need, and whether the needed key is set.
    let needs = [
        ("admin.proxy_auth", "`admin.trusted_proxies`", !config.admin.trusted_proxies.is_empty()),
        ("backup.keep", "`backup.directory` or `backup.s3`", has_bucket || config.backup.directory.is_some()),
        ("backup.s3.", "`backup.s3.bucket`", has_bucket),
        ("oidc.", "`oidc.issuer`", config.oidc.issuer.is_some()),
        ("postgres.", "`postgres.url`", config.postgres.url.is_some()),
    ];
    let defaults = Config::default();
    let changed = super::keys().filter(|key| key.display(config) != key.display(&defaults));
    let warnings = changed.filter_map(|key| {
        let (_, needed, _) = needs.iter().find(|(start, _, is_set)| !is_set && key.name.starts_with(start))?;
        Some(format!("{}: `{}` has no effect without {needed}", origins.get(key.name.as_str())?, key.name))
    });
    warnings.collect()
}

/// Checks that `cluster.join_token_file` is only used when `cluster.join` is an address.
fn check_join(config: &Config, report: &mut impl FnMut(&str, String)) {
    let has_token_file = config.cluster.join_token_file.is_some();
    match (&config.cluster.join, has_token_file) {
        (Some(JoinBy::Token(_)), true) => report(
            "cluster.join_token_file",
            "`cluster.join` already holds a join token: remove `cluster.join_token_file`".to_owned(),
        ),
        (None, true) => report(
            "cluster.join_token_file",
            "`cluster.join_token_file` needs `cluster.join`, the address of a member".to_owned(),
        ),
        // An existing member needs no token to find its peers at an address.
        (Some(JoinBy::Address(_)), _) | (Some(JoinBy::Token(_)) | None, false) => {}
    }
}

/// Returns an error message if `cluster.seeds` and its related keys are incomplete or in conflict.
fn seeds_problem(config: &Config) -> Option<&'static str> {
    let cluster = &config.cluster;
    let advertised = config.peer.advertise.as_ref();
    if cluster.seeds.is_empty() {
        cluster.secret.as_ref().map(|_| "`cluster.secret` needs `cluster.seeds`")
    } else if cluster.secret.is_none() {
        Some("`cluster.seeds` needs `cluster.secret` or `cluster.secret_file`")
    } else if cluster.join.is_some() {
        Some("`cluster.seeds` replaces `cluster.join`: set only one of them")
    } else if config.node.id.is_some() {
        Some("`cluster.seeds` excludes `node.id`: a node that lost its disk needs a new id")
    } else if advertised.is_none_or(|advertised| !cluster.seeds.contains(advertised)) {
        Some("`cluster.seeds` must contain the `peer.advertise` of this node")
    } else {
        None
    }
}

/// Checks that no listener is exposed by accident, and that no two listeners use the same address.
fn check_listeners(config: &Config, is_set: &impl Fn(&str) -> bool, report: &mut impl FnMut(&str, String)) {
    let opamp = &config.opamp;
    let admin = &config.admin;
    let metrics = &config.metrics;
    if !is_loopback(opamp.listen) && opamp.auth.is_none() {
        report(
            "opamp.listen",
            format!(
                "`opamp.listen` is {}, which is reachable from the network: set `opamp.auth` to \
                 `open` or `token`, even with TLS",
                opamp.listen
            ),
        );
    }
    if is_loopback(opamp.listen) && opamp.auth.is_none() && !opamp.trusted_proxies.is_empty() {
        let text = "`opamp.trusted_proxies` exposes the listener to remote clients: set `opamp.auth` to \
             `token`, or to `open` if the proxy authenticates agents";
        report("opamp.trusted_proxies", text.to_owned());
    }
    if !is_loopback(admin.listen) && !admin.insecure && !admin.tls.is_configured() {
        report(
            "admin.listen",
            format!(
                "`admin.listen` is {}, which is reachable from the network: protect it with \
                 `admin.tls.cert_file`, or set `admin.insecure: true`",
                admin.listen
            ),
        );
    }
    if let Some(listen) = metrics.listen
        && !is_loopback(listen)
        && !(metrics.insecure || admin.insecure)
    {
        report(
            "metrics.listen",
            format!(
                "`metrics.listen` is {listen}, which is reachable from the network without a \
                 token: set `metrics.insecure: true`"
            ),
        );
    }
    let mut earlier_listeners: Vec<(&str, SocketAddr)> = Vec::new();
    let listeners = [
        ("opamp.listen", Some(opamp.listen)),
        ("admin.listen", Some(admin.listen)),
        ("peer.listen", Some(config.peer.listen)),
        ("metrics.listen", metrics.listen),
    ];
    for (key, listen) in listeners {
        let Some(listen) = listen.filter(|listen| listen.port() != 0) else {
            continue;
        };
        if let Some((other, _)) = earlier_listeners.iter().find(|(_, address)| addresses_overlap(*address, listen)) {
            // Report the problem at the key that was set explicitly, not at the key that has its default.
            let blamed_key = if is_set(key) { key } else { *other };
            report(blamed_key, format!("`{key}` and `{other}` are both {listen}"));
        }
        earlier_listeners.push((key, listen));
    }
}

/// Returns whether binding one of the addresses would prevent binding the other.
fn addresses_overlap(a: SocketAddr, b: SocketAddr) -> bool {
    a.port() == b.port()
        && a.is_ipv4() == b.is_ipv4()
        && (a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified())
}

fn is_loopback(listen: SocketAddr) -> bool {
    let ip: IpAddr = listen.ip().to_canonical();
    ip.is_loopback()
}

/// A key that is missing, and the present one that requires it.
struct MissingKey {
    missing: &'static str,
    present: &'static str,
}

fn missing_tls_key(tls: &TlsSection) -> Option<MissingKey> {
    match (&tls.cert_file, &tls.key_file, &tls.client_ca_file) {
        (Some(_), None, _) => Some(MissingKey { missing: "key_file", present: "cert_file" }),
        (None, Some(_), _) => Some(MissingKey { missing: "cert_file", present: "key_file" }),
        (None, None, Some(_)) => Some(MissingKey { missing: "cert_file", present: "client_ca_file" }),
        (Some(_), Some(_), _) | (None, None, None) => None,
    }
}
