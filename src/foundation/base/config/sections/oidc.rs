//! `oidc.*`: the identity provider at which people sign in.

use url::Url;

use crate::config::{
    Secret,
    key::section,
    syntax::{list, secret, text},
};
use crate::loopback::has_loopback_host;

/// Maximum number of entries in `oidc.scopes`.
const SCOPES_MAX: usize = 32;

section! {
    /// The identity provider. People can sign in there if an issuer is set.
    OidcSection {
        /// URL of the OpenID Connect provider, exactly as it names itself, such as `https://id.example.com/realms/acme`.
        /// It requires `admin.public_url`.
        issuer: Option<String> => text().checked(|issuer| check_issuer(issuer)).documented_as("URL").optional();
        /// ID of the client at the provider. Its redirect URI is `admin.public_url` followed by `/sign-in/callback`.
        client_id: Option<String> => text().optional();
        /// Secret of that client. A public client has none.
        client_secret: Option<Secret<String>> => secret("text", |_| Ok(()));
        /// Scopes to ask for. `openid` is always included.
        scopes: Vec<String> = vec!["profile".into(), "email".into()]
            => list("scopes", SCOPES_MAX, |raw| raw.text().map(str::to_owned));
    }
}

impl OidcSection {
    /// Returns a key and an error message if the keys are incomplete.
    pub(in crate::config) fn problem(&self, has_public_url: bool) -> Option<(&'static str, &'static str)> {
        match (&self.issuer, &self.client_id) {
            (None, Some(_)) => Some(("oidc.client_id", "`oidc.client_id` needs `oidc.issuer`")),
            (Some(_), None) => Some(("oidc.issuer", "`oidc.issuer` needs `oidc.client_id`")),
            (Some(_), Some(_)) if !has_public_url => {
                Some(("oidc.issuer", "`oidc.issuer` needs `admin.public_url`, to which the provider sends people back"))
            }
            (Some(_), Some(_)) | (None, None) => None,
        }
    }
}

/// Checks the URL of an issuer of JWTs.
///
/// # Errors
/// Returns the rule that the URL breaks. The message does not repeat the URL, which may contain a password.
pub fn check_issuer(text: &str) -> Result<(), String> {
    let is_plain = |url: &Url| {
        url.username().is_empty() && url.password().is_none() && url.query().is_none() && url.fragment().is_none()
    };
    let is_valid = Url::parse(text).is_ok_and(|url| is_https_or_loopback(&url) && is_plain(&url));
    if is_valid && text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(());
    }
    Err("expected an https URL without a query, such as https://id.example.com/realms/acme".to_owned())
}

/// Returns whether nobody on the network can read or forge an exchange with `url`: it uses HTTPS or stays on this
/// machine.
pub fn is_https_or_loopback(url: &Url) -> bool {
    url.scheme() == "https" || (url.scheme() == "http" && has_loopback_host(url))
}
