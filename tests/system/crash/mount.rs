//! Mounts a file system in a mount namespace of its own, which requires root. The mount ends with the test.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use ampora_test_kit::{Process, Program};

use crate::AMPORA;

/// A mounted file system.
pub(crate) struct Mount {
    /// A process that keeps the mount namespace open.
    holder: Process,
}

impl Mount {
    /// Runs `mount` with these arguments and the mount point `target`, which is created if it is missing.
    pub(crate) fn new(args: &[&str], target: &Path) -> Self {
        std::fs::create_dir_all(target).unwrap();
        let (mut reader, writer) = std::io::pipe().unwrap();
        let script = r#"mount "$@" && echo && exec sleep 3600"#;
        let holder = Process::spawn(
            Command::new("unshare")
                .args(["-m", "sh", "-c", script, "sh"])
                .args(args)
                .arg(target)
                .stdin(Stdio::null())
                .stdout(writer),
        );
        assert!(reader.read_exact(&mut [0]).is_ok(), "`mount {args:?}` failed: this test requires root");
        Self { holder }
    }

    /// Returns the path under which this process finds an absolute path of the mount namespace.
    pub(crate) fn path_from_outside(&self, path: &Path) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root{}", self.holder.pid(), path.display()))
    }

    /// Returns a program that runs in the directory `home` of the mount namespace.
    pub(crate) fn program(&self, home: &Path) -> Program {
        let namespace = format!("--mount=/proc/{}/ns/mnt", self.holder.pid());
        AMPORA.under(&["nsenter", &namespace, "env", "--chdir", home.to_str().unwrap()])
    }
}
