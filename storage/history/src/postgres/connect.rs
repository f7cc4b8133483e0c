//! Connection settings: checks the configured URLs and TLS mode without connecting, and opens connections.

use std::sync::Arc;

use ampora_base::config::postgres_url::Address;
use ampora_base::config::postgres_url::PostgresTls;
use deadpool_postgres::{ConfigConnectImpl, Connect, Manager, ManagerConfig, RecyclingMethod};
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, NoTls};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::tls;
use super::{Error, Observer};

/// Settings for the connections to Postgres.
pub struct Options {
    /// `postgres.url`. It is a secret, because it may contain a password.
    pub url: String,
    /// `postgres.read_url`: an optional second server for queries. Like `url`, it is a secret.
    pub read_url: Option<String>,
    /// `postgres.max_pool_size`: the maximum number of connections for `url`, and again for `read_url`.
    pub max_pool_size: u32,
    /// `postgres.tls`. If it is `None`, `sslmode` in the URL applies. If that is missing as well, the default is no
    /// TLS if all hosts are loopback addresses or Unix sockets, and [`PostgresTls::VerifyFull`] otherwise.
    pub tls: Option<PostgresTls>,
    /// Receives the duration of every query.
    pub observer: Arc<dyn Observer>,
}

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options")
            .field("url", &"[REDACTED]")
            .field("read_url", &self.read_url.as_ref().map(|_| "[REDACTED]"))
            .field("max_pool_size", &self.max_pool_size)
            .field("tls", &self.tls)
            .finish_non_exhaustive()
    }
}

/// The address and TLS settings of a server.
pub(super) struct Connector {
    config: tokio_postgres::Config,
    tls: Option<MakeRustlsConnect>,
    /// Hosts, ports and database, for display.
    pub(super) display_name: Arc<str>,
}

impl Connector {
    /// Prepares the connection settings. Does not connect.
    ///
    /// # Errors
    /// Fails if the URL or its certificate authorities cannot be used.
    pub(super) fn new(url: &str, tls: Option<PostgresTls>) -> Result<Self, Error> {
        let Address { mut config, display_name, tls: url_tls, authorities, is_local, is_unix_socket } =
            Address::parse(url).map_err(Error::Url)?;
        let mode = match tls.or(url_tls) {
            // data on a Unix socket does not leave the machine, and Postgres refuses TLS there
            Some(_) if is_unix_socket => PostgresTls::Disable,
            Some(mode) => mode,
            None if is_local => PostgresTls::Disable,
            None => PostgresTls::VerifyFull,
        };
        let tls = tls::settings(mode, authorities.as_ref())?.map(MakeRustlsConnect::new);
        config.ssl_mode(if tls.is_some() { SslMode::Require } else { SslMode::Disable });
        Ok(Self { config, tls, display_name: display_name.into() })
    }

    /// Returns the factory for pooled connections.
    pub(super) fn manager(&self) -> Manager {
        // test a connection before reuse, because the server may have closed it without the client noticing
        let recycling = ManagerConfig { recycling_method: RecyclingMethod::Verified };
        let config = self.config.clone();
        match &self.tls {
            None => Manager::from_config(config, NoTls, recycling),
            Some(tls) => Manager::from_config(config, tls.clone(), recycling),
        }
    }

    /// Opens a connection outside of the pool. It is closed when the client is dropped.
    ///
    /// # Errors
    /// Fails if the server is unavailable or refuses the connection.
    pub(super) async fn connect(&self) -> Result<Client, Error> {
        let connected = match &self.tls {
            None => ConfigConnectImpl { tls: NoTls }.connect(&self.config).await,
            Some(tls) => {
                let connect = ConfigConnectImpl { tls: tls.clone() };
                connect.connect(&self.config).await
            }
        };
        let (client, _) = connected.map_err(|error| Error::from_connect_error(&self.display_name, error))?;
        Ok(client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_connections_default_to_plain_text() {
        let cases = [
            ("postgres://u@db.example/d", None, SslMode::Require),
            ("postgres://u@10.0.0.1/d?sslmode=prefer", None, SslMode::Require),
            ("postgres://u@localhost,db.example/d", None, SslMode::Require),
            ("postgres://u@localhost/d?hostaddr=10.0.0.1", None, SslMode::Require),
            ("postgres://u@db.example/d?sslmode=disable", None, SslMode::Disable),
            ("postgres://u@localhost/d", None, SslMode::Disable),
            ("postgres://u@127.0.0.1/d?sslmode=require", None, SslMode::Require),
            ("postgres:///d?host=/run/postgresql", None, SslMode::Disable),
            ("postgres:///d?host=/run/postgresql", Some(PostgresTls::VerifyFull), SslMode::Disable),
            ("postgres://u@localhost/d", Some(PostgresTls::Require), SslMode::Require),
            ("postgres://u@db.example/d?sslmode=require", Some(PostgresTls::Disable), SslMode::Disable),
        ];
        for (url, tls, expected) in cases {
            let connector = Connector::new(url, tls).unwrap();
            assert_eq!(connector.config.get_ssl_mode(), expected, "{url} {tls:?}");
        }
    }
}
