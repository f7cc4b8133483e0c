//! Copies of data directories, like snapshots of a disk.

use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;

use super::Cluster;

impl Cluster {
    /// Copies the data directory of a running node. The node is paused meanwhile, so that the copy is consistent.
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
        std::fs::remove_dir_all(&data).unwrap();
        std::fs::rename(copy, data).unwrap();
    }
}

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_dir(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}
