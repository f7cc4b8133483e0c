//! Confines a collector. Ampora starts a copy of itself, which restricts its own process and then execs the collector.
//!
//! With Landlock, the collector can read only its program and the system's programs and libraries, and can write nothing.
//! From Linux 6.7 on, it can also use no TCP port but those of the replay. It ends when Ampora does.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Resource, Rlimit, setrlimit};

/// The memory that a collector may write to.
pub(crate) const MEMORY_BYTES: u64 = 512 << 20;

/// The first argument of the copy. The others are `required` or `optional`, the ports, the program and its arguments.
const FLAG: &str = "--confine-collector";

/// The program that confines collectors.
#[derive(Clone, Debug)]
pub struct Launcher {
    /// The path of `ampora`.
    pub program: PathBuf,
    /// Whether a collector must not run without Landlock.
    pub needs_landlock: bool,
    /// All environment variables of a collector. A node sets none.
    pub environment: BTreeMap<String, String>,
    /// The value of a collector's option `--feature-gates`.
    pub feature_gates: Option<String>,
}

impl Launcher {
    /// Returns a launcher that uses the running program, which must call [`launch_if_asked`] at startup.
    ///
    /// # Errors
    /// Fails if its path is not known.
    pub fn of_this_program(needs_landlock: bool) -> io::Result<Self> {
        // This link still works after an upgrade has replaced the file.
        let program = if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { std::env::current_exe()? };
        Ok(Self { program, needs_landlock, environment: BTreeMap::new(), feature_gates: None })
    }

    /// Returns the command that runs a collector, and lets it use these ports.
    pub(crate) fn command(&self, collector: &Path, ports: &[u16], arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        let ports = Vec::from_iter(ports.iter().map(u16::to_string)).join(",");
        command.args([FLAG, if self.needs_landlock { "required" } else { "optional" }, &ports]);
        command.arg(collector).args(arguments).env_clear().envs(&self.environment).process_group(0);
        command
    }
}

/// If the process was started as a launcher, confines it and execs the collector, and so returns only on an error.
/// Otherwise returns `None`.
pub fn launch_if_asked(arguments: &[OsString]) -> Option<io::Error> {
    let [_, flag, landlock_mode, ports, collector, arguments @ ..] = arguments else { return None };
    let ports: Vec<u16> = ports.to_str()?.split(',').filter_map(|port| port.parse().ok()).collect();
    let launch = || {
        let collector = Path::new(collector).canonicalize()?;
        limit_process(MEMORY_BYTES)?;
        if !confine(&collector, &ports).map_err(io::Error::other)? && landlock_mode == "required" {
            return Err(io::Error::other("this system has no Landlock, so the collector would have no sandbox"));
        }
        Ok(Command::new(collector).args(arguments).current_dir("/").exec())
    };
    (flag == FLAG).then(|| launch().unwrap_or_else(|error| error))
}

/// Limits the memory of this process, keeps it from writing files and core dumps, and makes it end with its parent.
pub(crate) fn limit_process(memory_bytes: u64) -> io::Result<()> {
    for (resource, limit) in [(Resource::Data, memory_bytes), (Resource::Core, 0), (Resource::Fsize, 0)] {
        setrlimit(resource, Rlimit { current: Some(limit), maximum: Some(limit) })?;
    }
    #[cfg(target_os = "linux")]
    {
        // The limit above does not apply to core dumps that the kernel pipes to a program.
        rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    }
    Ok(())
}

/// Returns `false` if the system has no Landlock.
#[cfg(target_os = "linux")]
fn confine(collector: &Path, ports: &[u16]) -> Result<bool, Box<dyn std::error::Error + Send + Sync>> {
    use landlock::{
        ABI, Access, AccessFs, AccessNet, NetPort, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetStatus, Scope,
        path_beneath_rules,
    };
    let system =
        ["/bin", "/lib", "/lib64", "/usr/bin", "/usr/lib", "/usr/lib64", "/usr/share/zoneinfo", "/dev/urandom"];
    let readable = system.into_iter().map(Path::new).chain([collector]);
    let ports =
        ports.iter().map(|port| Ok::<_, landlock::RulesetError>(NetPort::new(*port, AccessNet::from_all(ABI::V6))));
    let status = Ruleset::default()
        .handle_access(AccessFs::from_all(ABI::V6))?
        .handle_access(AccessNet::from_all(ABI::V6))?
        .scope(Scope::from_all(ABI::V6))?
        .create()?
        .add_rules(path_beneath_rules(readable, AccessFs::from_read(ABI::V6)))?
        .add_rules(path_beneath_rules(["/dev/null"], AccessFs::from_file(ABI::V6)))?
        .add_rules(ports)?
        .restrict_self()?;
    Ok(status.ruleset != RulesetStatus::NotEnforced)
}

#[cfg(not(target_os = "linux"))]
fn confine(_: &Path, _: &[u16]) -> io::Result<bool> {
    Ok(false)
}
