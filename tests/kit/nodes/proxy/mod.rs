//! Runs nginx and `HAProxy` with the configurations that are shipped in `deploy/proxy`.
//!
//! Each function installs the proxies if they are missing, copies a configuration into `dir`, applies replacements to
//! it, and waits until the proxy accepts connections. It panics if a text to be replaced is missing.

pub mod cluster;

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use crate::{Output, Process, eventually, source};

/// Starts nginx with the configuration `name`. The replacements must make it listen on `port`.
pub fn nginx(dir: &Path, name: &str, port: u16, replacements: &[(&str, &str)]) -> Process {
    let pid = dir.join("nginx.pid").display().to_string();
    let unprivileged = [
        ("/run/nginx.pid", pid.as_str()),
        ("/var/log/nginx/error.log", "stderr"),
        ("worker_processes auto", "worker_processes 2"),
        ("worker_rlimit_nofile 65536", "worker_rlimit_nofile 1024"),
        ("worker_connections 32768", "worker_connections 256"),
    ];
    let file = write(dir, name, &[&unprivileged, replacements].concat());
    run(dir, &["nginx", "-p", ".", "-c", &file, "-g", "daemon off;"], &[port])
}

/// Starts `HAProxy` with the configuration `name`, on these ports for agents and for operators.
pub fn haproxy(dir: &Path, name: &str, ports: [u16; 2], replacements: &[(&str, &str)]) -> Process {
    let [agents, operators] = ports.map(|port| format!("bind 127.0.0.1:{port}"));
    let unprivileged = [("maxconn 30000", "maxconn 400"), ("bind :443", &agents), ("bind :8443", &operators)];
    let file = write(dir, name, &[&unprivileged, replacements].concat());
    run(dir, &["haproxy", "-db", "-f", &file], &ports)
}

/// Writes a configuration, and returns its path.
fn write(dir: &Path, name: &str, replacements: &[(&str, &str)]) -> String {
    let mut text = fs::read_to_string(source("deploy/proxy").join(name)).unwrap();
    for (shipped, replacement) in replacements {
        assert!(text.contains(shipped), "{name} has no {shipped}");
        text = text.replace(shipped, replacement);
    }
    fs::write(dir.join(name), text).unwrap();
    dir.join(name).display().to_string()
}

fn run(dir: &Path, words: &[&str], ports: &[u16]) -> Process {
    Output::of(&mut Command::new(source("tests/kit/nodes/proxy/install.sh"))).succeeded();
    let proxy = Process::with_children(dir, "proxy", &[&["PATH=/usr/sbin:/usr/bin:/sbin:/bin"], words].concat());
    for port in ports {
        eventually("the proxy accepts connections", || {
            proxy.assert_running();
            TcpStream::connect(("127.0.0.1", *port))
        });
    }
    proxy
}
