//! An address that moves between Postgres servers, as in a failover.

use std::os::unix::fs::symlink;
use std::path::PathBuf;

use tempfile::TempDir;

use super::Server;

/// An address that leads to one of several servers, like a virtual IP address.
#[derive(Debug)]
pub struct MovingAddress {
    _directory: TempDir,
    socket: PathBuf,
    /// The URL of the database [`Self::DATABASE`] at this address.
    pub url: String,
}

impl MovingAddress {
    /// The database that every server has.
    pub const DATABASE: &str = "postgres";

    /// Creates an address that leads to `server`.
    pub fn of(server: &Server) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let host = directory.path().display();
        let url = format!("postgres:///{}?user=postgres&host={host}&port={}", Self::DATABASE, server.port());
        let address = Self { socket: directory.path().join(socket_name(server)), _directory: directory, url };
        address.link_to(server);
        address
    }

    /// Makes new connections lead to `server`. Open ones stay where they are.
    pub fn move_to(&self, server: &Server) {
        std::fs::remove_file(&self.socket).unwrap();
        self.link_to(server);
    }

    fn link_to(&self, server: &Server) {
        symlink(server.socket_dir().join(socket_name(server)), &self.socket).unwrap();
    }
}

fn socket_name(server: &Server) -> String {
    format!(".s.PGSQL.{}", server.port())
}
