//! Directories and the system account of Postgres servers.
//!
//! All servers of a test process are in one directory. When the process ends for any reason, a separate cleanup
//! process kills remaining servers and removes the directory.

use std::fs;
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

use super::Version;
use crate::{Output, source};

/// The cleanup script.
///
/// It waits until its standard input is closed, then kills every process whose working directory is below `$1`.
/// Servers are first asked to stop, so that they release their shared memory.
const CLEANUP_SCRIPT: &str = r#"
read -r _
pids_in_dir() { ls -l /proc/[0-9]*/cwd 2>/dev/null | sed -n "s|.*/proc/\([0-9]*\)/cwd -> $1/.*|\1|p"; }
signal() { pids_in_dir "$2" | xargs -r kill -s "$1" 2>/dev/null; }
signal CONT "$1"
for file in "$1"/*/data/postmaster.pid; do
    [ -e "$file" ] && kill -s QUIT "$(head -n 1 "$file")" 2>/dev/null
done
for _ in 1 2 3 4 5 6 7 8 9 10; do
    [ -z "$(pids_in_dir "$1")" ] && break
    sleep 0.1
done
signal KILL "$1"
rm -rf "$1" || { sleep 0.5; rm -rf "$1"; }
"#;

/// Creates a directory that belongs to the account of the servers.
pub(super) fn create(prefix: &str) -> PathBuf {
    static ROOT: OnceLock<PathBuf> = OnceLock::new();
    let root = ROOT.get_or_init(|| {
        let root = tempfile::Builder::new().prefix("ampora-pg-").tempdir();
        let root = root.unwrap().keep();
        // other users may enter the directory but not list it
        fs::set_permissions(&root, PermissionsExt::from_mode(0o711)).unwrap();
        spawn_cleanup(&root);
        root
    });
    let dir = tempfile::Builder::new().prefix(prefix).tempdir_in(root);
    let dir = dir.unwrap().keep();
    fs::set_permissions(&dir, PermissionsExt::from_mode(0o755)).unwrap();
    Account::get().set_owner(&dir);
    dir
}

/// Starts the cleanup process of a directory. Its standard input stays open as long as this process lives. It has a
/// process group of its own, so that signals to the tests do not reach it.
fn spawn_cleanup(root: &Path) {
    let mut cleanup = Command::new("/bin/sh");
    cleanup
        .args(["-c", CLEANUP_SCRIPT, "keeper"])
        .arg(root)
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0);
    // keeps the standard input open
    static CLEANUP: OnceLock<Child> = OnceLock::new();
    drop(CLEANUP.set(cleanup.spawn().unwrap()));
}

/// The account under which servers run. Postgres refuses to run as root.
#[derive(Debug)]
pub(super) enum Account {
    /// The account that runs the tests.
    Current,
    /// The `postgres` user that the distribution's package creates.
    Postgres {
        /// The user ID.
        uid: u32,
        /// The group ID.
        gid: u32,
    },
}

impl Account {
    pub(super) fn get() -> &'static Self {
        static ACCOUNT: OnceLock<Account> = OnceLock::new();
        ACCOUNT.get_or_init(|| {
            // installing the package creates the user
            Programs::get();
            if !rustix::process::getuid().is_root() {
                return Self::Current;
            }
            let users = fs::read_to_string("/etc/passwd").unwrap();
            let line = users.lines().find(|line| line.starts_with("postgres:"));
            let fields: Vec<&str> = line.unwrap().split(':').collect();
            let number = |at: usize| fields[at].parse().unwrap();
            Self::Postgres { uid: number(2), gid: number(3) }
        })
    }

    /// Makes the account the owner of a path. A file becomes readable only by the account, a directory keeps its
    /// mode.
    pub(super) fn set_owner(&self, path: &Path) {
        if path.is_file() {
            fs::set_permissions(path, PermissionsExt::from_mode(0o600)).unwrap();
        }
        if let Self::Postgres { uid, gid } = self {
            chown(path, Some(*uid), Some(*gid)).unwrap();
        }
    }

    /// Returns a command that runs as this account in a readable directory, without environment variables that would
    /// configure it.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = match self {
            Self::Current => Command::new(program),
            Self::Postgres { uid, gid } => {
                let mut command = Command::new("setpriv");
                command.arg(format!("--reuid={uid}")).arg(format!("--regid={gid}")).arg("--clear-groups").arg(program);
                command
            }
        };
        // Without `LD_LIBRARY_PATH`, a server would load the system's libpq, which may have another version
        let libraries = program.parent().map(|programs| programs.join("../lib"));
        command
            .env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env("LC_ALL", "C.UTF-8")
            .envs(libraries.map(|path| ("LD_LIBRARY_PATH", path)));
        command.current_dir("/").stdin(Stdio::null());
        command
    }
}

/// The locations of the programs.
pub(super) struct Programs {
    oldest: PathBuf,
    distribution: PathBuf,
    newest: PathBuf,
    /// The path of `pgbouncer`.
    pub(super) pgbouncer: PathBuf,
}

impl Programs {
    /// Finds the programs. Installs or downloads them if they are missing.
    pub(super) fn get() -> &'static Self {
        static PROGRAMS: OnceLock<Programs> = OnceLock::new();
        PROGRAMS.get_or_init(|| {
            let output = Output::of(&mut Command::new(source("tests/kit/postgres/install.sh")));
            drop(write!(std::io::stderr(), "{}", output.err));
            let lines = output.succeeded();
            let path_of = |name: &str| {
                let mut entries = lines.lines().filter_map(|line| line.split_once(' '));
                let entry = entries.find(|(key, _)| *key == name);
                PathBuf::from(entry.unwrap().1)
            };
            Self {
                oldest: path_of("oldest"),
                distribution: path_of("distribution"),
                newest: path_of("newest"),
                pgbouncer: path_of("pgbouncer"),
            }
        })
    }

    /// Returns the directory with the programs of a version.
    pub(super) fn of(&self, version: Version) -> &Path {
        match version {
            Version::Oldest => &self.oldest,
            Version::Distribution => &self.distribution,
            Version::Newest => &self.newest,
        }
    }
}
