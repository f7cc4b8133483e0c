//! Streaming replicas of a server.

use super::home::{self, Account};
use super::{Listen, Server};
use crate::Output;

impl Server {
    /// Starts a hot standby of this server on a socket or port of its own. The primary does not retain WAL for it.
    pub fn replica(&self, listen: Listen) -> Server {
        let home = home::create("replica");
        let mut copy = Account::get().command(&self.programs.join("pg_basebackup"));
        copy.args(["--wal-method=stream", "--checkpoint=fast", "--write-recovery-conf"])
            .args(["--no-sync", "--dbname", &self.url("postgres"), "--pgdata"])
            .arg(home.join("data"));
        Output::of(&mut copy).succeeded();
        let settings = ["wal_retrieve_retry_interval=100ms", "wal_receiver_status_interval=1s"];
        let settings = settings.map(str::to_owned).to_vec();
        Self::run(self.programs.clone(), home, listen, settings, None)
    }

    /// Makes this standby a primary.
    pub fn promote(&self) {
        assert_eq!(self.sql("postgres", "SELECT pg_promote()").trim(), "t");
    }
}
