//! Runs the supervisor under systemd, with a timer that renews its certificate.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ampora_base::terminal::print_note;

use super::collector::{self, Collector};
use super::credential::CredentialFiles;
use super::files::{self, Owner};
use super::own::{self, CONNECTED_MARKER, OwnArgs, OwnCommand};
use super::proxy::Proxy;
use super::supervisor::{COLLECTORS, SupervisorFile};
use super::switch::PreviousService;
use super::systemd::{self, quoted, systemctl};
use super::{EnrollArgs, EnrollError, file_error};

/// The first line of each unit. A unit without it belongs to someone else.
pub(super) const MARK: &str =
    "# `ampora enroll --install` replaces this file while this line is here. `systemctl edit` adds to it.\n";

/// The unit name. The stock supervisor's package uses it too, so that a host never runs two supervisors on one storage
/// directory.
pub(super) const SUPERVISOR: &str = "opampsupervisor.service";
const RENEWAL: &str = "ampora-renew.service";
const TIMER: &str = "ampora-renew.timer";

/// The drop-in that gives the supervisor the settings of the collector service that it has replaced (`--take-over`).
const TAKE_OVER: &str = "opampsupervisor.service.d/ampora-take-over.conf";

/// The file with the proxy variables. They may contain a password, so they are not in the unit, which all users can
/// read.
const PROXY_VARIABLES: &str = "opampsupervisor.service.d/ampora-proxy.env";

/// The file in which a supervisor stores the configuration from the cluster.
const REMOTE_CONFIG: &str = "last_recv_remote_config.dat";

/// The possible intervals between two renewals, longest first. A few fixed values ensure that repeated runs choose the
/// same interval, although the certificate's remaining lifetime differs.
const RENEWAL_SECONDS: [u64; 5] = [21_600, 3_600, 600, 60, 10];

/// Returns the user that the supervisor runs as: the owner of its storage.
///
/// A new service gets the user of the collector's or the supervisor's package, or else that of this process.
fn owner(file: &SupervisorFile<'_>) -> Option<Owner> {
    let mut accounts = COLLECTORS.into_iter().chain(["opampsupervisor"]);
    Owner::of(&file.storage()).or_else(|| accounts.find_map(account))
}

/// Returns the user with this name.
pub(super) fn account(name: &str) -> Option<Owner> {
    let id = |option| {
        String::from_utf8(Command::new("id").args([option, name]).output().ok()?.stdout).ok()?.trim().parse().ok()
    };
    Some(Owner { user: id("-u")?, group: id("-g")? })
}

/// The supervisor that a unit starts.
enum Program {
    Stock(PathBuf),
    Own(OwnCommand),
}

/// The inputs for writing the systemd units. They are checked before the enrollment request is sent.
pub(super) struct Units {
    directory: PathBuf,
    supervisor: Program,
    /// Whether the supervisor is this very program, and therefore known to create [`CONNECTED_MARKER`].
    reports_connection: bool,
    former: PreviousService,
    /// The program that runs this command, and renews the certificate.
    enroller: PathBuf,
    /// The collector whose place the supervisor takes.
    pub(super) replaced: Option<Collector>,
    /// The services of the collectors that keep running beside the supervisor.
    pub(super) neighbors: Vec<String>,
}

impl Units {
    pub(super) fn check(
        args: &EnrollArgs,
        own_args: Option<&OwnArgs>,
        stock: Option<&Path>,
        file: &SupervisorFile<'_>,
    ) -> Result<Self, EnrollError> {
        let enroller = std::env::current_exe().map_err(file_error(Path::new("/proc/self/exe")))?;
        let former = PreviousService::read(&args.unit_dir)?;
        let supervisor = match (own_args, &former.own) {
            (Some(own), installed) if !own.stock => Program::Own(OwnCommand::new(own, &enroller, installed.as_ref())?),
            // `ampora enroll` keeps an installed `ampora-supervisor`.
            (None, Some(installed)) => Program::Own(installed.clone()),
            _ => {
                let missing = || EnrollError::Host("opampsupervisor is not in PATH: name it with --supervisor".into());
                let stock = stock.ok_or_else(missing)?;
                fs::metadata(stock).map_err(file_error(stock))?;
                Program::Stock(files::absolute(stock)?)
            }
        };
        if own_args.is_some_and(|own| !own.stock || former.own.is_some()) {
            former.check_replaceable(&file.path)?;
        }
        tempfile::tempfile_in(&args.unit_dir).map_err(file_error(&args.unit_dir))?;
        let program = args.collector.as_deref().or(file.collector());
        let services = collector::services(program)?;
        let replaced = match &args.take_over {
            Some(name) => Collector::find(name.as_deref(), program)?,
            None => None,
        };
        if args.take_over.is_some() && replaced.is_none() && !args.unit_dir.join(TAKE_OVER).is_file() {
            return Err(EnrollError::Host(
                "no running collector was found: start its service, or name that after --take-over".into(),
            ));
        }
        let is_not_taken_over =
            |collector: &Collector| !args.unit_dir.join(blocking_drop_in(&collector.service)).is_file();
        if args.unit_dir.join(TAKE_OVER).is_file() && replaced.as_ref().is_some_and(is_not_taken_over) {
            return Err(EnrollError::Host("the supervisor has taken over another collector already".into()));
        }
        let stays = |name: &String| replaced.as_ref().is_none_or(|collector| collector.service != *name);
        Ok(Self {
            directory: files::absolute(&args.unit_dir)?,
            supervisor,
            reports_connection: own_args.is_some_and(|own| !own.stock),
            former,
            enroller,
            neighbors: services.into_iter().map(|(name, _)| name).filter(stays).collect(),
            replaced,
        })
    }

    fn own(&self) -> Option<&OwnCommand> {
        match &self.supervisor {
            Program::Own(command) => Some(command),
            Program::Stock(_) => None,
        }
    }

    /// Returns the user for the service. `ampora-supervisor` runs as root only with `--allow-root`.
    pub(super) fn owner(&self, file: &SupervisorFile<'_>) -> Result<Option<Owner>, EnrollError> {
        let owner = self.replaced.as_ref().map(|collector| collector.owner).or_else(|| owner(file));
        if self.own().is_none_or(OwnCommand::allows_root) {
            return Ok(owner);
        }
        let storage = file.storage();
        let drop_in = self.directory.join(TAKE_OVER);
        let alternative = match (&self.replaced, owner) {
            (None, _) if files::read(&drop_in)?.is_some_and(|text| text.contains("\nUser=0\n")) => {
                format!("name another user in {}", drop_in.display())
            }
            _ if user_id(owner) != 0 => return Ok(owner),
            (Some(collector), _) => format!("let {} run as another user first", collector.service),
            (None, Some(_)) => format!("choose another user with `chown -R USER: {}`", storage.display()),
            (None, None) => return own::system_user().map(Some),
        };
        Err(EnrollError::Host(format!(
            "the collector has run as root so far, which ampora-supervisor does not do by default: add --allow-root, or \
             {alternative}"
        )))
    }

    /// Returns whether the supervisor runs the pipelines of a former service, or is about to.
    pub(super) fn takes_over(&self) -> bool {
        self.replaced.is_some() || self.directory.join(TAKE_OVER).is_file()
    }

    /// Gives the proxy to the supervisor and to the renewal of its certificate. Returns whether that has changed.
    pub(super) fn write_proxy_settings(&self, proxy: &Proxy) -> Result<bool, EnrollError> {
        let names = proxy.names();
        let path = self.directory.join(PROXY_VARIABLES);
        let drop_in = format!("[Service]\nEnvironmentFile=-{}\n", path.to_string_lossy().replace('%', "%%"));
        self.write(&format!("{RENEWAL}.d/ampora-proxy.conf"), &drop_in)?;
        let mut is_changed = self.write(&format!("{SUPERVISOR}.d/ampora-proxy.conf"), &drop_in)?;
        if self.takes_over() {
            // The collector inherits the variables, and has reached its backends without them so far.
            print_note(&format!(
                "The proxy is not passed on, because it would reroute the data of the collector that is taken over. \
                 If the supervisor needs it, write {names} to {}, with the backends in NO_PROXY.",
                path.display()
            ));
        } else {
            is_changed |= files::write(&path, &proxy.environment_file(), 0o600, None)?;
            print_note(&format!("The supervisor and its collector get {names} from {}.", path.display()));
        }
        Ok(is_changed)
    }

    /// Writes and starts the supervisor's unit. It restarts only if `needs_restart` is set, or its unit changes.
    pub(super) fn install(
        &self,
        file: &mut SupervisorFile<'_>,
        credentials: &CredentialFiles,
        needs_restart: bool,
    ) -> Result<(), EnrollError> {
        let user = user_id(credentials.owner);
        let storage = file.storage();
        let unit = self.supervisor_unit(file, user)?;
        let former_owner = Owner::of(&storage);
        let give_to = |owner| {
            [credentials.directory(), &storage]
                .into_iter()
                .try_for_each(|directory| files::chown_recursively(directory, owner))
        };
        match (former_owner, credentials.owner) {
            (None, owner) => files::create_private_directory(&storage, owner)?,
            (Some(old), Some(new)) if old.user != new.user => give_to(new)?,
            // An operator may have changed the storage's owner from root by hand, but not that of the credentials.
            (Some(_), Some(new)) if self.own().is_some() => files::chown_recursively(credentials.directory(), new)?,
            (Some(_), _) => {}
        }
        let is_changed = self.write(SUPERVISOR, &unit)? || self.former.runs_other_than(self.own().is_some());
        let can_restore_former =
            is_changed && self.former.exists() && self.own().or(self.former.own.as_ref()).is_some();
        match self.activate(file, credentials, is_changed || needs_restart, can_restore_former) {
            Err(error) if can_restore_former => {
                former_owner.filter(|owner| owner.user != user).map_or(Ok(()), give_to)?;
                self.former.restore()?;
                return Err(EnrollError::Host(format!("the former supervisor runs again, because {error}")));
            }
            activated => activated?,
        }
        self.former.note_successor(self.own());
        for service in &self.neighbors {
            print_note(&format!("{service} is left as it is. --take-over moves its pipelines to the supervisor."));
        }
        let user = if user == 0 { "root".to_owned() } else { format!("user {user}") };
        print_note(&format!("{SUPERVISOR} runs as {user}, the owner of {}.", file.storage().display()));
        Ok(())
    }

    /// Enables and starts the unit as it is written.
    fn activate(
        &self,
        file: &mut SupervisorFile<'_>,
        credentials: &CredentialFiles,
        needs_restart: bool,
        replaces_former: bool,
    ) -> Result<(), EnrollError> {
        systemctl(&["daemon-reload"])?;
        systemctl(&["enable", SUPERVISOR])?;
        let Some(collector) = &self.replaced else {
            if replaces_former {
                return self.start_as_successor(self.former.has_collector, file);
            }
            return start(if needs_restart { "restart" } else { "start" }, false, file);
        };
        if let Err(error) = self.take_over(collector, file) {
            self.give_back(collector, file, credentials)?;
            return Err(EnrollError::Host(format!("{} runs again, because {error}", collector.service)));
        }
        print_note(&format!("{} is disabled, and the supervisor runs its pipelines.", collector.service));
        Ok(())
    }

    /// Starts the supervisor in the place of a service that has worked. `ampora-supervisor` also has to connect, because
    /// nobody could repair the host from afar otherwise.
    fn start_as_successor(&self, needs_collector: bool, file: &SupervisorFile<'_>) -> Result<(), EnrollError> {
        let marker = file.storage().join(CONNECTED_MARKER);
        files::remove(&marker)?;
        start("restart", needs_collector, file)?;
        if !self.reports_connection || systemd::comes_true(|| marker.is_file()) {
            return Ok(());
        }
        Err(EnrollError::Host(format!(
            "ampora-supervisor has not connected to the cluster: see `journalctl -u {SUPERVISOR}`"
        )))
    }

    /// Starts the supervisor in the place of a collector.
    ///
    /// The supervisor's unit stops the collector, so that an interruption of this command leaves one of them running. A
    /// `ConditionPathExists` on the collector's unit keeps an upgrade of its package from starting it again.
    fn take_over(&self, collector: &Collector, file: &mut SupervisorFile<'_>) -> Result<(), EnrollError> {
        let Collector { service, unit_settings, owner, .. } = collector;
        let user = owner.user;
        let storage = quoted(&file.storage().to_string_lossy());
        let marker = self.directory.join(TAKE_OVER).to_string_lossy().replace('%', "%%");
        self.write(&blocking_drop_in(service), &format!("[Unit]\nConditionPathExists=!{marker}\n"))?;
        let stop = format!("ExecStartPre=-+systemctl stop {}", quoted(service));
        self.write(TAKE_OVER, &format!("[Service]\n{unit_settings}User={user}\nReadWritePaths={storage}\n{stop}\n"))?;
        file.take_over(collector);
        file.save()?;
        systemctl(&["daemon-reload"])?;
        self.start_as_successor(true, file)?;
        systemctl(&["disable", service])
    }

    /// Undoes [`Self::take_over`], and lets the supervisor run beside the collector.
    fn give_back(
        &self,
        collector: &Collector,
        file: &mut SupervisorFile<'_>,
        credentials: &CredentialFiles,
    ) -> Result<(), EnrollError> {
        systemctl(&["stop", SUPERVISOR])?;
        files::remove(&self.directory.join(TAKE_OVER))?;
        files::remove(&self.directory.join(blocking_drop_in(&collector.service)))?;
        systemctl(&["daemon-reload"])?;
        systemctl(&["start", &collector.service])?;
        file.undo_take_over(collector);
        credentials.avoid_metrics_port(file)?;
        file.save()?;
        systemctl(&["start", SUPERVISOR])
    }

    /// Sets up the timer for a certificate that lasts this long. Without a certificate, removes the timer.
    pub(super) fn schedule_renewal(
        &self,
        file: &SupervisorFile<'_>,
        owner: Option<Owner>,
        lifetime_seconds: Option<u64>,
    ) -> Result<(), EnrollError> {
        let Some(interval) = lifetime_seconds.map(renewal_seconds) else {
            if files::read(&self.directory.join(TIMER))?.is_some_and(|stored| stored.starts_with(MARK)) {
                systemctl(&["disable", "--now", TIMER, RENEWAL])?;
                files::remove(&self.directory.join(RENEWAL))?;
                files::remove(&self.directory.join(TIMER))?;
                systemctl(&["daemon-reload"])?;
            }
            return Ok(());
        };
        let delay = (interval / 4).min(300);
        self.write(RENEWAL, &self.renewal_unit(file, user_id(owner), delay))?;
        self.write(TIMER, &timer_unit(interval, delay))?;
        systemctl(&["daemon-reload"])?;
        systemctl(&["enable", "--now", TIMER])?;
        // A first run shows now, instead of when the certificate expires, whether that user can run this program.
        systemctl(&["restart", RENEWAL]).map_err(|_| {
            EnrollError::Host(format!(
                "{RENEWAL} cannot run {}: install it where every user can, such as in /usr/local/bin, and enroll again",
                self.enroller.display()
            ))
        })
    }

    /// Writes a unit or a drop-in, unless the existing file lacks `MARK`. Returns whether the file has changed.
    fn write(&self, name: &str, text: &str) -> Result<bool, EnrollError> {
        let path = self.directory.join(name);
        if files::read(&path)?.is_some_and(|stored| !stored.starts_with(MARK)) {
            print_note(&format!("{} was not written by this command, and is left as it is.", path.display()));
            return Ok(false);
        }
        fs::create_dir_all(path.parent().unwrap_or(&path)).map_err(file_error(&path))?;
        files::write(&path, &format!("{MARK}{text}"), 0o644, None)
    }

    fn supervisor_unit(&self, file: &SupervisorFile<'_>, user: u32) -> Result<String, EnrollError> {
        let (program, settings) = match &self.supervisor {
            Program::Own(command) => return command.unit(file, user),
            Program::Stock(program) => (quoted_path(program), quoted_path(&file.path)),
        };
        Ok(format!(
            "\
[Unit]
Description=OpAMP supervisor of the OpenTelemetry Collector
Wants=network-online.target
After=network-online.target

[Service]
Type=exec
User={user}
EnvironmentFile=-/etc/opampsupervisor/opampsupervisor.conf
ExecStart={program} --config {settings}
# The supervisor stops its collector itself.
KillMode=mixed
Restart=always
RestartSec=5

[Install]
WantedBy=multi-user.target
"
        ))
    }

    fn renewal_unit(&self, file: &SupervisorFile<'_>, user: u32, delay: u64) -> String {
        let program = quoted_path(&self.enroller);
        let settings = quoted_path(&file.path);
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
RestartSec={delay}
"
        )
    }
}

/// Returns the timer unit. It also fires soon after boot, in case the host was switched off for long. The random
/// `delay` spreads the requests of hosts that boot together.
fn timer_unit(interval: u64, delay: u64) -> String {
    format!(
        "\
[Unit]
Description=Renew the certificate of the OpAMP supervisor regularly

[Timer]
OnActiveSec=10
OnUnitActiveSec={interval}
RandomizedDelaySec={delay}
AccuracySec=1

[Install]
WantedBy=timers.target
"
    )
}

/// Returns a renewal interval that is short enough for several renewals to fail before the certificate expires.
fn renewal_seconds(lifetime_seconds: u64) -> u64 {
    let [.., shortest] = RENEWAL_SECONDS;
    RENEWAL_SECONDS.into_iter().find(|seconds| *seconds <= lifetime_seconds / 5).unwrap_or(shortest)
}

/// Runs `systemctl start` or `systemctl restart`, as `verb` says, and checks that the supervisor and its collector keep
/// running.
fn start(verb: &str, needs_collector: bool, file: &SupervisorFile<'_>) -> Result<(), EnrollError> {
    systemctl(&[verb, SUPERVISOR])?;
    // A configuration from the cluster may stop the collector, which is no fault of this host.
    if systemd::keeps_running(SUPERVISOR, || needs_collector || !file.storage().join(REMOTE_CONFIG).is_file())? {
        return Ok(());
    }
    let path = file.storage().join("agent.log");
    let log = files::read_unless_link(&path).ok().flatten().unwrap_or_default();
    let hint = if log.contains(":8888: bind") {
        "; port 8888 is taken, so upgrade the supervisor or use --take-over"
    } else {
        ""
    };
    Err(EnrollError::Host(format!(
        "the supervisor or its collector does not keep running: see `journalctl -u {SUPERVISOR}` and {}{hint}",
        path.display()
    )))
}

/// Returns the name of the drop-in that keeps a service from starting after it was taken over.
fn blocking_drop_in(service: &str) -> String {
    format!("{service}.d/ampora-taken-over.conf")
}

fn user_id(owner: Option<Owner>) -> u32 {
    owner.map_or_else(|| rustix::process::geteuid().as_raw(), |owner| owner.user)
}

/// Quotes a path for a command in a unit.
pub(super) fn quoted_path(path: &Path) -> String {
    quoted(&path.to_string_lossy()).replace('$', "$$")
}
