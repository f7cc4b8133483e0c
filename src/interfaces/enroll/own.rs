//! The options, keys, user and unit that only `ampora-supervisor` gets when a host enrolls.
//!
//! The stock supervisor and `ampora-supervisor` use the same configuration file, storage directory and unit name, so
//! switching between them changes only the text of that unit. That text is also the only record of `--min-version` and
//! `--allow-root`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use ampora_base::terminal::print_note;
use ampora_packaging::PublicKey;
use clap::Args;
use rustix::fs::StatVfsMountFlags;
use rustix::thread::CapabilitySet;

use super::files::{self, Owner};
use super::service::{account, quoted_path};
use super::supervisor::SupervisorFile;
use super::{EnrollError, Environment, file_error};

/// The systemd unit that the operating system packages ship, used here as a template.
const UNIT: &str = include_str!("../../../deploy/systemd/opampsupervisor.service");

/// The system user that is created if the host has no user for its collector.
const USER: &str = "ampora-supervisor";

/// The empty file that `ampora-supervisor` creates in its storage when the server first answers it.
pub const CONNECTED_MARKER: &str = "ampora_connected";

/// The options that `ampora-supervisor enroll` has in addition to those of `ampora enroll`.
#[derive(Debug, Args)]
pub struct OwnArgs {
    /// Public keys whose packages this host takes, PEM; may be repeated, and replaces the keys in /etc/ampora-supervisor
    #[arg(long, value_name = "FILE", conflicts_with_all = ["stock", "run"])]
    trust: Vec<PathBuf>,
    /// With --install: take no collector that is older than this version, such as 0.149.0 [default: as before]
    #[arg(long, value_name = "VERSION", requires = "install", conflicts_with = "stock")]
    min_version: Option<semver::Version>,
    /// With --install: let the supervisor and its collector run as root
    #[arg(long, requires = "install", conflicts_with = "stock")]
    allow_root: bool,
    /// Set up the stock supervisor instead; with --install, it takes the place of this one
    #[arg(long)]
    pub(super) stock: bool,
    /// File for the keys, which only tests change
    #[arg(long, hide = true, default_value = "/etc/ampora-supervisor/trusted-keys.pem")]
    trusted_keys: PathBuf,
}

impl OwnArgs {
    /// Returns the signing keys that the host will trust, and the new `--min-version`. Returns `None` if neither
    /// changes, or if the keys cannot be read.
    pub fn new_trust(&self) -> Option<(Vec<PublicKey>, Option<semver::Version>)> {
        let kept = || self.min_version.as_ref().and_then(|_| files::read(&self.trusted_keys).ok()?);
        Some((PublicKey::all_from_pem(&self.read_keys().ok()?.or_else(kept)?).ok()?, self.min_version.clone()))
    }

    /// Returns the keys of `--trust` as one text; `None` without that option.
    pub(super) fn read_keys(&self) -> Result<Option<String>, EnrollError> {
        let mut text = String::new();
        for path in &self.trust {
            let refuse = |reason: &str| EnrollError::Host(format!("cannot trust {}: {reason}", path.display()));
            let pem = files::read(path)?.ok_or_else(|| refuse("it does not exist"))?;
            if pem.contains("PRIVATE KEY") {
                return Err(refuse("it has a private key, which must not be on a host; name the public one"));
            }
            let keys = PublicKey::all_from_pem(&pem).map_err(|error| refuse(&error.to_string()))?;
            text.extend(keys.into_iter().map(PublicKey::to_pem));
            // Pass no `SUDO_UID`, so that only root may be able to change the keys, not the caller of `sudo`.
            files::check_path_is_trusted(&files::absolute(&self.trusted_keys)?, 0, &Environment::new())?;
        }
        Ok(Some(text).filter(|text| !text.is_empty()))
    }

    /// Replaces the trusted keys. Returns whether they have changed.
    pub(super) fn store_keys(&self, text: &str) -> Result<bool, EnrollError> {
        let path = files::absolute(&self.trusted_keys)?;
        if let Some(directory) = path.parent().filter(|directory| !directory.is_dir()) {
            // The umask must not hide the keys from the supervisor's user.
            let open = |()| fs::set_permissions(directory, Permissions::from_mode(0o755));
            fs::create_dir_all(directory).and_then(open).map_err(file_error(directory))?;
        }
        files::write(&path, text, 0o644, None)
    }

    /// Says what would keep the supervisor from upgrading its collector.
    pub(super) fn note_obstacles(&self, storage: &Path) {
        if !self.trusted_keys.is_file() {
            print_note("This host takes no packages until it has a key: enroll with --trust FILE.");
        }
        if rustix::fs::statvfs(storage).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::NOEXEC)) {
            print_note(&format!(
                "{} is on a mount with noexec, so no collector from a package can run: mount it with exec, or move it \
                 and enroll with --storage-dir.",
                storage.display()
            ));
        }
    }
}

/// The command with which a unit starts `ampora-supervisor`, up to `--config`.
#[derive(Clone)]
pub(super) struct OwnCommand(String);

impl OwnCommand {
    /// Builds the command that runs `program`. Options that `args` does not set are kept from the `installed` command.
    pub(super) fn new(args: &OwnArgs, program: &Path, installed: Option<&Self>) -> Result<Self, EnrollError> {
        let mut command =
            format!("{} run --trust {}", quoted_path(program), quoted_path(&files::absolute(&args.trusted_keys)?));
        let version = args.min_version.as_ref().map(ToString::to_string);
        if let Some(version) = version.as_deref().or_else(|| installed?.min_version()) {
            command.extend([" --min-version=", version]);
        }
        if args.allow_root || installed.is_some_and(Self::allows_root) {
            command.push_str(" --allow-root");
        }
        Ok(Self(command))
    }

    /// Returns the command in the text of a unit; `None` if that starts another supervisor.
    pub(super) fn in_unit(unit: &str) -> Option<Self> {
        let line = unit.lines().find_map(|line| line.strip_prefix("ExecStart="))?;
        let command = line.split_once(" --config ").map_or(line, |(command, _)| command);
        command.split(' ').any(|word| word == "run").then(|| Self(command.to_owned()))
    }

    pub(super) fn min_version(&self) -> Option<&str> {
        self.0.split(' ').find_map(|word| word.strip_prefix("--min-version="))
    }

    pub(super) fn allows_root(&self) -> bool {
        self.0.ends_with(" --allow-root")
    }

    /// Returns the text of the unit.
    pub(super) fn unit(&self, file: &SupervisorFile<'_>, user: u32) -> Result<String, EnrollError> {
        let mut start = format!("ExecStart={} --config {}\n", self.0, quoted_path(&file.path));
        let collector = PathBuf::from(file.text(&["agent", "executable"]).unwrap_or_default());
        if let Some(names) = capabilities(&collector) {
            // A user who can replace the collector could otherwise choose the capabilities.
            files::check_path_is_trusted(&collector, 0, &Environment::new())?;
            print_note(&format!("Every collector gets {names}, which {} has from setcap.", collector.display()));
            start.push_str(&format!("AmbientCapabilities={names}\n"));
        }
        let unit = UNIT.replace(&format!("User={USER}\n"), &format!("User={user}\n"));
        Ok(unit.replace("ExecStart=/usr/bin/ampora-supervisor run\n", &start))
    }
}

/// Returns the names of the capabilities that `setcap` has permitted a program; `None` if it has none.
fn capabilities(program: &Path) -> Option<String> {
    // This is `vfs_cap_data` of Linux. The longer form, which holds only in a user namespace, does not fit.
    let mut data = [0; 20];
    rustix::fs::getxattr(program, "security.capability", &mut data).ok()?;
    let permitted = u64::from_le_bytes([&data[4..8], &data[12..16]].concat().try_into().ok()?);
    let names = CapabilitySet::from_bits_retain(permitted).iter_names().map(|(name, _)| format!("CAP_{name}"));
    (permitted != 0).then(|| Vec::from_iter(names).join(" "))
}

/// Returns the system user of the supervisor, and creates it first if it does not exist.
pub(super) fn system_user() -> Result<Owner, EnrollError> {
    let create = || {
        let options = ["--system", "--user-group", "--home-dir=/nonexistent", "--shell=/usr/sbin/nologin", USER];
        Command::new("useradd").args(options).status().ok().and_then(|_| account(USER))
    };
    account(USER).or_else(create).ok_or_else(|| {
        EnrollError::Host(format!("`useradd` cannot create the system user {USER}: create it, and enroll again"))
    })
}
