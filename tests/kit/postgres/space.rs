//! A server with a tablespace on a small file system that tests can fill completely.
//!
//! Only the server sees the mount, and it disappears with the server.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::home::Account;
use super::{Database, Server};

/// The name of the tablespace and of its directory.
const NAME: &str = "space";

/// Mounts the file system in a namespace of its own, then starts the server.
const MOUNT: &str = "mount -t tmpfs -o \"$1\" tmpfs \"$2\" && shift 2 && exec \"$@\"";

/// Wraps the command `server` so that it runs with a private tmpfs of `bytes` bytes mounted below `home`.
pub(super) fn wrap(home: &Path, bytes: u64, server: &Command) -> Command {
    let mut options = format!("size={bytes},mode=0700");
    match Account::get() {
        Account::Current => {}
        Account::Postgres { uid, gid } => options += &format!(",uid={uid},gid={gid}"),
    }
    let mut command = Command::new("unshare");
    command
        .args(["-m", "sh", "-c", MOUNT, "sh", &options])
        .arg(home.join(NAME))
        .arg(server.get_program())
        .args(server.get_args())
        .env_clear()
        .current_dir("/")
        .stdin(std::process::Stdio::null());
    for (name, value) in server.get_envs() {
        command.envs(value.map(|value| (name, value)));
    }
    command
}

impl Server {
    /// Starts a server with a small file system of this size. The data in it is lost when the process ends. Requires
    /// root.
    pub fn with_space(version: super::Version, listen: super::Listen, bytes: u64) -> Self {
        Self::start_on(version, listen, &[], Some(bytes))
    }

    /// Creates a database on the small file system.
    pub fn database_in_space(&self) -> Database {
        let location = self.socket_dir().join(NAME);
        let sql = format!("CREATE TABLESPACE {NAME} LOCATION '{}'", location.display());
        self.sql("postgres", &sql);
        let database = self.database();
        let sql = format!("ALTER DATABASE {} SET TABLESPACE {NAME}", database.name);
        self.sql("postgres", &sql);
        database
    }

    /// Returns the path of the small file system from the point of view of this process.
    fn path_from_outside(&self) -> PathBuf {
        let root = PathBuf::from(format!("/proc/{}/root", self.process.id()));
        let home = self.home.strip_prefix("/").unwrap();
        root.join(home).join(NAME)
    }

    /// Fills the small file system completely.
    pub fn fill(&self) {
        let mut file = File::create(self.path_from_outside().join("filler")).unwrap();
        let block = vec![b'x'; 4096];
        while file.write_all(&block).is_ok() {}
    }

    /// Frees the space again.
    pub fn empty(&self) {
        fs::remove_file(self.path_from_outside().join("filler")).unwrap();
    }
}
