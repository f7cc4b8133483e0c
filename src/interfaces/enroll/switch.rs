//! Changes which supervisor the unit starts, and returns to the former one if the new one does not work.

use std::fs;
use std::path::{Path, PathBuf};

use ampora_base::terminal::print_note;

use super::own::OwnCommand;
use super::service::{MARK, SUPERVISOR};
use super::systemd::{self, systemctl};
use super::{EnrollError, collector, files};

/// The state of the supervisor's service before this command changed anything.
pub(super) struct PreviousService {
    path: PathBuf,
    /// The text of the unit; `None` if the host has none, or only that of the stock supervisor's package.
    unit: Option<String>,
    /// The command in that unit, if it starts `ampora-supervisor`.
    pub(super) own: Option<OwnCommand>,
    process: Option<u32>,
    /// Whether it runs a collector, which its successor then has to do too.
    pub(super) has_collector: bool,
}

impl PreviousService {
    pub(super) fn read(unit_dir: &Path) -> Result<Self, EnrollError> {
        let path = unit_dir.join(SUPERVISOR);
        let unit = files::read(&path)?;
        let process = systemd::running(SUPERVISOR)?.pop().map(|(_, pid)| pid);
        let own = unit.as_deref().and_then(OwnCommand::in_unit);
        Ok(Self { path, unit, own, process, has_collector: process.and_then(systemd::child_of).is_some() })
    }

    pub(super) fn exists(&self) -> bool {
        self.unit.is_some() || self.process.is_some()
    }

    /// Returns whether the running process is the wrong supervisor, as after an interrupted switch. `is_own` says
    /// whether `ampora-supervisor` is expected. Its first argument is `run`, and that of the stock supervisor is
    /// `--config`.
    pub(super) fn runs_other_than(&self, is_own: bool) -> bool {
        let other = if is_own { "--config" } else { "run" };
        self.process.is_some_and(|pid| collector::command_line(pid).get(1).is_some_and(|word| word.starts_with(other)))
    }

    /// Checks that rewriting the unit is enough to switch supervisors: no file written by someone else sets
    /// `ExecStart`, and no other service uses the file `settings`.
    pub(super) fn check_replaceable(&self, settings: &Path) -> Result<(), EnrollError> {
        let drop_ins = fs::read_dir(self.path.with_added_extension("d")).into_iter().flatten().flatten();
        let drop_ins = drop_ins.map(|entry| entry.path()).filter(|path| path.extension() == Some("conf".as_ref()));
        for path in drop_ins.chain([self.path.clone()]) {
            let text = files::read(&path).ok().flatten().unwrap_or_default();
            if !text.starts_with(MARK) && text.lines().any(|line| line.trim_start().starts_with("ExecStart=")) {
                return Err(EnrollError::Host(format!(
                    "{} starts the supervisor, and was not written by this command: remove it, and keep its other \
                     settings with `systemctl edit {SUPERVISOR}`",
                    path.display()
                )));
            }
        }
        let is_rival = |(name, pid): &(String, u32)| {
            let words = collector::command_line(*pid);
            let has_file = words.iter().any(|word| word.ends_with(&*settings.to_string_lossy()));
            name != SUPERVISOR && has_file && !words.iter().any(|word| word == "enroll")
        };
        systemd::running("*.service")?.into_iter().find(is_rival).map_or(Ok(()), |(name, _)| {
            Err(EnrollError::Host(format!("{name} uses the same file: run `systemctl disable --now {name}` first")))
        })
    }

    /// Starts the former supervisor again.
    pub(super) fn restore(&self) -> Result<(), EnrollError> {
        match &self.unit {
            Some(text) => files::write(&self.path, text, 0o644, None)?,
            None => files::remove(&self.path)?,
        };
        systemctl(&["daemon-reload"])?;
        // The link that starts it at boot may lead to the removed file.
        systemctl(&["reenable", SUPERVISOR])?;
        systemctl(&["restart", SUPERVISOR])
    }

    /// Prints which supervisor runs now, unless it is the stock one as before.
    pub(super) fn note_successor(&self, successor: Option<&OwnCommand>) {
        match (&self.own, successor) {
            (None, Some(_)) if self.exists() => print_note(
                "ampora-supervisor has taken the place of the stock supervisor. `ampora-supervisor enroll --stock \
                 --install` undoes that. Removing the stock supervisor's package stops the service: enroll again then.",
            ),
            (_, Some(_)) => print_note("The supervisor is ampora-supervisor."),
            (Some(own), None) => {
                print_note("The stock supervisor has taken the place of ampora-supervisor, with the host's collector.");
                if let Some(version) = own.min_version() {
                    print_note(&format!("If you return to ampora-supervisor, repeat --min-version {version}."));
                }
            }
            (None, None) => {}
        }
    }
}
