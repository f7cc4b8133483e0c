//! Locates the local node's admin listener and admin token, which CLI commands need in order to connect.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
};

use url::Url;

use super::Config;
use crate::loopback::has_loopback_host;

/// Maximum size of `node.json`, which only holds a few addresses.
const NODE_FILE_BYTES_MAX: u64 = 64 * 1024;

/// The node that a command connects to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TargetNode {
    /// The base URL of the node's REST API.
    pub url: String,
    /// The file with the initial admin token. Only set for loopback URLs, so that the token never
    /// leaves this machine.
    pub token_file: Option<PathBuf>,
    /// The certificate of the admin listener, if the target is the local node and uses TLS.
    pub certificate_file: Option<PathBuf>,
}

/// Returns the file that holds the initial admin token of a node.
pub fn admin_token_path(data_dir: &Path) -> PathBuf {
    data_dir.join("admin.token")
}

/// Locates the node by `url`, by `node.json` in the data directory, or by `admin.listen`, in that
/// order.
///
/// A running node writes its address to `node.json`, because it may have been started with other
/// flags or with port 0.
pub fn locate_admin(config: &Config, url: Option<&str>) -> TargetNode {
    let listener = local_listener(config);
    let url = match url {
        Some(url) => url.trim_end_matches('/').to_owned(),
        None => {
            let scheme = if listener.certificate_file.is_some() { "https" } else { "http" };
            format!("{scheme}://{}", connect_address(listener.address))
        }
    };
    let loopback_port = loopback_port(&url);
    let token_file = loopback_port.map(|_| admin_token_path(&config.node.data_dir));
    let is_local_node = url == format!("https://{}", connect_address(listener.address))
        || loopback_port == Some(listener.address.port());
    let certificate_file = if is_local_node { listener.certificate_file } else { None };
    TargetNode { url, token_file, certificate_file }
}

/// The admin listener of the local node.
struct LocalListener {
    address: SocketAddr,
    certificate_file: Option<PathBuf>,
}

fn local_listener(config: &Config) -> LocalListener {
    let node_file = config.node.data_dir.join("node.json");
    read_node_file(&node_file).unwrap_or_else(|| LocalListener {
        address: config.admin.listen,
        certificate_file: config.admin.tls.cert_file.clone(),
    })
}

fn read_node_file(path: &Path) -> Option<LocalListener> {
    let length = std::fs::metadata(path).ok()?.len();
    if length > NODE_FILE_BYTES_MAX {
        return None;
    }
    let node: serde_json::Value = serde_json::from_slice(&std::fs::read(path).ok()?).ok()?;
    let certificate_file = node.get("admin_certificate");
    Some(LocalListener {
        address: node.get("admin_address")?.as_str()?.parse().ok()?,
        certificate_file: certificate_file.and_then(|path| path.as_str().map(PathBuf::from)),
    })
}

/// Returns the address to connect to. An unspecified listen address (`0.0.0.0` or `::`) becomes loopback.
fn connect_address(listen: SocketAddr) -> SocketAddr {
    let ip = match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
        IpAddr::V4(_) | IpAddr::V6(_) => listen.ip(),
    };
    SocketAddr::new(ip, listen.port())
}

/// Returns the port of `url`, or `None` if its host is not a loopback address.
fn loopback_port(url: &str) -> Option<u16> {
    Url::parse(url).ok().filter(has_loopback_host)?.port_or_known_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(listen: &str, data_dir: &Path) -> Config {
        let mut config = Config::default();
        config.admin.listen = listen.parse().unwrap();
        config.node.data_dir = data_dir.to_owned();
        config
    }

    #[test]
    fn local_admin_token_is_only_sent_to_loopback_urls() {
        let config = config("0.0.0.0:4321", Path::new("/d"));
        let token_of = |url: Option<&str>| locate_admin(&config, url).token_file;
        assert_eq!(locate_admin(&config, None).url, "http://127.0.0.1:4321");
        let token = Some(PathBuf::from("/d/admin.token"));
        for url in ["http://127.0.0.1:1", "http://localhost:1/", "http://[::1]:1", "https://127.1.2.3"] {
            assert_eq!(token_of(Some(url)), token, "{url}");
        }
        for url in [
            "http://10.0.0.1:4321",
            "http://localhost.example",
            "http://127.0.0.1.example",
            "http://127.0.0.1@evil.example",
            "localhost:4321",
            "",
        ] {
            assert_eq!(token_of(Some(url)), None, "{url}");
        }
    }

    #[test]
    fn node_file_overrides_the_configured_address() {
        let dir = tempfile::tempdir().unwrap();
        for listen in ["127.0.0.1:0", "127.0.0.1:5000"] {
            let config = config(listen, dir.path());
            let url = format!("http://{listen}");
            assert_eq!(locate_admin(&config, None).url, url);
            let node_file = dir.path().join("node.json");
            let contents = r#"{"pid": 1, "admin_address": "0.0.0.0:39001"}"#;
            std::fs::write(&node_file, contents).unwrap();
            assert_eq!(locate_admin(&config, None).url, "http://127.0.0.1:39001");
            std::fs::write(&node_file, "{").unwrap();
            assert_eq!(locate_admin(&config, None).url, url);
            let contents = r#"{"admin_address": "[::]:39001", "admin_certificate": "/c.pem"}"#;
            std::fs::write(&node_file, contents).unwrap();
            let target = locate_admin(&config, None);
            assert_eq!(target.url, "https://[::1]:39001");
            assert_eq!(target.certificate_file, Some(PathBuf::from("/c.pem")));
            std::fs::remove_file(&node_file).unwrap();
        }
    }

    #[test]
    fn local_certificate_is_only_trusted_for_the_local_node() {
        let mut config = config("0.0.0.0:4321", Path::new("/d"));
        config.admin.tls.cert_file = Some(PathBuf::from("/c.pem"));
        let has_certificate = |url| locate_admin(&config, url).certificate_file.is_some();
        assert_eq!(locate_admin(&config, None).url, "https://127.0.0.1:4321");
        for url in ["https://localhost:4321", "https://127.0.0.1:4321/"] {
            assert!(has_certificate(Some(url)), "{url}");
        }
        assert!(has_certificate(None));
        for url in ["https://localhost:4322", "https://192.0.2.1:4321", "x"] {
            assert!(!has_certificate(Some(url)), "{url}");
        }
    }
}
