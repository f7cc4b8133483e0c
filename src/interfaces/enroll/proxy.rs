//! Finds the HTTP proxy for reaching the cluster in the environment. A systemd service does not inherit that
//! environment, so the variables have to be passed on to it.

use std::net::Ipv6Addr;

use ampora_base::loopback::has_loopback_host;
use hyper_util::client::proxy::matcher::Matcher;
use url::Url;

use crate::{Environment, variable};

/// The proxy for one URL.
pub struct Proxy {
    /// The value of the variable that names it, which may contain a password.
    pub address: String,
    /// The variables that a supervisor reads, with their values.
    variables: Vec<(&'static str, String)>,
}

impl Proxy {
    /// Returns the proxy through which an HTTP or HTTPS URL is reached. Like the stock supervisor, it ignores empty
    /// variables, and uses no proxy for its own machine.
    pub fn for_url(url: &Url, environment: &Environment) -> Option<Self> {
        let variable = |name: &str| variable(environment, name).or_else(|| variable(environment, &name.to_lowercase()));
        // The stock supervisor does not know `ALL_PROXY`.
        let [http, https] = ["HTTP_PROXY", "HTTPS_PROXY"].map(|name| variable(name).or_else(|| variable("ALL_PROXY")));
        let no_proxy = variable("NO_PROXY");
        let address = if url.scheme() == "https" { https } else { http }?;
        let exceptions = exceptions_for(no_proxy.unwrap_or_default(), url.port_or_known_default()?);
        Matcher::builder().all(address).no(exceptions).build().intercept(&url.as_str().parse().ok()?)?;
        if has_loopback_host(url) {
            return None;
        }
        let variables = [("HTTP_PROXY", http), ("HTTPS_PROXY", https), ("NO_PROXY", no_proxy)].into_iter();
        let variables = variables.filter_map(|(name, value)| Some((name, value?.to_owned()))).collect();
        Some(Self { address: address.to_owned(), variables })
    }

    /// Returns the names of the variables. Their values may contain a password.
    pub(super) fn names(&self) -> String {
        Vec::from_iter(self.variables.iter().map(|(name, _)| *name)).join(", ")
    }

    /// Returns the variables as the text of an `EnvironmentFile` of systemd.
    pub(super) fn environment_file(&self) -> String {
        let escaped = |value: &str| value.replace('\\', r"\\").replace('"', "\\\"");
        self.variables.iter().map(|(name, value)| format!("{name}=\"{}\"\n", escaped(value))).collect()
    }
}

/// Rewrites `NO_PROXY` for [`Matcher`], which lacks three forms that Go accepts: `*.DOMAIN`, `HOST:PORT`, and `*` for IP
/// addresses. See `findings/hyper-and-go-disagree-on-no-proxy.sh`.
fn exceptions_for(no_proxy: &str, port: u16) -> String {
    let port_suffix = format!(":{port}");
    let entries = no_proxy.split(',').map(str::trim).map(|entry| {
        if entry == "*" {
            "*,0.0.0.0/0,::/0"
        } else if entry.parse::<Ipv6Addr>().is_ok() {
            entry
        } else {
            let host = entry.strip_suffix(&port_suffix).unwrap_or(entry).trim_matches(['[', ']']);
            host.strip_prefix("*.").unwrap_or(host)
        }
    });
    Vec::from_iter(entries).join(",").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_proxy_on_the_way_to_the_cluster_is_passed_on() {
        for (url, variables, expected) in [
            (
                "https://a.example",
                &[("https_proxy", "p:1"), ("NO_PROXY", "b")][..],
                "HTTPS_PROXY=\"p:1\"\nNO_PROXY=\"b\"\n",
            ),
            ("http://a.example", &[("ALL_PROXY", "p:1")], "HTTP_PROXY=\"p:1\"\nHTTPS_PROXY=\"p:1\"\n"),
            ("https://a.example", &[("HTTP_PROXY", "p:1")], ""),
            ("https://a.example", &[("HTTPS_PROXY", "p:1"), ("no_proxy", ".example")], ""),
            ("https://a.example", &[("HTTPS_PROXY", "p:1"), ("NO_PROXY", "b, *.Example:443")], ""),
            ("https://[fd00::1]:4320", &[("HTTPS_PROXY", "p:1"), ("NO_PROXY", "[fd00::1]:4320")], ""),
            ("https://[fd00::1:443]", &[("HTTPS_PROXY", "p:1"), ("NO_PROXY", "fd00::1:443")], ""),
            ("https://192.0.2.1", &[("HTTPS_PROXY", "p:1"), ("NO_PROXY", "*")], ""),
            ("https://127.0.0.1", &[("HTTPS_PROXY", "p:1")], ""),
        ] {
            let environment = variables.iter().map(|&(name, value)| (name.into(), value.into())).collect();
            let proxy = Proxy::for_url(&url.parse().unwrap(), &environment);
            let text = proxy.map(|proxy| proxy.environment_file()).unwrap_or_default();
            assert_eq!(text, expected, "{url} {variables:?}");
        }
    }
}
