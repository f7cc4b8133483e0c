//! Starts proxies in front of a cluster of three nodes, with the shipped configurations but without TLS, which
//! `tests/listeners` covers.

use std::net::SocketAddr;
use std::path::Path;

use crate::support::cluster::Cluster;
use crate::support::free_port;
use crate::support::proxy::{self, Proxy};

fn port_of(address: &str) -> &str {
    address.rsplit(':').next().unwrap()
}

/// Pairs each address in the shipped configurations with the real address that replaces it.
fn replacements(cluster: &Cluster) -> Vec<(String, String)> {
    let mut replacements = Vec::new();
    for slot in [1, 2, 3] {
        let admin = cluster.node(slot).admin_url.trim_start_matches("http://");
        let opamp = cluster.node(slot).opamp_addr.to_string();
        replacements.push((format!("10.0.0.{slot}:4320"), opamp));
        replacements.push((format!("10.0.0.{slot}:4321"), admin.to_owned()));
    }
    replacements
}

fn as_str_pairs(replacements: &[(String, String)]) -> Vec<(&str, &str)> {
    let pairs = replacements.iter();
    pairs.map(|(shipped, replacement)| (shipped.as_str(), replacement.as_str())).collect()
}

/// Starts nginx in front of three nodes. Returns the proxy and its address for agents.
pub(crate) fn nginx(cluster: &Cluster, dir: &Path) -> (Proxy, SocketAddr) {
    proxy::install();
    let port = free_port();
    let pid = dir.join("nginx.pid").display().to_string();
    let listen = format!("listen 127.0.0.1:{port}");
    let certificate = "ssl_certificate     /etc/ampora/proxy/cert.pem;";
    let key = "ssl_certificate_key /etc/ampora/proxy/key.pem;";
    let mut replacements = replacements(cluster);
    for (shipped, replacement) in [
        ("/run/nginx.pid", pid.as_str()),
        ("/var/log/nginx/error.log", "stderr"),
        (certificate, ""),
        (key, ""),
        ("listen      443 ssl http2", &listen),
        ("worker_processes auto", "worker_processes 2"),
        ("worker_rlimit_nofile 65536", "worker_rlimit_nofile 1024"),
        ("worker_connections 32768", "worker_connections 256"),
        // the test agents connect by IP address instead of by this name
        ("agents.example.com", "agents.example.com _"),
    ] {
        replacements.push((shipped.to_owned(), replacement.to_owned()));
    }
    let name = "nginx-cluster.conf";
    proxy::write(dir, name, &as_str_pairs(&replacements));
    let file = dir.join(name).display().to_string();
    let args = ["-p", ".", "-c", &file, "-g", "daemon off;"];
    let running = proxy::run(dir, "nginx", &args, &[port]);
    (running, SocketAddr::from(([127, 0, 0, 1], port)))
}

/// Starts `HAProxy` in front of three nodes. Returns the proxy and its address for agents.
pub(crate) fn haproxy(cluster: &Cluster, dir: &Path) -> (Proxy, SocketAddr) {
    proxy::install();
    let (agents, operators) = (free_port(), free_port());
    let tls = " ssl crt /etc/ampora/proxy/both.pem alpn h2,http/1.1 ssl-min-ver TLSv1.2";
    let mut replacements = vec![
        (tls.to_owned(), String::new()),
        ("maxconn 30000".to_owned(), "maxconn 256".to_owned()),
        ("bind :443".to_owned(), format!("bind 127.0.0.1:{agents}")),
        ("bind :8443".to_owned(), format!("bind 127.0.0.1:{operators}")),
    ];
    for slot in [1, 2, 3] {
        let shipped = format!("10.0.0.{slot}:4320 check port 4321");
        let opamp = cluster.node(slot).opamp_addr;
        let admin = port_of(&cluster.node(slot).admin_url);
        replacements.push((shipped, format!("{opamp} check port {admin}")));
    }
    let is_admin = |(shipped, _): &(String, String)| shipped.ends_with(":4321");
    replacements.extend(self::replacements(cluster).into_iter().filter(is_admin));
    let name = "haproxy-cluster.cfg";
    proxy::write(dir, name, &as_str_pairs(&replacements));
    let file = dir.join(name).display().to_string();
    let args = ["-db", "-f", &file];
    let running = proxy::run(dir, "haproxy", &args, &[agents, operators]);
    (running, SocketAddr::from(([127, 0, 0, 1], agents)))
}
