//! Converts one configuration source (file, environment or flags) into a layer: a list of keys with unparsed values.
//!
//! All problems of the source are reported here, except invalid values, which are detected when layers are merged.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use super::{
    file::Tree,
    key::ConfigKey,
    npgsql,
    problem::{ConfigProblem, SettingSource},
    raw::{RawValue, Value},
    sections::keys,
    spelling::{self, LegacyDatabase, ResolvedKey},
};

/// One key set by one source.
#[derive(Debug, Clone)]
pub(super) struct Setting {
    pub(super) key: &'static ConfigKey,
    pub(super) raw: RawValue,
    pub(super) origin: SettingSource,
    /// The name of the key as it is spelled in the source.
    written_name: String,
}

/// The settings of one source.
#[derive(Debug, Default)]
pub(super) struct Layer {
    pub(super) settings: Vec<Setting>,
    /// Warnings about ignored settings.
    pub(super) warnings: Vec<String>,
    pub(super) problems: Vec<ConfigProblem>,
}

/// Whether one source may set a key again in the same spelling.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Repeats {
    Allowed,
    Rejected,
}

impl Layer {
    /// Collects the settings of a file.
    pub(super) fn from_file(path: &Path, tree: &Tree) -> Self {
        let mut layer = Self::default();
        match tree {
            Tree::Unset => {}
            Tree::Mapping(_) => FileWalker { file_path: path, layer: &mut layer }.walk(&[], tree),
            Tree::Scalar(_) | Tree::List(_) => {
                let origin = SettingSource::File { path: path.to_owned(), line: 1, column: 1 };
                let text = "expected sections such as `opamp:` with keys below them";
                layer.problems.push(ConfigProblem::at(&origin, text));
            }
        }
        layer.reject_duplicates(Repeats::Rejected);
        layer
    }

    /// Collects the settings of environment variables.
    pub(super) fn from_environment(environment: &BTreeMap<String, String>) -> Self {
        let mut layer = Self::default();
        for (name, value) in environment {
            let unprefixed = name.strip_prefix("AMPORA_");
            // A double underscore separates the section from the key. A name without one sets no key.
            let Some(path) = unprefixed.or(Some(name)).filter(|path| path.contains("__")) else {
                if !value.is_empty()
                    && let Some(suggestion) = spelling::suggest_variable(name)
                {
                    layer.warnings.push(format!("environment variable {name} is ignored: did you mean {suggestion}?"));
                }
                continue;
            };
            let path = path.to_lowercase();
            let path: Vec<&str> = path.split("__").collect();
            let section = path.first().copied().unwrap_or_default();
            if unprefixed.is_none() && !spelling::is_legacy_section(section) {
                continue;
            }
            let raw = RawValue { value: text_value(value), base_dir: PathBuf::new() };
            layer.add(&path, name, raw, SettingSource::Variable(name.clone()));
        }
        layer.reject_duplicates(Repeats::Rejected);
        layer
    }

    /// Collects the settings of `--set key=value` and `--data-dir`. The last `--set` of a key wins.
    pub(super) fn from_flags(assignments: &[String], data_dir: Option<&Path>) -> Self {
        let mut layer = Self::default();
        for assignment in assignments {
            let Some((name, value)) = assignment.split_once('=') else {
                let origin = SettingSource::Flag(format!("--set {assignment}"));
                let text = "expected key=value such as opamp.listen=127.0.0.1:0";
                layer.problems.push(ConfigProblem::at(&origin, text));
                continue;
            };
            let path: Vec<&str> = name.split(['.', ':']).collect();
            let raw = RawValue { value: text_value(value), base_dir: PathBuf::new() };
            layer.add(&path, name, raw, SettingSource::Flag(format!("--set {name}")));
        }
        if let Some(data_dir) = data_dir {
            let value = text_value(&data_dir.to_string_lossy());
            let raw = RawValue { value, base_dir: PathBuf::new() };
            let origin = SettingSource::Flag("--data-dir".to_owned());
            layer.add(&["node", "data_dir"], "--data-dir", raw, origin);
        }
        layer.reject_duplicates(Repeats::Allowed);
        layer
    }

    /// Adds a setting if `path` names a key, or else a warning or a problem.
    fn add(&mut self, path: &[&str], written_name: &str, raw: RawValue, origin: SettingSource) {
        match spelling::resolve(path) {
            ResolvedKey::Key(key) => {
                let written_name = written_name.to_owned();
                self.settings.push(Setting { key, raw, origin, written_name });
            }
            ResolvedKey::Connection(database) => self.add_connection_string(database, written_name, &raw, &origin),
            ResolvedKey::Obsolete(why) => {
                self.warnings.push(format!("{origin}: `{written_name}` is ignored: {why}"));
            }
            ResolvedKey::Section => {
                let text = format!("`{written_name}` is a section; set a key below it");
                self.problems.push(ConfigProblem::at(&origin, text));
            }
            ResolvedKey::Unknown => self.problems.push(ConfigProblem::at(&origin, spelling::unknown_key_message(path))),
        }
    }

    /// Translates a legacy connection string into `postgres.*` settings and adds them.
    fn add_connection_string(
        &mut self,
        database: LegacyDatabase,
        written_name: &str,
        raw: &RawValue,
        origin: &SettingSource,
    ) {
        if raw.value == Value::Unset {
            return;
        }
        let translated = match raw.text().and_then(npgsql::translate) {
            Ok(translated) => translated,
            Err(text) => {
                self.problems.push(ConfigProblem::at(origin, format!("`{written_name}`: {text}")));
                return;
            }
        };
        let mut derived_settings: Vec<(&[&str], String)> = Vec::new();
        let mut ignored = translated.ignored;
        match database {
            LegacyDatabase::Primary => {
                derived_settings.push((&["postgres", "url"], translated.url));
                if let Some(size) = translated.max_pool_size {
                    derived_settings.push((&["postgres", "max_pool_size"], size));
                }
                if let Some(tls) = translated.tls {
                    derived_settings.push((&["postgres", "tls"], tls.to_owned()));
                }
            }
            LegacyDatabase::ReadReplica => {
                derived_settings.push((&["postgres", "read_url"], translated.url));
                if translated.max_pool_size.is_some() {
                    ignored.push("MaxPoolSize (the pool is that of the primary)".to_owned());
                }
            }
        }
        for (path, text) in derived_settings {
            let raw = RawValue { value: Value::Text(text), base_dir: raw.base_dir.clone() };
            self.add(path, written_name, raw, origin.clone());
        }
        if !ignored.is_empty() {
            let list = ignored.join(", ");
            self.warnings.push(format!("{origin}: `{written_name}` has options that are ignored: {list}"));
        }
    }

    /// Reports keys that are set twice. A secret and its `…_file` key count as the same key.
    fn reject_duplicates(&mut self, repeats: Repeats) {
        let mut seen: BTreeMap<&str, &Setting> = BTreeMap::new();
        let settings_with_value = self.settings.iter().filter(|setting| setting.raw.value != Value::Unset);
        for setting in settings_with_value {
            let secret_name = setting.key.name.strip_suffix("_file").filter(|name| keys().any(|key| key.name == *name));
            let key_name = secret_name.unwrap_or(&setting.key.name);
            let Some(previous) = seen.insert(key_name, setting) else {
                continue;
            };
            if repeats == Repeats::Allowed && previous.written_name == setting.written_name {
                continue;
            }
            let text = format!("`{key_name}` is set twice, also by {}", previous.origin);
            self.problems.push(ConfigProblem::at(&setting.origin, text));
        }
    }
}

/// Converts text into a value. An empty string means unset, because some orchestrators cannot omit a variable.
fn text_value(text: &str) -> Value {
    if text.is_empty() { Value::Unset } else { Value::Text(text.to_owned()) }
}

/// Adds the settings of a parsed file to a layer. The recursion is bounded, because the parser limits nesting.
struct FileWalker<'a> {
    file_path: &'a Path,
    layer: &'a mut Layer,
}

impl FileWalker<'_> {
    fn walk(&mut self, parent_path: &[&str], tree: &Tree) {
        let Tree::Mapping(entries) = tree else { return };
        for (name, subtree) in entries {
            let mut path = parent_path.to_vec();
            path.extend(name.value.split([':', '.']));
            let location = name.referenced;
            let origin = SettingSource::File {
                path: self.file_path.to_owned(),
                line: location.line(),
                column: location.column(),
            };
            self.visit_entry(&path, subtree, origin);
        }
    }

    fn visit_entry(&mut self, path: &[&str], subtree: &Tree, origin: SettingSource) {
        let written_name = path.join(":");
        let is_section = matches!(spelling::resolve(path), ResolvedKey::Section);
        let value = match subtree {
            Tree::Mapping(_) if is_section => return self.walk(path, subtree),
            Tree::Unset if is_section => return,
            Tree::Unset => Value::Unset,
            Tree::Scalar(text) => text_value(text),
            Tree::List(items) => Value::List(items.iter().filter_map(scalar_text).collect()),
            Tree::Mapping(_) => {
                if matches!(spelling::resolve(path), ResolvedKey::Key(_) | ResolvedKey::Connection(_)) {
                    let text = format!("`{written_name}`: expected a value, found keys below it");
                    return self.layer.problems.push(ConfigProblem::at(&origin, text));
                }
                // The name is unknown or obsolete, which `Layer::add` reports.
                Value::Unset
            }
        };
        if let Tree::List(items) = subtree
            && items.iter().any(|item| scalar_text(item).is_none())
        {
            let text = format!("`{written_name}`: expected a list of plain values");
            return self.layer.problems.push(ConfigProblem::at(&origin, text));
        }
        let base_dir = self.file_path.parent().map(Path::to_path_buf).unwrap_or_default();
        self.layer.add(path, &written_name, RawValue { value, base_dir }, origin);
    }
}

fn scalar_text(tree: &Tree) -> Option<String> {
    match tree {
        Tree::Scalar(text) => Some(text.clone()),
        Tree::Unset | Tree::List(_) | Tree::Mapping(_) => None,
    }
}
