//! Merges all sources into one [`Config`] and collects their problems.

use std::{
    collections::BTreeMap,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use super::{
    Config, DisplayValue,
    combinations::{self, Origins},
    file,
    layer::{Layer, Setting},
    problem::{ConfigError, ConfigProblem, SettingSource},
    raw::Value,
};

/// The sources of a configuration, gathered by the caller.
#[derive(Debug, Clone, Default)]
pub struct Sources {
    /// The file given by `--config`, which must exist. If `None`, `AMPORA_CONFIG` is used.
    pub file: Option<PathBuf>,
    /// The files to try if none is specified. The first one that exists is read.
    pub default_files: Vec<PathBuf>,
    /// The environment of the process.
    pub environment: BTreeMap<String, String>,
    /// The `key=value` arguments of `--set`, in order.
    pub set: Vec<String>,
    /// The value of `--data-dir`.
    pub data_dir: Option<PathBuf>,
    /// The default of `node.name`.
    pub host_name: Option<String>,
}

/// A valid configuration with its warnings.
#[derive(Debug, Clone)]
pub struct Loaded {
    pub config: Config,
    /// The file that was read.
    pub file: Option<PathBuf>,
    /// Warnings about ignored or questionable settings.
    pub warnings: Vec<String>,
}

/// Reads all sources and merges them in this order: defaults, file, environment, flags. A later source overrides an
/// earlier one.
///
/// # Errors
/// Returns all problems of all sources, each with its origin.
pub fn load(sources: &Sources) -> Result<Loaded, ConfigError> {
    load_with(sources, true)
}

/// Like [`load`], for a command that opens no listener, so that none has to be protected.
///
/// # Errors
/// Returns all other problems.
pub fn load_without_listeners(sources: &Sources) -> Result<Loaded, ConfigError> {
    load_with(sources, false)
}

fn load_with(sources: &Sources, opens_listeners: bool) -> Result<Loaded, ConfigError> {
    let mut problems = Vec::new();
    let file = find_file(sources);
    let file_layer = match &file {
        Some(path) => match file::read(path) {
            Ok(tree) => Layer::from_file(path, &tree),
            Err(problem) => {
                problems.push(problem);
                Layer::default()
            }
        },
        None => Layer::default(),
    };
    let layers = [
        file_layer,
        Layer::from_environment(&sources.environment),
        Layer::from_flags(&sources.set, sources.data_dir.as_deref()),
    ];
    let mut warnings = Vec::new();
    let mut merged = BTreeMap::new();
    for layer in layers {
        problems.extend(layer.problems);
        warnings.extend(layer.warnings);
        for setting in layer.settings {
            merge_setting(&mut merged, setting, &mut problems);
        }
    }
    let (mut config, origins) = build_config(&merged, &mut warnings);
    if config.node.name.is_none() {
        config.node.name.clone_from(&sources.host_name);
    }
    problems.extend(combinations::check(&config, &origins, opens_listeners));
    // Problems in the file come first, ordered by position.
    problems.sort_by_key(|problem| match &problem.origin {
        Some(SettingSource::File { line, column, .. }) => (*line, *column),
        Some(SettingSource::Variable(_) | SettingSource::Flag(_)) | None => (u64::MAX, u64::MAX),
    });
    if problems.is_empty() {
        warnings.extend(combinations::warnings(&config));
        warnings.extend(combinations::without_effect(&config, &origins));
        Ok(Loaded { config, file, warnings })
    } else {
        Err(ConfigError { problems })
    }
}

/// Returns the file that was given explicitly, or else the first default file that exists.
fn find_file(sources: &Sources) -> Option<PathBuf> {
    let path_from_env = || sources.environment.get("AMPORA_CONFIG").filter(|path| !path.is_empty());
    let explicit_file = sources.file.clone().or_else(|| path_from_env().map(PathBuf::from));
    explicit_file.or_else(|| {
        // If the check fails, choose the file anyway, so that reading it reports the error.
        let may_exist = |path: &&PathBuf| path.try_exists().unwrap_or(true);
        sources.default_files.iter().find(may_exist).cloned()
    })
}

/// Adds a setting, replacing an earlier setting of the same key. An unset value restores the default.
///
/// The value is validated even if a later source overrides it, so that a mistake does not stay hidden until the
/// override is removed.
fn merge_setting(merged: &mut BTreeMap<&'static str, Setting>, setting: Setting, problems: &mut Vec<ConfigProblem>) {
    let name = setting.key.name.as_str();
    if setting.raw.value == Value::Unset {
        merged.remove(name);
        return;
    }
    // A key and its `_file` variant set the same value, so each overrides the other.
    let is_file_key_for = |file: &str, value: &str| file.strip_suffix("_file") == Some(value);
    merged.retain(|other, _| !is_file_key_for(other, name) && !is_file_key_for(name, other));
    // Validate the value by storing it in a throwaway configuration.
    match (setting.key.set)(&mut Config::default(), &setting.raw) {
        Ok(()) => {
            merged.insert(name, setting);
        }
        Err(text) => problems.push(ConfigProblem::at(&setting.origin, format!("`{name}`: {text}"))),
    }
}

/// Stores the merged settings in a default configuration, and records the origin of each.
fn build_config(merged: &BTreeMap<&'static str, Setting>, warnings: &mut Vec<String>) -> (Config, Origins) {
    let mut config = Config::default();
    let mut origins = Origins::new();
    for (name, setting) in merged {
        // `merge_setting` accepted the value, but a secret's file may have been removed since. The
        // key then stays unset.
        if let Err(text) = (setting.key.set)(&mut config, &setting.raw) {
            warnings.push(format!("{}: `{name}`: {text}", setting.origin));
        }
        warnings.extend(readable_secret_warning(setting, &config));
        origins.insert(name, setting.origin.clone());
    }
    (config, origins)
}

/// Returns a warning if the setting is a secret in a configuration file that every user of the machine can read.
///
/// The files of `…_file` keys are not checked: container platforms mount them with that mode, but for one container.
fn readable_secret_warning(Setting { key, origin, .. }: &Setting, config: &Config) -> Option<String> {
    const READABLE_BY_OTHERS: u32 = 0o004;
    let SettingSource::File { path, .. } = origin else {
        return None;
    };
    let is_readable =
        || Path::new(path).metadata().is_ok_and(|file| file.permissions().mode() & READABLE_BY_OTHERS != 0);
    (key.display(config) == DisplayValue::Redacted && is_readable()).then(|| {
        format!("{origin}: `{}` is a secret, but every user can read this file: run `chmod o-r` on it", key.name)
    })
}

/// Returns the files to look for when no configuration file is specified.
pub fn default_files() -> Vec<PathBuf> {
    [Path::new("ampora.yaml"), Path::new("/etc/ampora/ampora.yaml")].map(Path::to_owned).into()
}
