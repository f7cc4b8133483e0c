//! A simulated machine whose power can be cut: a file system in a disk image, mounted in a namespace of its own.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ampora_test_kit::{Node, Output};

use crate::crash::mount::Mount;

/// Size of the disk. The image is sparse.
const DISK_BYTES: u64 = 2 * 1024 * 1024 * 1024;

/// A machine between two power cuts. Dropping it removes the mount.
pub(crate) struct Machine {
    mount: Mount,
    home: PathBuf,
    image: PathBuf,
}

impl Machine {
    /// Creates a machine with an empty disk. All its files are in `home`.
    pub(crate) fn new(home: &Path) -> Self {
        let image = home.join("disk-0");
        let file = fs::File::create(&image).unwrap();
        file.set_len(DISK_BYTES).expect("the image can be resized");
        Output::of(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&image)).succeeded();
        Self::boot(home, image)
    }

    /// Mounts a disk image. The file system replays its journal, but `fsck` is not run.
    fn boot(home: &Path, image: PathBuf) -> Self {
        let mount = Mount::new(&["-o", "loop", image.to_str().unwrap()], &home.join("mount"));
        Self { mount, home: home.to_owned(), image }
    }

    /// Starts a node on this machine.
    pub(crate) fn start(&self) -> Node {
        self.mount.program(&self.home.join("mount")).start_in(&self.home_of_node(), &[])
    }

    /// Returns the root of the disk from the point of view of this process.
    pub(crate) fn home_of_node(&self) -> PathBuf {
        self.mount.path_from_outside(&self.home.join("mount"))
    }

    /// Copies the current content of the disk: everything that was synced, plus any unsynced data that the kernel
    /// has already written.
    pub(crate) fn copy_disk(&self, number: usize) -> PathBuf {
        let copy = self.home.join(format!("disk-{number}"));
        Output::of(Command::new("cp").arg("--sparse=always").args([&self.image, &copy])).succeeded();
        copy
    }

    /// Starts the machine again with a copy of its disk.
    pub(crate) fn boot_again(self, image: PathBuf) -> Self {
        let (home, old) = (self.home.clone(), self.image.clone());
        drop(self);
        fs::remove_file(old).unwrap();
        Self::boot(&home, image)
    }
}
