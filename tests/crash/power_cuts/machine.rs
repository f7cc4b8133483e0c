//! A simulated machine whose power can be cut: a file system in a disk image, mounted in a namespace of its own.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::crash::process::{Process, program, serve_args};

/// Size of the disk. The image is sparse.
const DISK_BYTES: u64 = 2 * 1024 * 1024 * 1024;

/// A machine between two power cuts. Dropping it removes the mount.
pub(crate) struct Machine {
    namespace_holder: Child,
    home: PathBuf,
    image: PathBuf,
}

impl Machine {
    /// Creates a machine with an empty disk. All its files are in `home`.
    pub(crate) fn new(home: &Path) -> Self {
        let image = home.join("disk-0");
        let file = fs::File::create(&image).unwrap();
        file.set_len(DISK_BYTES).expect("the image can be resized");
        run("mkfs.ext4", &["-q", "-F", path_str(&image)]);
        Self::boot(home, image)
    }

    /// Mounts a disk image. The file system replays its journal, but `fsck` is not run.
    fn boot(home: &Path, image: PathBuf) -> Self {
        let mount_point = home.join("mount");
        fs::create_dir_all(&mount_point).unwrap();
        let (disk, mount_point) = (path_str(&image), path_str(&mount_point));
        let mount = format!("mount -o loop '{disk}' '{mount_point}' && echo mounted && exec sleep 3600");
        let mut namespace_holder = Command::new("unshare")
            .args(["-m", "sh", "-c", &mount])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .expect("unshare runs");
        let mut printed = [0; 8];
        let out = namespace_holder.stdout.as_mut().unwrap();
        let mounted = out.read_exact(&mut printed);
        assert!(
            mounted.is_ok() && printed == *b"mounted\n",
            "{disk} could not be mounted: this test requires root and loop devices"
        );
        Self { namespace_holder, home: home.to_owned(), image }
    }

    /// Starts the program on this machine.
    pub(crate) fn start(&self) -> Process {
        let data = self.home.join("mount/data");
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--mount=/proc/{}/ns/mnt", self.namespace_holder.id()))
            .arg(program())
            .args(serve_args(&data));
        Process::from_command(command, &self.home, &data)
    }

    /// Returns the path of the data directory from the point of view of this process.
    pub(crate) fn data(&self) -> PathBuf {
        let root = PathBuf::from(format!("/proc/{}/root", self.namespace_holder.id()));
        let data = self.home.join("mount/data");
        root.join(data.strip_prefix("/").expect("an absolute path"))
    }

    /// Copies the current content of the disk: everything that was synced, plus any unsynced data that the kernel
    /// has already written.
    pub(crate) fn copy_disk(&self, number: usize) -> PathBuf {
        let copy = self.home.join(format!("disk-{number}"));
        run("cp", &["--sparse=always", path_str(&self.image), path_str(&copy)]);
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

impl Drop for Machine {
    fn drop(&mut self) {
        drop(self.namespace_holder.kill());
        drop(self.namespace_holder.wait());
    }
}

fn path_str(path: &Path) -> &str {
    path.to_str().expect("a UTF-8 path")
}

fn run(program: &str, args: &[&str]) {
    let status = Command::new(program).args(args).status();
    let status = status.unwrap_or_else(|error| panic!("{program} cannot be run: {error}"));
    assert!(status.success(), "{program} {args:?}: {status}");
}
