//! Finds a collector that runs as a service of its own, and reads how it runs.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};

use super::files::Owner;
use super::{EnrollError, file_error, systemd};

/// The port on which a collector serves its own metrics by default.
const METRICS_PORT: u16 = 8888;

/// The options of a collector that take a value.
const OPTIONS_WITH_VALUE: [&str; 3] = ["--config", "--set", "--feature-gates"];

/// Prefixes of the systemd keys that control how a service's main process starts and stops. They are not copied from
/// the collector's unit, because the supervisor's unit sets its own.
const LIFECYCLE_KEYS: [&str; 11] =
    ["Exec", "Type", "User", "Restart", "Kill", "PIDFile", "Watchdog", "Notify", "RemainAfter", "Timeout", "Success"];

/// A collector that runs as a service.
pub(super) struct Collector {
    pub(super) service: String,
    pub(super) owner: Owner,
    pub(super) program: PathBuf,
    /// The values of `--config` that a supervisor can read.
    pub(super) config_files: Vec<String>,
    /// The other arguments.
    pub(super) arguments: Vec<String>,
    /// The lines of its unit that the supervisor's unit needs too, such as those for the environment.
    pub(super) unit_settings: String,
}

/// Returns whether another process has the port for a collector's own metrics.
pub(super) fn is_metrics_port_taken() -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, METRICS_PORT)).is_err()
}

/// Returns the name and the PID of each service that runs `program`, or a program with `otelcol` in its name.
pub(super) fn services(program: Option<&Path>) -> Result<Vec<(String, u32)>, EnrollError> {
    let is_collector = |path: &Path| {
        Some(path) == program || path.file_name().is_some_and(|name| name.to_string_lossy().contains("otelcol"))
    };
    let mut services = systemd::running("*.service")?;
    services.retain(|(_, pid)| command_line(*pid).first().is_some_and(|word| is_collector(Path::new(word))));
    Ok(services)
}

/// Returns the command line of a running process, in which systemd and any wrapper script have already expanded
/// variables.
pub(super) fn command_line(pid: u32) -> Vec<String> {
    let text = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    text.split_terminator('\0').map(str::to_owned).collect()
}

impl Collector {
    /// Reads the service with this name, or else the one that runs a collector. Returns `None` if it does not run.
    pub(super) fn find(name: Option<&str>, program: Option<&Path>) -> Result<Option<Self>, EnrollError> {
        let mut found = name.map_or_else(|| services(program), systemd::running)?;
        if found.len() > 1 {
            let names = Vec::from_iter(found.into_iter().map(|(name, _)| name)).join(", ");
            return Err(EnrollError::Host(format!("several collectors run: name one of {names} after --take-over")));
        }
        found.pop().map(|(service, pid)| Self::read(service, pid)).transpose()
    }

    fn read(service: String, pid: u32) -> Result<Self, EnrollError> {
        let refuse = |reason: &str| EnrollError::Host(format!("cannot take over {service}: {reason}"));
        let process = PathBuf::from(format!("/proc/{pid}"));
        let link = |name: &str| fs::read_link(process.join(name)).map_err(file_error(&process));
        let mut words = command_line(pid).into_iter();
        // Prefer `argv[0]` to `/proc/PID/exe`: it may be a symlink that a package upgrade points at a new binary.
        let program = words.next().map(PathBuf::from).filter(|path| path.is_absolute());
        let SplitArguments { files: config_files, others: arguments } =
            split_arguments(words, &link("cwd")?).map_err(refuse)?;
        if systemd::query(&["show", "--property=DynamicUser", "--", &service])?.contains("=yes") {
            return Err(refuse("its user ends with the service, because of DynamicUser"));
        }
        Ok(Self {
            owner: Owner::of(&process).ok_or_else(|| refuse("it has stopped"))?,
            program: program.map_or_else(|| link("exe"), Ok)?,
            config_files,
            arguments,
            unit_settings: unit_settings(&systemd::query(&["cat", "--", &service])?, &service),
            service,
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
struct SplitArguments {
    files: Vec<String>,
    others: Vec<String>,
}

/// Separates the configuration files of a collector that runs in `directory` from its other arguments.
fn split_arguments(mut words: impl Iterator<Item = String>, directory: &Path) -> Result<SplitArguments, &'static str> {
    let mut files = Vec::new();
    let mut others = Vec::new();
    while let Some(mut word) = words.next() {
        if OPTIONS_WITH_VALUE.contains(&word.as_str()) {
            word = format!("{word}={}", words.next().unwrap_or_default());
        }
        let Some(source) = word.strip_prefix("--config=") else {
            others.push(word);
            continue;
        };
        match source.split_once(':').filter(|(scheme, _)| !scheme.contains('/')).unwrap_or(("file", source)) {
            ("file", path) => files.push(directory.join(path).to_string_lossy().into_owned()),
            ("env", _) => files.push(source.to_owned()),
            ("yaml", _) => others.push(word),
            _ => return Err("a supervisor reads a --config only from a file or a variable"),
        }
    }
    if files.is_empty() {
        Err("its main process has no file as --config")
    } else {
        Ok(SplitArguments { files, others })
    }
}

/// Returns the settings in the sections `[Service]` of a unit and its drop-ins, without [`LIFECYCLE_KEYS`].
fn unit_settings(unit: &str, service: &str) -> String {
    let lines = Vec::from_iter(unit.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])));
    let mut section = String::new();
    let mut settings = String::new();
    for line in lines.join("\n").replace("\\\n", " ").lines() {
        let is_lifecycle = LIFECYCLE_KEYS.iter().any(|key| line.starts_with(key)) && !line.starts_with("ExecStartPre");
        if line.starts_with('[') {
            line.clone_into(&mut section);
        } else if section == "[Service]" && !line.is_empty() && !is_lifecycle {
            settings.extend([line, "\n"]);
        }
    }
    // Expand these specifiers now. In the supervisor's unit, they would stand for that unit's name.
    let name = service.trim_end_matches(".service");
    let (prefix, instance) = name.split_once('@').unwrap_or((name, ""));
    let specifiers = [("%n", service), ("%N", name), ("%p", prefix), ("%i", instance), ("%I", instance)];
    let expand = |text: &str| specifiers.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to));
    Vec::from_iter(settings.split("%%").map(expand)).join("%%")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_separated_from_other_arguments() {
        let split = |line: &str| split_arguments(line.split(' ').map(str::to_owned), Path::new("/srv"));
        let line = "--config a.yaml --set a=b --config=file:/b:c --config=env:C --config=yaml:d";
        let SplitArguments { files, others } = split(line).unwrap();
        assert_eq!(files, ["/srv/a.yaml", "/b:c", "env:C"]);
        assert_eq!(others, ["--set=a=b", "--config=yaml:d"]);
        let remote = split("--config=a.yaml --config=https://example.com/b.yaml");
        assert_eq!(remote, Err("a supervisor reads a --config only from a file or a variable"));
        assert_eq!(split("run image"), Err("its main process has no file as --config"));
    }

    #[test]
    fn a_unit_passes_on_its_surroundings_but_not_its_command() {
        let unit = "# a\n[Unit]\nAfter=a\n[Service]\nExecStart=/a \\\n  --b\nUser=c\nEnvironmentFile=/etc/%i\n\
                    [Install]\nWantedBy=d\n\n# b\n[Service]\nEnvironment=A=%%i \\\n# c\nB=%p\nExecStartPre=/e\n";
        assert_eq!(
            unit_settings(unit, "otel@edge.service"),
            "EnvironmentFile=/etc/edge\nEnvironment=A=%%i  B=otel\nExecStartPre=/e\n"
        );
    }
}
