//! The supervisor's configuration file: creates it, or changes only the settings that enrolling concerns.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ampora_base::net::SCHEME_HEADER;
use ampora_proto::frame::is_whole_offer;
use http::{HeaderMap, HeaderName, HeaderValue};
use memchr::memmem;
use uuid::Uuid;
use yaml_serde::Value;

use super::collector::Collector;
use super::files::{self, Owner};
use super::{EnrollArgs, EnrollError, tokens};
use crate::Environment;

/// The settings of a new file. A large collector can take more than the default of 3 s for its first start.
const NEW_FILE: &str = "\
server: {}
capabilities:
  accepts_remote_config: true
  accepts_restart_command: true
  reports_available_components: true
  reports_own_logs: true
agent:
  bootstrap_timeout: 30s
";

/// The supervisor's own default for `storage.directory`.
const DEFAULT_STORAGE: &str = "/var/lib/otelcol/supervisor";

/// The environment variable with the directory in which the configurations from `ampora configs new` keep their queues
/// and file offsets.
const STATE_VARIABLE: &str = "OTELCOL_STATE";

/// The file in the storage directory which holds the uid.
const STATE_FILE: &str = "persistent_state.yaml";

/// The file in that directory which holds the last configuration from the cluster.
const CONFIGURATION_FILE: &str = "last_recv_remote_config.dat";

/// The address at which a supervisor in a pod answers probes. Port 13133 is left to the collector's `health_check`.
const PROBE_ADDRESS: &str = ":13134";

/// The argument with which a collector also logs to standard output in its first, short run. A supervisor prints each
/// line of standard error as an error, with a stack trace.
const LOG_TO_STDOUT: &str = "--set=service::telemetry::logs::output_paths=[stdout]";

/// The names under which a collector is looked for, which are also those of its user.
pub(super) const COLLECTORS: [&str; 2] = ["otelcol-contrib", "otelcol"];

/// The text that precedes the minor version of the collector's libraries in the build information of a Go binary. The
/// supervisor has no `--version`, so its binary is searched for this text.
const VERSION_MARK: &[u8] = b"dep\tgo.opentelemetry.io/collector/config/confighttp\tv0.";

/// The entry of `agent.config_files` for the telemetry that the server offers. It replaces the lists of earlier entries.
const OWN_TELEMETRY: &str = "$OWN_TELEMETRY_CONFIG";

/// The directories in which a collector finds the CAs of the system, as the supervisor expands them.
const SYSTEM_AUTHORITIES: &str = "${env:SSL_CERT_DIR:-/etc/ssl/certs:/etc/pki/tls/certs}";

/// The settings of a supervisor.
pub(super) struct SupervisorFile<'a> {
    pub(super) path: PathBuf,
    /// The text and the settings on disk; `None` for a new file.
    stored: Option<(String, Value)>,
    settings: Value,
    environment: &'a Environment,
}

impl<'a> SupervisorFile<'a> {
    /// Reads the file, or begins a new one that suits the version of the program `supervisor`.
    pub(super) fn read(
        path: &Path,
        supervisor: Option<&Path>,
        environment: &'a Environment,
    ) -> Result<Self, EnrollError> {
        let parse = |text: &str| {
            let parsed = yaml_serde::from_str(text).and_then(|mut value: Value| value.apply_merge().map(|()| value));
            parsed.map_err(|error| EnrollError::Host(format!("{} is not valid YAML: {error}", path.display())))
        };
        let text = files::read(path)?.filter(|text| !text.trim().is_empty());
        let settings = parse(text.as_deref().unwrap_or(NEW_FILE))?;
        let mut file =
            Self { path: path.to_owned(), stored: text.map(|text| (text, settings.clone())), settings, environment };
        if file.stored.is_none() {
            // A supervisor refuses to start with a key that it does not know.
            let version = supervisor.and_then(minor_version).unwrap_or(u32::MAX);
            if version < 161 {
                file.set(&["capabilities", "reports_remote_config"], true);
            } else if version >= 164 {
                file.set(&["agent", "collector_crash_log_snippet_kib"], 4);
            }
        }
        Ok(file)
    }

    pub(super) fn is_new(&self) -> bool {
        self.stored.is_none()
    }

    /// Applies the command's options to the settings. Without `--collector`, the binary of the `replaced` collector is
    /// used.
    pub(super) fn apply(&mut self, args: &EnrollArgs, replaced: Option<&Collector>) -> Result<(), EnrollError> {
        if let Some(endpoint) = &args.endpoint {
            self.set(&["server", "endpoint"], endpoint.as_str());
            self.set(&["server", "headers", SCHEME_HEADER], vec![endpoint.scheme()]);
        }
        let found = || COLLECTORS.iter().find_map(|name| files::find_program(name, self.environment));
        let named = args.collector.clone().or_else(|| replaced.map(|collector| collector.program.clone()));
        if named.is_some() || self.collector().is_none() {
            let collector = named.or_else(found);
            let collector = collector
                .ok_or_else(|| EnrollError::Host("no collector is in PATH: name it with --collector".into()))?;
            self.set_path(&["agent", "executable"], &files::absolute(&collector)?);
        }
        let configured = self.text(&["storage", "directory"]).map(PathBuf::from);
        if args.storage_dir.is_some() || configured.as_ref().is_none_or(|directory| directory.is_relative()) {
            // A relative directory depends on where the supervisor starts, which is often beside its file.
            let beside =
                |directory: PathBuf| if directory.is_dir() { directory } else { self.path.with_file_name(directory) };
            let directory =
                args.storage_dir.clone().or(configured.map(beside)).unwrap_or_else(|| DEFAULT_STORAGE.into());
            self.set_path(&["storage", "directory"], &files::absolute(&directory)?);
        }
        // By default, generated configurations keep their queues below `DEFAULT_STORAGE`, which may not be writable on
        // a host that needs `--storage-dir`.
        if self.is_new() && args.storage_dir.is_some() && !self.environment.contains_key(STATE_VARIABLE) {
            self.set_path(&["agent", "env", STATE_VARIABLE], &self.storage().join("collector"));
        }
        for (key, value) in &args.labels {
            // The supervisor would expand `${…}`.
            self.set(&["agent", "description", "non_identifying_attributes", key], value.replace('$', "$$"));
        }
        Ok(())
    }

    /// Makes the supervisor answer probes, print its collector's log, and use `fallback` until it first connects. The
    /// collector starts with the feature `gate`.
    pub(super) fn configure_for_pod(&mut self, fallback: Option<&Path>, gate: Option<&str>) {
        let gate = gate.map(|gate| Value::from(format!("--feature-gates={gate}")));
        self.set_list("args", gate.into_iter().chain([Value::from(LOG_TO_STDOUT)]).collect());
        self.set(&["healthcheck", "endpoint"], PROBE_ADDRESS);
        self.set(&["agent", "passthrough_logs"], true);
        let fallback = Vec::from_iter(fallback.map(|path| path.to_string_lossy().into_owned()));
        self.set_list("startup_fallback_configs", escaped(&fallback));
    }

    /// Returns whether the supervisor has been enrolled, and has stored a configuration from the cluster.
    pub(super) fn can_run_alone(&self) -> bool {
        self.configured_uid().is_some() && self.storage().join(CONFIGURATION_FILE).is_file()
    }

    /// Removes the stored files that a power failure has damaged. A supervisor does not start with a damaged state
    /// file, and ignores the fallback if a damaged configuration exists.
    pub(super) fn remove_damaged_files(&self) -> Result<(), EnrollError> {
        let [state, configuration] = [STATE_FILE, CONFIGURATION_FILE].map(|name| self.storage().join(name));
        let is_damaged = configuration.is_file() && fs::read(&configuration).is_ok_and(|bytes| !is_whole_offer(&bytes));
        // The state would tell the cluster that the supervisor still has the configuration.
        if is_damaged || self.stored_uid()?.is_none() {
            files::remove(&state)?;
        }
        if is_damaged {
            files::remove(&configuration)?;
        }
        Ok(())
    }

    /// Makes the supervisor start its collector with the configuration files and arguments of `collector`.
    pub(super) fn take_over(&mut self, collector: &Collector) {
        self.prepend("config_files", &escaped(&collector.config_files));
        self.prepend("args", &escaped(&collector.arguments));
    }

    /// Undoes [`Self::take_over`].
    pub(super) fn undo_take_over(&mut self, collector: &Collector) {
        self.remove_from_list("config_files", &escaped(&collector.config_files));
        self.remove_from_list("args", &escaped(&collector.arguments));
    }

    /// Adds a file to the collector's configuration that everything else overrides, even the offered telemetry.
    pub(super) fn add_defaults(&mut self, path: &Path) {
        if !self.list("config_files").contains(&OWN_TELEMETRY.into()) {
            self.prepend("config_files", &[OWN_TELEMETRY.into()]);
        }
        self.prepend("config_files", &escaped(&[path.to_string_lossy().into_owned()]));
    }

    /// Undoes [`Self::add_defaults`].
    pub(super) fn remove_defaults(&mut self, path: &Path) {
        self.remove_from_list("config_files", &escaped(&[path.to_string_lossy().into_owned()]));
        // A supervisor puts this entry first by itself.
        if self.list("config_files").first().is_some_and(|first| first == OWN_TELEMETRY) {
            self.remove_from_list("config_files", &[OWN_TELEMETRY.into()]);
        }
    }

    /// Returns a list under `agent`.
    fn list(&self, key: &str) -> Vec<Value> {
        self.settings["agent"][key].as_sequence().cloned().unwrap_or_default()
    }

    /// Puts items at the start of a list under `agent`, and nowhere else in it.
    fn prepend(&mut self, key: &str, items: &[Value]) {
        let mut list = self.list(key);
        list.retain(|item| !items.contains(item));
        self.set_list(key, [items, &list].concat());
    }

    /// Removes items from a list under `agent`.
    fn remove_from_list(&mut self, key: &str, items: &[Value]) {
        let mut list = self.list(key);
        list.retain(|item| !items.contains(item));
        self.set_list(key, list);
    }

    fn set_list(&mut self, key: &str, list: Vec<Value>) {
        if list.is_empty() { self.remove(&["agent"], &[key]) } else { self.set(&["agent", key], list) }
    }

    /// Returns a setting if it is a text, as the supervisor expands it.
    pub(super) fn text(&self, keys: &[&str]) -> Option<String> {
        self.expand(keys.iter().fold(&self.settings, |value, key| &value[key]).as_str()?)
    }

    /// Replaces `${env:NAME}`, `${NAME}` and `${file:PATH}`. Returns `None` if a value is not available here.
    fn expand(&self, mut text: &str) -> Option<String> {
        let mut expanded = String::new();
        while let Some((before, rest)) = text.split_once("${") {
            let (reference, after) = rest.split_once('}')?;
            let value = match reference.strip_prefix("file:") {
                Some(path) => files::read(Path::new(path)).ok()??,
                None => {
                    let variable = reference.strip_prefix("env:").unwrap_or(reference);
                    let (name, default) =
                        variable.split_once(":-").map_or((variable, None), |(name, default)| (name, Some(default)));
                    self.environment.get(name).map(String::as_str).or(default)?.to_owned()
                }
            };
            expanded.extend([before, value.trim_end()]);
            text = after;
        }
        Some(expanded + text)
    }

    /// Returns the headers that the supervisor sends.
    pub(super) fn headers(&self) -> HeaderMap {
        let header = |(name, values): (&Value, &Value)| {
            let value = self.expand(values.as_str().or(values[0].as_str())?)?;
            Some((HeaderName::try_from(name.as_str()?).ok()?, HeaderValue::try_from(value).ok()?))
        };
        self.settings["server"]["headers"].as_mapping().into_iter().flatten().filter_map(header).collect()
    }

    pub(super) fn collector(&self) -> Option<&Path> {
        self.settings["agent"]["executable"].as_str().map(Path::new)
    }

    pub(super) fn storage(&self) -> PathBuf {
        self.text(&["storage", "directory"]).unwrap_or_else(|| DEFAULT_STORAGE.to_owned()).into()
    }

    pub(super) fn accepts_remote_config(&self) -> bool {
        self.settings["capabilities"]["accepts_remote_config"] == true
    }

    /// Returns the uid that a supervisor takes if its storage has none.
    pub(super) fn configured_uid(&self) -> Option<Uuid> {
        self.text(&["agent", "instance_id"])?.parse().ok()
    }

    /// Returns the uid in the supervisor's storage.
    pub(super) fn stored_uid(&self) -> Result<Option<Uuid>, EnrollError> {
        let state = files::read_unless_link(&self.storage().join(STATE_FILE))?;
        Ok(state.and_then(|text| yaml_serde::from_str::<Value>(&text).ok()?["instance_id"].as_str()?.parse().ok()))
    }

    pub(super) fn uses_certificate(&self, path: &Path) -> bool {
        self.text(&["server", "tls", "cert_file"]).is_some_and(|used| Path::new(&used) == path)
    }

    /// Makes the supervisor trust only these CAs. Its collector trusts them in addition to the system's, because it
    /// sends its own telemetry to the cluster.
    pub(super) fn trust(&mut self, authorities: &Path) {
        let directory = authorities.parent().unwrap_or(authorities).to_string_lossy();
        let others = self.settings["agent"]["env"]["SSL_CERT_DIR"].as_str().unwrap_or(SYSTEM_AUTHORITIES);
        if !others.split(':').any(|other| other == directory) {
            let directories = format!("{directory}:{others}");
            self.set(&["agent", "env", "SSL_CERT_DIR"], directories);
        }
        self.remove(&["server", "tls"], &["ca_pem"]);
        self.set_path(&["server", "tls", "ca_file"], authorities);
    }

    /// Makes the supervisor send a secret, and no longer the cluster's `certificate`. It keeps any other certificate.
    pub(super) fn use_secret(&mut self, secret: &Path, certificate: &Path) {
        if self.uses_certificate(certificate) {
            self.remove(&["server", "tls"], &["cert_file", "key_file", "reload_interval"]);
        }
        self.remove(&["server", "headers"], &["authorization"]);
        self.set(&["server", "headers", "Authorization"], vec![format!("Bearer ${{file:{}}}", secret.display())]);
    }

    /// Makes the supervisor present a client certificate. A short `reload_interval` costs nothing, because the file is
    /// read only during a handshake.
    pub(super) fn use_certificate(&mut self, certificate: &Path) {
        self.remove(&["server", "headers"], &["authorization"]);
        self.remove(&["server", "tls"], &["cert_pem", "key_pem"]);
        self.set_path(&["server", "tls", "cert_file"], certificate);
        self.set_path(&["server", "tls", "key_file"], certificate);
        self.set(&["server", "tls", "reload_interval"], "1s");
    }

    /// Writes the file, and makes the supervisor use `uid` from its next start. Returns whether anything has changed.
    pub(super) fn write(&mut self, uid: Uuid) -> Result<bool, EnrollError> {
        self.set(&["agent", "instance_id"], uid.to_string());
        let is_changed = self.save()?;
        let has_other_uid = self.stored_uid()?.is_some_and(|stored| stored != uid);
        Ok(has_other_uid && files::remove(&self.storage().join(STATE_FILE))? || is_changed)
    }

    /// Writes the file, and returns whether it has changed. Rewriting loses comments, so the original text is saved
    /// once as `*.original`, with its tokens removed.
    pub(super) fn save(&mut self) -> Result<bool, EnrollError> {
        let is_changed = self.stored.as_ref().is_none_or(|(_, stored)| *stored != self.settings);
        if is_changed {
            // The path may be a link, such as into a directory that a tool manages.
            let target = fs::canonicalize(&self.path).unwrap_or_else(|_| self.path.clone());
            let mode = fs::metadata(&target).map_or(0o644, |metadata| metadata.mode() & 0o777);
            let owner = Owner::of(&target);
            let original = self.path.with_added_extension("original");
            if let Some((text, _)) = self.stored.as_ref().filter(|(text, _)| text.contains('#') && !original.is_file())
            {
                files::write(&original, &tokens::removed_from(text), mode, owner)?;
            }
            let text = yaml_serde::to_string(&self.settings).map_err(|error| EnrollError::Host(error.to_string()))?;
            files::write(&target, &text, mode, owner)?;
            self.stored = Some((text, self.settings.clone()));
        }
        Ok(is_changed)
    }

    /// Returns the references, such as `${env:TOKEN}`, from which the settings take a token.
    pub(super) fn token_references(&self) -> Vec<String> {
        let text = yaml_serde::to_string(&self.settings).unwrap_or_default();
        let references = text.split("${").skip(1).filter_map(|rest| Some(format!("${{{}}}", rest.split_once('}')?.0)));
        references
            .filter(|reference| self.expand(reference).is_some_and(|value| tokens::contains_token(&value)))
            .collect()
    }

    /// Returns whether a token is written in the settings.
    pub(super) fn has_token(&self) -> bool {
        yaml_serde::to_string(&self.settings).is_ok_and(|text| tokens::contains_token(&text))
    }

    fn set_path(&mut self, keys: &[&str], path: &Path) {
        self.set(keys, path.to_string_lossy().into_owned());
    }

    fn set(&mut self, keys: &[&str], new: impl Into<Value>) {
        let mut value = &mut self.settings;
        for key in keys {
            if !value.is_mapping() {
                *value = Value::Mapping(yaml_serde::Mapping::new());
            }
            value = &mut value[key];
        }
        *value = new.into();
    }

    /// Removes the keys with these names, in any case, from a map.
    fn remove(&mut self, keys: &[&str], names: &[&str]) {
        let map =
            keys.iter().try_fold(&mut self.settings, |value, key| value.get_mut(key)).and_then(Value::as_mapping_mut);
        let is_named =
            |key: &Value| key.as_str().is_some_and(|key| names.iter().any(|name| name.eq_ignore_ascii_case(key)));
        map.into_iter().for_each(|map| map.retain(|key, _| !is_named(key)));
    }
}

/// Returns texts as settings that the supervisor does not expand.
fn escaped(texts: &[String]) -> Vec<Value> {
    texts.iter().map(|text| text.replace('$', "$$").into()).collect()
}

/// Returns the minor version of a supervisor binary, such as 164 for 0.164.
fn minor_version(program: &Path) -> Option<u32> {
    let bytes = fs::read(program).ok()?;
    let version = bytes.get(memmem::find(&bytes, VERSION_MARK)? + VERSION_MARK.len()..)?;
    str::from_utf8(version.split(|byte| *byte == b'.').next()?).ok()?.parse().ok()
}
