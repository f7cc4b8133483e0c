//! Finds the HTTP proxy for reaching the cluster in the environment. A systemd service does not inherit that
//! environment, so the variables have to be passed on to it.

use ampora_base::loopback::has_loopback_host;
use hyper_util::client::proxy::matcher::Matcher;
use url::Url;

use crate::{Environment, variable};

/// The variables that a supervisor reads, with their values.
pub(super) struct Proxy(Vec<(&'static str, String)>);

impl Proxy {
    /// Returns the proxy through which `url` is reached. Like the supervisor, it uses none for its own machine.
    pub(super) fn for_url(url: &Url, environment: &Environment) -> Option<Self> {
        let variable = |name: &str| variable(environment, name).or_else(|| variable(environment, &name.to_lowercase()));
        // A supervisor does not know `ALL_PROXY`.
        let [http, https] = ["HTTP_PROXY", "HTTPS_PROXY"].map(|name| variable(name).or_else(|| variable("ALL_PROXY")));
        let values = [http, https, variable("NO_PROXY")].map(Option::unwrap_or_default);
        let matcher = Matcher::builder().http(values[0]).https(values[1]).no(values[2]).build();
        matcher.intercept(&url.as_str().parse().ok()?)?;
        if has_loopback_host(url) {
            return None;
        }
        let variables = ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"].into_iter().zip(values.map(str::to_owned));
        Some(Self(variables.filter(|(_, value)| !value.is_empty()).collect()))
    }

    /// Returns the names of the variables. Their values may contain a password.
    pub(super) fn names(&self) -> String {
        Vec::from_iter(self.0.iter().map(|(name, _)| *name)).join(", ")
    }

    /// Returns the variables as the text of an `EnvironmentFile` of systemd.
    pub(super) fn environment_file(&self) -> String {
        let escaped = |value: &str| value.replace('\\', r"\\").replace('"', "\\\"");
        self.0.iter().map(|(name, value)| format!("{name}=\"{}\"\n", escaped(value))).collect()
    }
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
            ("https://127.0.0.1", &[("HTTPS_PROXY", "p:1")], ""),
        ] {
            let environment = variables.iter().map(|&(name, value)| (name.into(), value.into())).collect();
            let proxy = Proxy::for_url(&url.parse().unwrap(), &environment);
            let text = proxy.map(|proxy| proxy.environment_file()).unwrap_or_default();
            assert_eq!(text, expected, "{url} {variables:?}");
        }
    }
}
