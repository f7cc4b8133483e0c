//! Starts proxies in front of a cluster of three nodes, without TLS, which `tests/system/listeners` covers.

use std::net::SocketAddr;
use std::path::Path;

use crate::{Cluster, Process, free_port};

/// Starts nginx. Returns the proxy and its address for agents.
pub fn nginx(cluster: &Cluster, dir: &Path) -> (Process, SocketAddr) {
    let port = free_port();
    let listen = format!("listen 127.0.0.1:{port}");
    let mut replacements = vec![
        ("ssl_certificate     /etc/ampora/proxy/cert.pem;", ""),
        ("ssl_certificate_key /etc/ampora/proxy/key.pem;", ""),
        ("listen      443 ssl http2", &listen),
        // The agents of the tests connect by IP address instead of by this name.
        ("agents.example.com", "agents.example.com _"),
    ];
    let addresses = addresses(cluster);
    replacements.extend(addresses.iter().map(|(shipped, real)| (shipped.as_str(), real.as_str())));
    (super::nginx(dir, "nginx-cluster.conf", port, &replacements), SocketAddr::from(([127, 0, 0, 1], port)))
}

/// Starts `HAProxy`. Returns the proxy and its address for agents.
pub fn haproxy(cluster: &Cluster, dir: &Path) -> (Process, SocketAddr) {
    haproxy_with_spares(cluster, dir, &[])
}

/// The ports of a node that will join later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpareNode {
    /// The port for agents.
    pub opamp: u16,
    /// The port for operators and health checks.
    pub admin: u16,
}

/// Like [`haproxy`], but also sends agents to further nodes as soon as those are ready.
pub fn haproxy_with_spares(cluster: &Cluster, dir: &Path, spares: &[SpareNode]) -> (Process, SocketAddr) {
    let ports = [free_port(), free_port()];
    let mut replacements = vec![(" ssl crt /etc/ampora/proxy/both.pem alpn h2,http/1.1 ssl-min-ver TLSv1.2", "")];
    let first_server = "server node1 10.0.0.1:4320 check port";
    let servers = spares
        .iter()
        .map(|SpareNode { opamp, admin }| format!("server spare{opamp} 127.0.0.1:{opamp} check port {admin}\n"));
    let servers = servers.collect::<String>() + first_server;
    replacements.push((first_server, &servers));
    let checks = [1, 2, 3].map(|slot| {
        let check = |port| format!("10.0.0.{slot}:4320 check port {port}");
        (check(4321), check(cluster[slot].admin_addr.port()))
    });
    let addresses = addresses(cluster);
    replacements.extend(checks.iter().chain(&addresses).map(|(shipped, real)| (shipped.as_str(), real.as_str())));
    (super::haproxy(dir, "haproxy-cluster.cfg", ports, &replacements), SocketAddr::from(([127, 0, 0, 1], ports[0])))
}

/// Pairs each address in the shipped configurations with the real address that replaces it.
fn addresses(cluster: &Cluster) -> Vec<(String, String)> {
    let of_slot = |slot| {
        let listeners = [(4320, cluster[slot].opamp_addr), (4321, cluster[slot].admin_addr)];
        listeners.map(|(port, real)| (format!("10.0.0.{slot}:{port}"), real.to_string()))
    };
    (1..=3).flat_map(of_slot).collect()
}
