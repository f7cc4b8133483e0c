//! Real Postgres servers for tests: the oldest supported version, that of the distribution, and the newest one.
//!
//! Each server has a directory of its own and listens on a Unix socket, and on loopback if a test needs TLS or a
//! password.
//!
//! Tests share one server for each version ([`Server::shared`]) and create a database for each test
//! ([`Server::database`]). A test that stops, freezes or configures a server starts its own.

mod address;
mod home;
mod pooler;
mod process;
mod replica;
mod session;
mod space;

use std::fs;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, Ordering};

pub use address::MovingAddress;
use home::{Account, Programs};
use process::Process;

use crate::{Output, Signal, free_port};

/// The password of the user `postgres`, which is needed only over TCP. No output may ever contain it.
pub const PASSWORD: &str = "hunter2secret";

/// Number of ports that are tried.
const PORT_ATTEMPTS: usize = 50;

/// A version of Postgres.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// The oldest supported version: 14.
    Oldest,
    /// The version of the distribution: 15 in Debian 12.
    Distribution,
    /// The newest supported version: 18.
    Newest,
}

impl Version {
    /// All versions.
    pub const ALL: [Self; 3] = [Self::Oldest, Self::Distribution, Self::Newest];
}

/// The addresses on which a server listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listen {
    /// Only its Unix socket.
    Socket,
    /// Its Unix socket and 127.0.0.1.
    Loopback,
}

/// A server. Dropping it stops the process and removes its data.
pub struct Server {
    process: Process,
    programs: PathBuf,
    home: PathBuf,
    listen: Listen,
    port: u16,
    settings: Vec<String>,
    /// Size of a small file system for its tablespace.
    space: Option<u64>,
}

impl Server {
    /// Returns the shared server of a version. Tests must not stop it.
    pub fn shared(version: Version) -> &'static Self {
        static SHARED: [OnceLock<Server>; 3] = [const { OnceLock::new() }; 3];
        let cell = &SHARED[version as usize];
        cell.get_or_init(|| Self::start(version, Listen::Socket, &[]))
    }

    /// Starts a server for one test. Settings are lines such as `max_connections=10`.
    pub fn start(version: Version, listen: Listen, settings: &[&str]) -> Self {
        Self::start_on(version, listen, settings, None)
    }

    fn start_on(version: Version, listen: Listen, settings: &[&str], space: Option<u64>) -> Self {
        let programs = Programs::get().of(version).to_owned();
        let home = home::create("server");
        let mut copy = Command::new("cp");
        copy.arg("-a").arg(template_data_dir(version)).arg(home.join("data"));
        Output::of(&mut copy).succeeded();
        if space.is_some() {
            let mount_point = home.join("space");
            fs::create_dir(&mount_point).unwrap();
            Account::get().set_owner(&mount_point);
        }
        let settings = settings.iter().map(|&line| line.to_owned()).collect();
        Self::run(programs, home, listen, settings, space)
    }

    /// Starts a server in an existing directory on a free port.
    fn run(programs: PathBuf, home: PathBuf, listen: Listen, settings: Vec<String>, space: Option<u64>) -> Self {
        let mut server = Self {
            process: Process::new(&home.join("data"), &home.join("server.log")),
            programs,
            home,
            listen,
            port: 5432,
            settings,
            space,
        };
        for _ in 0..PORT_ATTEMPTS {
            if listen == Listen::Loopback {
                server.port = free_port();
            }
            if server.launch() {
                return server;
            }
        }
        panic!("no free port for a server:\n{}", server.log());
    }

    /// Starts the process. Returns false if its port was taken in the meantime.
    fn launch(&self) -> bool {
        let addresses = match self.listen {
            Listen::Socket => "",
            Listen::Loopback => "127.0.0.1",
        };
        let mut command = Account::get().command(&self.programs.join("postgres"));
        command
            .arg("-D")
            .arg(self.home.join("data"))
            .args(["-p", &self.port.to_string()])
            .arg(format!("-cunix_socket_directories={}", self.home.display()))
            .arg(format!("-clisten_addresses={addresses}"))
            .args(["-cfsync=off", "-cautovacuum=off", "-cshared_buffers=16MB"])
            .args(["-cjit=off", "-cmin_wal_size=32MB", "-ctimezone=UTC"])
            .args(self.settings.iter().map(|line| format!("-c{line}")));
        if let Some(bytes) = self.space {
            command = space::wrap(&self.home, bytes, &command);
        }
        let pid_file = self.home.join("data/postmaster.pid");
        self.process.start(command, |pid| {
            let text = fs::read_to_string(&pid_file).unwrap_or_default();
            // a killed server leaves this file behind
            let is_own_file = text.lines().next() == Some(&pid.to_string());
            let mut state = text.lines().skip(7).map(str::trim);
            is_own_file && state.next() == Some("ready")
        })
    }

    /// Creates an empty database.
    pub fn database(&self) -> Database {
        static NUMBER: AtomicU16 = AtomicU16::new(0);
        let name = format!("test{}", NUMBER.fetch_add(1, Ordering::Relaxed));
        // template1 may be in use while another test creates a database
        self.sql("postgres", &format!("CREATE DATABASE {name} TEMPLATE template0"));
        Database { url: self.url(&name), name }
    }

    /// Returns a URL for the Unix socket, with the user `postgres` and without a password.
    pub fn url(&self, database: &str) -> String {
        socket_url(&self.home, self.port, database)
    }

    /// Returns a URL for TCP, with the password.
    pub fn tcp_url(&self, database: &str) -> String {
        assert_eq!(self.listen, Listen::Loopback);
        format!("postgres://postgres:{PASSWORD}@127.0.0.1:{}/{database}", self.port)
    }

    /// Returns the port, which is also part of the name of the Unix socket.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the directory of the Unix socket.
    pub fn socket_dir(&self) -> &Path {
        &self.home
    }

    /// Runs a query and returns the output of psql: one line for each row, with `|` between columns.
    pub fn sql(&self, database: &str, sql: &str) -> String {
        psql(&self.programs, &self.url(database), sql)
    }

    /// Runs the statements of a file, such as a dump.
    pub fn run_file(&self, database: &str, file: &Path) {
        run_psql(&self.programs, &self.url(database), ["-f", file.to_str().unwrap()]);
    }

    /// Dumps one section of a database into a file: `pre-data`, `data` or `post-data`.
    pub fn dump_section(&self, database: &str, section: &str, file: &Path) {
        let mut dump = Command::new(self.programs.join("pg_dump"));
        Output::of(dump.args(["--dbname", &self.url(database), "--section", section, "--file"]).arg(file)).succeeded();
    }

    /// Writes a file, readable only by the server, into the data directory.
    pub fn write(&self, name: &str, text: &str) {
        let path = self.home.join("data").join(name);
        fs::write(&path, text).unwrap();
        Account::get().set_owner(&path);
    }

    /// Appends lines to `postgresql.conf` and reloads it. Settings that require a restart do not change.
    pub fn configure(&self, lines: &str) {
        let path = self.home.join("data/postgresql.conf");
        let config = fs::read_to_string(&path).unwrap() + lines + "\n";
        fs::write(&path, config).unwrap();
        self.process.signal(Signal::HUP);
    }

    /// Stops the server, which closes all connections, and waits until it has ended.
    pub fn stop(&self) {
        self.process.end(Signal::INT);
    }

    /// Kills the server without a shutdown.
    pub fn kill(&self) {
        self.process.kill();
    }

    /// Starts the server again at the same address.
    pub fn start_again(&self) {
        assert!(self.launch(), "its port is taken:\n{}", self.log());
    }

    /// Stops all its processes with SIGSTOP: connections stay open, but the server does not respond.
    pub fn freeze(&self) {
        self.process.signal_all(Signal::STOP);
    }

    /// Resumes all its processes after [`Self::freeze`].
    pub fn thaw(&self) {
        self.process.signal_all(Signal::CONT);
    }

    /// Returns the log of the server.
    pub fn log(&self) -> String {
        fs::read_to_string(self.home.join("server.log")).unwrap_or_default()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // send SIGQUIT first, because SIGKILL would leak the shared memory
        self.thaw();
        self.process.end(Signal::QUIT);
        self.process.kill();
        drop(fs::remove_dir_all(&self.home));
    }
}

/// A database for a test.
pub struct Database {
    /// The name.
    pub name: String,
    /// A URL for the Unix socket.
    pub url: String,
}

/// Returns a freshly initialized data directory. It is created once and copied for each server.
fn template_data_dir(version: Version) -> &'static Path {
    static BLANK: [OnceLock<PathBuf>; 3] = [const { OnceLock::new() }; 3];
    BLANK[version as usize].get_or_init(|| {
        let home = home::create("blank");
        let password = home.join("password");
        fs::write(&password, PASSWORD).unwrap();
        Account::get().set_owner(&password);
        let programs = Programs::get().of(version);
        let mut initdb = Account::get().command(&programs.join("initdb"));
        initdb
            .args(["--no-sync", "--username=postgres", "--encoding=UTF8"])
            .args(["--locale=C.UTF-8", "--auth-local=trust"])
            .arg("--auth-host=scram-sha-256")
            .arg(format!("--pwfile={}", password.display()))
            .arg(home.join("data"));
        Output::of(&mut initdb).succeeded();
        home.join("data")
    })
}

fn socket_url(dir: &Path, port: u16, database: &str) -> String {
    format!("postgres:///{database}?host={}&port={port}&user=postgres", dir.display())
}

/// Runs a query at a URL and returns the output of psql.
pub fn sql_at(url: &str, sql: &str) -> String {
    psql(Programs::get().of(Version::Newest), url, sql)
}

fn psql(programs: &Path, url: &str, sql: &str) -> String {
    run_psql(programs, url, ["-c", sql])
}

/// `input` is the option that says what to run, with its value.
fn run_psql(programs: &Path, url: &str, input: [&str; 2]) -> String {
    let mut command = Command::new(programs.join("psql"));
    command.args(["-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1"]).args(["-d", url]).args(input);
    Output::of(&mut command).succeeded().trim_end().to_owned()
}
