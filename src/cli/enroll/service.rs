//! Runs the supervisor under systemd, with a timer that renews its certificate.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::files::{self, Owner};
use super::supervisor::{COLLECTORS, SupervisorFile};
use super::{EnrollArgs, EnrollError, file_error};
use crate::client::print_note;

/// The first line of each unit. A unit without it belongs to someone else.
const MARK: &str =
    "# `ampora enroll --install` replaces this file while this line is here. `systemctl edit` adds to it.\n";

/// The name that the supervisor's own package uses too, so that a host never runs two on one storage.
const SUPERVISOR: &str = "opampsupervisor.service";
const RENEWAL: &str = "ampora-renew.service";
const TIMER: &str = "ampora-renew.timer";

/// A host that was switched off renews soon after it starts. The delay spreads a fleet that starts at once.
const TIMER_UNIT: &str = "\
[Unit]
Description=Renew the certificate of the OpAMP supervisor regularly

[Timer]
OnBootSec=10s
OnCalendar=00/6:00
RandomizedDelaySec=5min

[Install]
WantedBy=timers.target
";

/// Returns the user that the supervisor runs as: the owner of its storage.
///
/// A new service gets the user of the collector's or the supervisor's package, or else that of this process.
pub(super) fn owner(file: &SupervisorFile<'_>, is_installing: bool) -> Option<Owner> {
    let id = |option, name| {
        String::from_utf8(Command::new("id").args([option, name]).output().ok()?.stdout).ok()?.trim().parse().ok()
    };
    let mut accounts = COLLECTORS.into_iter().chain(["opampsupervisor"]).filter(|_| is_installing);
    Owner::of(&file.storage())
        .or_else(|| accounts.find_map(|name| Some(Owner { user: id("-u", name)?, group: id("-g", name)? })))
}

/// The facts for writing the units, which are checked before the cluster is asked.
pub(super) struct Units {
    directory: PathBuf,
    supervisor: PathBuf,
    ampora: PathBuf,
    /// The name of the collector's program, and so of its service.
    collector: String,
    takes_over: bool,
}

impl Units {
    pub(super) fn check(
        args: &EnrollArgs,
        supervisor: Option<&Path>,
        file: &SupervisorFile<'_>,
    ) -> Result<Self, EnrollError> {
        let supervisor = supervisor
            .ok_or_else(|| EnrollError::Host("opampsupervisor is not in PATH: name it with --supervisor".into()))?;
        std::fs::metadata(supervisor).map_err(file_error(supervisor))?;
        tempfile::tempfile_in(&args.unit_dir).map_err(file_error(&args.unit_dir))?;
        systemctl(&["show-environment"])?;
        Ok(Self {
            directory: args.unit_dir.clone(),
            supervisor: files::absolute(supervisor)?,
            ampora: std::env::current_exe().map_err(file_error(Path::new("ampora")))?,
            collector: file.collector().and_then(Path::file_name).unwrap_or_default().to_string_lossy().into_owned(),
            takes_over: args.take_over.is_some(),
        })
    }

    /// Writes and starts the units. A running supervisor restarts only if `needs_restart` is set, or its unit changes.
    pub(super) fn install(
        &self,
        file: &SupervisorFile<'_>,
        owner: Option<Owner>,
        has_certificate: bool,
        needs_restart: bool,
    ) -> Result<(), EnrollError> {
        if Owner::of(&file.storage()).is_none() {
            files::create_private_directory(&file.storage(), owner)?;
        }
        let user = owner.map_or_else(|| rustix::process::geteuid().as_raw(), |owner| owner.user);
        let needs_restart = self.write(SUPERVISOR, &self.supervisor_unit(file, user))? || needs_restart;
        if has_certificate {
            self.write(RENEWAL, &self.renewal_unit(file, user))?;
            self.write(TIMER, TIMER_UNIT)?;
        }
        systemctl(&["daemon-reload"])?;
        if has_certificate {
            systemctl(&["enable", "--now", TIMER])?;
        }
        systemctl(&["enable", SUPERVISOR])?;
        self.start(if needs_restart { "restart" } else { "start" })?;
        let user = if user == 0 { "root".to_owned() } else { format!("user {user}") };
        print_note(&format!("{SUPERVISOR} runs as {user}, the owner of {}.", file.storage().display()));
        Ok(())
    }

    /// Starts the supervisor with this verb, in the place of the host's collector if that was asked for.
    fn start(&self, verb: &str) -> Result<(), EnrollError> {
        let collector = format!("{}.service", self.collector);
        let has_collector =
            ["is-active", "is-enabled"].iter().any(|question| systemctl(&[question, "--quiet", &collector]).is_ok());
        if !(has_collector && self.takes_over) {
            if has_collector {
                print_note(&format!(
                    "{collector} is left as it is. --take-over moves its pipelines to the supervisor."
                ));
            }
            return systemctl(&[verb, SUPERVISOR]);
        }
        systemctl(&["disable", "--now", &collector])?;
        systemctl(&["restart", SUPERVISOR]).inspect_err(|_| {
            drop(systemctl(&["disable", "--now", SUPERVISOR]).and(systemctl(&["enable", "--now", &collector])));
        })
    }

    /// Writes a unit, unless someone else has. Returns whether it has changed.
    fn write(&self, name: &str, text: &str) -> Result<bool, EnrollError> {
        let path = self.directory.join(name);
        if files::read(&path)?.is_some_and(|stored| !stored.starts_with(MARK)) {
            print_note(&format!("{} was not written by this command, and is left as it is.", path.display()));
            return Ok(false);
        }
        files::write(&path, &format!("{MARK}{text}"), 0o644, None)
    }

    fn supervisor_unit(&self, file: &SupervisorFile<'_>, user: u32) -> String {
        let (program, settings, collector) = (quoted(&self.supervisor), quoted(&file.path), &self.collector);
        format!(
            "\
[Unit]
Description=OpAMP supervisor of the OpenTelemetry Collector
Wants=network-online.target
After=network-online.target

[Service]
Type=exec
User={user}
EnvironmentFile=-/etc/{collector}/{collector}.conf
EnvironmentFile=-/etc/opampsupervisor/opampsupervisor.conf
ExecStart={program} --config {settings}
# The supervisor stops its collector itself.
KillMode=mixed
Restart=always
RestartSec=5

[Install]
WantedBy=multi-user.target
"
        )
    }

    fn renewal_unit(&self, file: &SupervisorFile<'_>, user: u32) -> String {
        let (program, settings) = (quoted(&self.ampora), quoted(&file.path));
        format!(
            "\
[Unit]
Description=Renew the certificate of the OpAMP supervisor
Wants=network-online.target
After=network-online.target

[Service]
Type=exec
User={user}
EnvironmentFile=-/etc/opampsupervisor/opampsupervisor.conf
ExecStart={program} enroll --supervisor-config {settings}
Restart=on-failure
RestartSec=5min
"
        )
    }
}

/// Quotes a path for a command in a unit.
fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\"").replace('%', "%%").replace('$', "$$"))
}

fn systemctl(arguments: &[&str]) -> Result<(), EnrollError> {
    let failed = |reason: &str| EnrollError::Host(format!("`systemctl {}` has failed: {reason}", arguments.join(" ")));
    let output = Command::new("systemctl").args(arguments).output().map_err(|error| failed(&error.to_string()))?;
    if output.status.success() { Ok(()) } else { Err(failed(String::from_utf8_lossy(&output.stderr).trim())) }
}
