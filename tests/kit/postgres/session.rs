//! A psql session that stays open and keeps the locks of its transaction.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

use super::Server;

/// An open session. Dropping it ends the session and its transaction.
pub struct Session(Child);

impl Server {
    /// Starts a transaction, runs statements in it and leaves it open.
    pub fn hold(&self, database: &str, sql: &str) -> Session {
        let mut psql = Command::new(self.programs.join("psql"))
            .args(["-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1"])
            .args(["-d", &self.url(database)])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let input = psql.stdin.as_mut().unwrap();
        writeln!(input, "BEGIN; {sql};\n\\echo done").unwrap();
        let mut printed = String::new();
        let mut output = BufReader::new(psql.stdout.take().unwrap());
        while printed != "done\n" {
            printed.clear();
            let read = output.read_line(&mut printed).unwrap();
            assert_ne!(read, 0, "psql ended: {sql}");
        }
        Session(psql)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // closing standard input makes psql exit, which also ends its backend process
        drop(self.0.stdin.take());
        drop(self.0.wait());
    }
}
