//! Reads the network addresses in the settings of components.

/// Returns the host of an address or URL.
pub(crate) fn host(endpoint: &str) -> &str {
    let rest = endpoint.split_once("://").map_or(endpoint, |(_, rest)| rest.trim_start_matches('/'));
    let rest = rest.split(['/', '?']).next().unwrap_or(rest);
    let rest = rest.rsplit_once('@').map_or(rest, |(_, host)| host);
    if let Some((address, _)) = rest.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        return address;
    }
    rest.rsplit_once(':').map_or(rest, |(host, _)| host)
}
