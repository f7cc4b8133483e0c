//! Copies of data directories, like snapshots of a disk.

use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;

use super::Cluster;

impl Cluster {
    /// Copies the data directory of a running node at one moment.
    pub(crate) fn snapshot(&self, slot: u64) -> PathBuf {
        let copy = self.home_of(slot).join("copy");
        self.node(slot).signal(Signal::SIGSTOP);
        copy_dir(&self.node(slot).data_dir(), &copy);
        self.node(slot).signal(Signal::SIGCONT);
        copy
    }

    /// Replaces the data directory of a stopped node by a copy.
    pub(crate) fn restore_disk(&self, slot: u64, copy: &Path) {
        let data = self.home_of(slot).join("data");
        std::fs::remove_dir_all(&data).expect("it can be removed");
        std::fs::rename(copy, data).expect("the copy can be moved");
    }
}

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let to = to.join(entry.file_name());
        if entry.file_type().expect("a type").is_dir() {
            copy_dir(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).expect("the file can be copied");
        }
    }
}
