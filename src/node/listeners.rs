//! Binds the OpAMP, admin and metrics listeners and loads their certificates. This happens early, so that a
//! bad configuration fails fast.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use ampora_base::config::{Config, TlsSection};
use ampora_base::net::{Certificates, ConnectionAcceptor, DateProblem, TlsError};
use ampora_base::tasks::Tasks;
use ampora_time::WallTime;
use tokio::net::{TcpListener, TcpSocket};

use super::run::RunError;

/// The length of the accept queue, set to the kernel's default maximum (`somaxconn`). If the queue is full, a client is
/// delayed by a second, until it retries its SYN.
const BACKLOG: u32 = 4096;

/// The setting that holds the address of the OpAMP listener.
const OPAMP_KEY: &str = "opamp.listen";

/// The certificates of the listeners that use TLS.
#[derive(Clone, Debug)]
pub(super) struct ListenerCertificates {
    opamp: Option<Arc<Certificates>>,
    admin: Option<Arc<Certificates>>,
}

impl ListenerCertificates {
    /// Reads the certificates with blocking I/O.
    ///
    /// # Errors
    /// Fails if a certificate cannot be used. There is no fallback to plaintext.
    pub(super) fn load(config: &Config) -> Result<Self, TlsError> {
        Ok(Self {
            opamp: Certificates::load("opamp", &config.opamp.tls, true)?,
            admin: Certificates::load("admin", &config.admin.tls, false)?,
        })
    }

    /// Reloads changed certificates until `tasks` is stopped.
    pub(super) fn watch(&self, tasks: &Tasks) {
        for certificates in self.opamp.iter().chain(&self.admin) {
            certificates.watch(tasks);
        }
    }

    /// Returns the certificates' validity problems at `wall_time`, with descriptions.
    pub(super) fn date_problems(&self, wall_time: WallTime) -> Vec<(DateProblem, String)> {
        let configured = self.opamp.iter().chain(&self.admin);
        configured.filter_map(|certificates| certificates.date_problem(wall_time)).collect()
    }

    /// Returns `false` if agents would reject the certificate of the OpAMP listener because of its dates.
    pub(super) fn is_valid_for_agents(&self, wall_time: WallTime) -> bool {
        let problem = self.opamp.as_ref().and_then(|certificates| certificates.date_problem(wall_time));
        problem.is_none_or(|(problem, _)| problem == DateProblem::ExpiresSoon)
    }

    /// Returns the acceptor of the OpAMP listener.
    pub(super) fn opamp_acceptor(&self, config: &Config) -> ConnectionAcceptor {
        ConnectionAcceptor::new("opamp", self.opamp.clone(), &config.opamp.trusted_proxies)
    }

    /// Returns the acceptor of the admin listener.
    pub(super) fn admin_acceptor(&self, config: &Config) -> ConnectionAcceptor {
        ConnectionAcceptor::new("admin", self.admin.clone(), &config.admin.trusted_proxies)
    }
}

/// Returns the absolute path of a listener's certificate file, for local clients.
pub(super) fn certificate_file(tls: &TlsSection) -> Option<PathBuf> {
    let path = tls.cert_file.as_ref()?;
    Some(std::path::absolute(path).unwrap_or_else(|_| path.clone()))
}

/// The OpAMP listener, which is bound but not yet served, and the addresses of all listeners.
#[derive(Debug)]
pub(super) struct BoundListeners {
    /// The socket of the OpAMP listener. It refuses connections until it is passed to [`listen_for_agents`]. Queued
    /// connections would be worse: a stopping collector waits for the answer to its last export, and that delay makes
    /// its next configuration fail.
    pub(super) opamp: TcpSocket,
    /// The bound address of the OpAMP listener.
    pub(super) opamp_address: SocketAddr,
    /// The bound address of the admin listener.
    pub(super) admin_address: SocketAddr,
    /// The bound address of the metrics listener, if there is one.
    pub(super) metrics_address: Option<SocketAddr>,
}

/// The listeners for operators and their tools. They are served before the OpAMP listener.
#[derive(Debug)]
pub(super) struct OperatorListeners {
    pub(super) admin: TcpListener,
    /// The listener for probes and metrics, if `metrics.listen` is set.
    pub(super) metrics: Option<TcpListener>,
}

impl BoundListeners {
    /// Binds all listeners except the one for peers.
    ///
    /// # Errors
    /// Fails if an address is in use or not local.
    pub(super) fn open(config: &Config) -> Result<(Self, OperatorListeners), RunError> {
        let (opamp, opamp_address) = bind(OPAMP_KEY, config.opamp.listen)?;
        let (admin, admin_address) = listen("admin.listen", config.admin.listen)?;
        let bind_metrics = |address| listen("metrics.listen", address);
        let metrics = config.metrics.listen.map(bind_metrics).transpose()?;
        let (metrics, metrics_address) = metrics.unzip();
        let bound = Self { opamp, opamp_address, admin_address, metrics_address };
        Ok((bound, OperatorListeners { admin, metrics }))
    }
}

/// Lets the socket of [`BoundListeners`] accept connections.
///
/// # Errors
/// Fails if another process has begun to listen at `address` in the meantime.
pub(super) fn listen_for_agents(socket: TcpSocket, address: SocketAddr) -> Result<TcpListener, RunError> {
    socket.listen(BACKLOG).map_err(|source| RunError::Listen { key: OPAMP_KEY, address, source })
}

/// Opens a listener, and returns it with its actual address. `key` names the setting in errors.
fn listen(key: &'static str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), RunError> {
    let (socket, bound) = bind(key, address)?;
    let listener = socket.listen(BACKLOG).map_err(|source| RunError::Listen { key, address, source })?;
    Ok((listener, bound))
}

fn bind(key: &'static str, address: SocketAddr) -> Result<(TcpSocket, SocketAddr), RunError> {
    let open = || -> io::Result<(TcpSocket, SocketAddr)> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        // Allow a restart while old connections are in TIME_WAIT.
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        let bound = socket.local_addr()?;
        Ok((socket, bound))
    };
    open().map_err(|source| RunError::Listen { key, address, source })
}
