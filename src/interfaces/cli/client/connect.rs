//! Resolves the node's URL and the credentials from options, the environment, a context, and the local node
//! configuration, in that order.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use ampora_api_types::client::CallError;
use ampora_base::config::{self, Config, Secret, TargetNode};
use ampora_base::net::trust::ServerTrust;
use ampora_storage::store;
use url::Url;

use super::contexts::file::{Context, Contexts};
use super::error::{ClientError, MissingToken};
use super::output::warn_of_no_effect;
use crate::args::{ClientArgs, ConnectionArgs, SourceArgs};
use crate::{CliError, ProcessContext, sources};

/// Maximum size of a token file.
const TOKEN_FILE_BYTES_MAX: u64 = 4096;

/// The data directory of the system service, as in `deploy/systemd/ampora.service`.
const SYSTEM_DATA_DIR: &str = "/var/lib/ampora";

/// The address of a node and the credentials for it.
#[derive(Debug, Clone)]
pub(super) struct ClientSettings {
    /// The base URL of the node's REST API.
    pub(super) url: Url,
    pub(super) token: TokenLookup,
    /// How to verify the node's TLS certificate.
    pub(super) trust: ServerTrust,
    /// The file with the client certificate and its key.
    pub(super) identity: Option<PathBuf>,
}

/// The result of looking for an API token.
#[derive(Debug, Clone)]
pub(super) enum TokenLookup {
    Found {
        text: Secret<String>,
        from: TokenSource,
    },
    Missing {
        /// One message for each source that was tried.
        searched: Vec<String>,
        cause: MissingToken,
    },
}

/// The place where a token was found.
#[derive(Debug, Clone)]
pub(super) struct TokenSource {
    /// Names the option, environment variable, file or context.
    pub(super) name: String,
    pub(super) is_context: bool,
}

impl TokenSource {
    /// Returns an option, an environment variable or a file as a source.
    pub(super) fn named(name: &str) -> Self {
        Self { name: name.to_owned(), is_context: false }
    }
}

/// Determines the node's URL, the API token and the TLS settings.
pub(super) fn find(connection: ConnectionArgs, process: &ProcessContext) -> Result<ClientSettings, CliError> {
    let tls_options = [("--ca-file", &connection.client.ca_file), ("--client-cert", &connection.client.client_cert)];
    let tls_options = tls_options.map(|(name, file)| file.is_some().then_some(name));
    let settings = find_settings(connection, process)?;
    if settings.url.scheme() == "http" {
        for option in tls_options.into_iter().flatten() {
            warn_of_no_effect(option, "the address has no TLS");
        }
    }
    Ok(settings)
}

fn find_settings(connection: ConnectionArgs, process: &ProcessContext) -> Result<ClientSettings, CliError> {
    reject_region(&connection)?;
    let names_node = connection.client.url.is_some() || connection.source != SourceArgs::default();
    if names_node && connection.client.context.is_some() {
        return Err(CliError::Usage("--context excludes --url, --config, --data-dir and --set"));
    }
    // A token without an address is meant for the local node, and must not go to the cluster of a context.
    let variables = ["AMPORA_URL", "AMPORA_TOKEN", "AMPORA_CONFIG", "AMPORA_NODE__DATA_DIR"];
    let is_explicit = names_node
        || connection.client.token.is_some()
        || variables.iter().any(|name| process.variable(name).is_some());
    if connection.client.context.is_some() || !is_explicit {
        let contexts = Contexts::load(process)?;
        if let Some(name) = contexts.chosen(connection.client.context.as_deref(), process) {
            return Ok(from_context(name, contexts.get(name)?, connection.client.clone())?);
        }
    }
    find_without_context(connection, process)
}

/// Returns the settings of a context. Options override its token and its files.
pub(super) fn from_context(name: &str, context: &Context, options: ClientArgs) -> Result<ClientSettings, ClientError> {
    let from = format!("the context {name}");
    let token = match (&options.token, &context.token) {
        (Some(text), _) => parse_token(text, TokenSource::named("--token"))?,
        (None, Some(text)) => parse_token(text, TokenSource { name: from.clone(), is_context: true })?,
        (None, None) => {
            TokenLookup::Missing { searched: vec![format!("{from} is signed out")], cause: MissingToken::SignedOut }
        }
    };
    Ok(ClientSettings {
        url: parse_url(&context.url, &from)?,
        token,
        trust: options
            .ca_file
            .or_else(|| context.ca_file.clone())
            .map_or(ServerTrust::System, ServerTrust::Authorities),
        identity: options.client_cert.or_else(|| context.client_cert.clone()),
    })
}

/// Resolves the settings from the options, the environment and the local node's configuration. That configuration is
/// loaded only if necessary, so that an error in it does not block access to a remote node.
fn find_without_context(connection: ConnectionArgs, process: &ProcessContext) -> Result<ClientSettings, CliError> {
    let env_var = |name: &str| process.variable(name).map(str::to_owned);
    let explicit_url = match (connection.client.url, env_var("AMPORA_URL")) {
        (Some(url), _) => Some(parse_url(&url, "--url")?),
        (None, Some(url)) => Some(parse_url(&url, "AMPORA_URL")?),
        (None, None) => None,
    };
    let token = match (connection.client.token, env_var("AMPORA_TOKEN")) {
        (Some(text), _) => Some(parse_token(&text, TokenSource::named("--token"))?),
        (None, Some(text)) => Some(parse_token(&text, TokenSource::named("AMPORA_TOKEN"))?),
        (None, None) => None,
    };
    let path_or_env = |path: Option<PathBuf>, name| path.or_else(|| env_var(name).map(PathBuf::from));
    let ca_file = path_or_env(connection.client.ca_file, "AMPORA_CA_FILE");
    let identity = path_or_env(connection.client.client_cert, "AMPORA_CLIENT_CERT");
    // For a loopback https URL without a CA file, the local configuration may name the certificate to trust.
    let is_trust_known = |url: &Url| url.scheme() == "http" || ca_file.is_some() || is_remote(url);
    if let (Some(url), Some(token)) = (&explicit_url, &token)
        && is_trust_known(url)
    {
        warn_of_unread(&connection.source, "the address and the token are given");
        return Ok(ClientSettings {
            url: url.clone(),
            token: token.clone(),
            trust: ca_file.map_or(ServerTrust::System, ServerTrust::Authorities),
            identity,
        });
    }
    let url_text = explicit_url.as_ref().map(Url::as_str);
    // The local configuration does not apply to a remote node.
    let config = if explicit_url.as_ref().is_some_and(is_remote) {
        warn_of_unread(&connection.source, "the node is on another machine");
        Config::default()
    } else {
        let is_dir_explicit = connection.source.data_dir.is_some();
        let mut sources = sources(connection.source, process);
        // The Debian package's configuration file is readable only by the service's user. Skip it, so that other users
        // can still connect with a token.
        let is_denied =
            |path: &PathBuf| File::open(path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
        sources.default_files.retain(|path| !is_denied(path));
        let mut config = config::load_without_listeners(&sources)?.config;
        config.node.data_dir = choose_data_dir(config.node.data_dir, Path::new(SYSTEM_DATA_DIR));
        if explicit_url.is_none() {
            ensure_running(&config.node.data_dir, is_dir_explicit)?;
        }
        config
    };
    let TargetNode { url, token_file, certificate_file } = config::locate_admin(&config, url_text);
    let url = parse_url(&url, "admin.listen")?;
    if url.port() == Some(0) {
        return Err(ClientError::Call(CallError::Unreachable {
            url: url.to_string(),
            reason: format!(
                "the system chooses the port, and no node has written it to {}",
                config.node.data_dir.join("node.json").display()
            ),
        })
        .into());
    }
    let trust = match (ca_file, certificate_file) {
        (Some(authorities), _) => ServerTrust::Authorities(authorities),
        (None, Some(certificate)) => ServerTrust::Pinned(certificate),
        (None, None) => ServerTrust::System,
    };
    Ok(ClientSettings { url, token: token.unwrap_or_else(|| read_token_file(token_file.as_deref())), trust, identity })
}

/// Warns that `--config`, `--data-dir` and `--set` have no effect. Call it when the local node's configuration is not
/// read.
fn warn_of_unread(source: &SourceArgs, reason: &str) {
    let SourceArgs { config, data_dir, set } = source;
    for (option, is_given) in
        [("--config", config.is_some()), ("--data-dir", data_dir.is_some()), ("--set", !set.is_empty())]
    {
        if is_given {
            warn_of_no_effect(option, reason);
        }
    }
}

/// Fails if `--region` is still set. Commands that support the option remove it before they connect.
fn reject_region(connection: &ConnectionArgs) -> Result<(), CliError> {
    if connection.client.region.is_some() {
        return Err(CliError::Usage("--region applies only to status, agents, flow, groups and rollouts"));
    }
    Ok(())
}

/// Chooses the data directory in which to look for the local node.
///
/// Returns `configured`, unless that is the default directory and is missing while `system_dir` exists.
fn choose_data_dir(configured: PathBuf, system_dir: &Path) -> PathBuf {
    let exists = |path: &Path| path.try_exists().unwrap_or(true);
    let is_default = configured == Config::default().node.data_dir;
    if is_default && !exists(&configured) && exists(system_dir) {
        return system_dir.to_owned();
    }
    configured
}

/// Fails if no node is using the directory. Without this check, the command might reach a different node that now
/// listens on the same address.
///
/// If the directory has no readable lock file, this fails only if the user named the directory and it does not exist.
fn ensure_running(data_dir: &Path, is_dir_explicit: bool) -> Result<(), ClientError> {
    match store::is_in_use(data_dir) {
        Some(false) => Err(ClientError::NotRunning(data_dir.to_owned())),
        None if is_dir_explicit && !data_dir.try_exists().unwrap_or(true) => {
            let text = format!("--data-dir: {} does not exist", data_dir.display());
            Err(ClientError::Usage(text))
        }
        Some(true) | None => Ok(()),
    }
}

/// Returns whether `url` is not a loopback URL.
fn is_remote(url: &Url) -> bool {
    let target = config::locate_admin(&Config::default(), Some(url.as_str()));
    // `locate_admin` returns a token file only for loopback URLs.
    target.token_file.is_none()
}

/// Parses and validates the URL of a node. `from` names the source of the text, for error messages.
pub(super) fn parse_url(text: &str, from: &str) -> Result<Url, ClientError> {
    let usage_error = |reason: &str| ClientError::Usage(format!("{from}: {reason}, found `{text}`"));
    let expected = "expected an address such as http://127.0.0.1:4321";
    let url = Url::parse(text).map_err(|_| usage_error(expected))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(usage_error(expected));
    }
    if url.host_str().is_none_or(str::is_empty) {
        return Err(usage_error(expected));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(ClientError::Usage(format!(
            "{from}: a user or password is not sent to a node; give a token with --token or AMPORA_TOKEN"
        )));
    }
    if url.query().is_some() || url.fragment().is_some() {
        return Err(usage_error("the address must not contain `?` or `#`"));
    }
    Ok(url)
}

/// Checks that `text` can be sent in a header, and returns it as a token found in the source `from`.
fn parse_token(text: &str, from: TokenSource) -> Result<TokenLookup, ClientError> {
    let is_valid = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_valid {
        return Err(ClientError::Usage(format!("{}: a token must be printable ASCII without spaces", from.name)));
    }
    Ok(TokenLookup::Found { text: Secret::new(text.to_owned()), from })
}

/// Reads the local node's admin token, as the last source to try. `path` is `None` for a remote node.
fn read_token_file(path: Option<&Path>) -> TokenLookup {
    let mut searched = vec!["--token was not given".to_owned(), "AMPORA_TOKEN is not set".to_owned()];
    let Some(path) = path else {
        searched.push("the token of this machine is only sent to loopback addresses".to_owned());
        return TokenLookup::Missing { searched, cause: MissingToken::NotGiven };
    };
    let from = path.display().to_string();
    let file = File::open(path);
    let is_denied = file.as_ref().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
    let cause = if is_denied { MissingToken::FileDenied } else { MissingToken::NotGiven };
    let text = match file {
        Ok(file) => ampora_files::read_text(file, TOKEN_FILE_BYTES_MAX).map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    let reason = match text.map(|text| parse_token(text.trim_end(), TokenSource::named(&from))) {
        Ok(Ok(token)) => return token,
        Ok(Err(_)) => "it does not hold a token".to_owned(),
        Err(reason) => reason,
    };
    searched.push(format!("{from}: {reason}"));
    TokenLookup::Missing { searched, cause }
}

#[cfg(test)]
mod tests;
