//! An editable YAML tree that preserves the type of each scalar when it is written back.
//!
//! Libraries for YAML 1.2 would drop the quotes of `"1_000"`, which the collector then reads as a number.

use std::collections::BTreeMap;

use ampora_text::truncate_chars;

use crate::tree::{self, YamlNode, YamlValue};

/// The maximum nesting depth of an editable document. It bounds the indentation, and therefore the size of the output.
const DEPTH_MAX: usize = 24;
/// The maximum length of a key. YAML limits the length of keys that are written as `key: value`.
const KEY_BYTES_MAX: usize = 1000;
/// The number of characters of a list item's name that become part of a path.
const NAME_CHARS_MAX: usize = 64;

/// The entries of a map.
pub(super) type SettingEntries = BTreeMap<String, SettingValue>;

/// A YAML value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SettingValue {
    Null,
    /// A scalar that is written without quotes.
    Plain(String),
    /// A string that needs quotes.
    Quoted(String),
    List(Vec<SettingValue>),
    Map(SettingEntries),
}

impl SettingValue {
    /// Parses YAML that is known to be valid for a collector. Returns `None` if it exceeds a limit.
    pub(super) fn parse(text: &str) -> Option<SettingValue> {
        SettingValue::from_node(&tree::read(text, 0)?, DEPTH_MAX)
    }

    fn from_node(node: &YamlNode, depth_left: usize) -> Option<SettingValue> {
        let convert_child = |node| SettingValue::from_node(node, depth_left.checked_sub(1)?);
        Some(match &node.value {
            YamlValue::Text(_) if node.is_null() => SettingValue::Null,
            YamlValue::Text(text) if node.is_plain && !text.contains('\n') => SettingValue::Plain(text.clone()),
            YamlValue::Text(text) => SettingValue::Quoted(text.clone()),
            YamlValue::List(items) => SettingValue::List(items.iter().map(convert_child).collect::<Option<_>>()?),
            YamlValue::Map(entries) => {
                let entries = entries.iter().map(|(key, value)| {
                    let key = key.text().filter(|key| *key != "<<" && key.len() <= KEY_BYTES_MAX)?;
                    Some((key.to_owned(), convert_child(value)?))
                });
                SettingValue::Map(entries.collect::<Option<_>>()?)
            }
        })
    }

    /// Creates a map with one boolean.
    pub(super) fn map_with_flag(name: &str, value: bool) -> SettingValue {
        SettingValue::Map([(name.to_owned(), SettingValue::Plain(value.to_string()))].into())
    }

    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Self::Plain(text) | Self::Quoted(text) => Some(text),
            Self::Null | Self::List(_) | Self::Map(_) => None,
        }
    }

    /// Returns the value at a path of map keys.
    pub(super) fn get(&self, path: &[&str]) -> Option<&SettingValue> {
        path.iter().try_fold(self, |setting, key| {
            let Self::Map(entries) = setting else {
                return None;
            };
            entries.get(*key)
        })
    }

    pub(super) fn is_true(&self, path: &[&str]) -> bool {
        self.get(path).and_then(SettingValue::text) == Some("true")
    }

    /// Returns the entries of this value, if it is a map.
    pub(super) fn as_map_mut(&mut self) -> Option<&mut SettingEntries> {
        self.map_at_mut(&[])
    }

    /// Returns the entries of the map at a path of keys. An empty path selects this value itself.
    pub(super) fn map_at_mut(&mut self, path: &[&str]) -> Option<&mut SettingEntries> {
        let Self::Map(entries) = self else {
            return None;
        };
        match path {
            [] => Some(entries),
            [key, rest @ ..] => entries.get_mut(*key)?.map_at_mut(rest),
        }
    }

    /// Calls `visit` with each scalar that is not null, and with the keys above it, which start with `path`.
    ///
    /// Headers and attributes are reported as lists of names and values. Such a name counts as a key.
    pub(super) fn visit_texts(&mut self, path: &[&str], visit: &mut impl FnMut(&[&str], &mut String)) {
        match self {
            Self::Null => {}
            Self::Plain(text) | Self::Quoted(text) => visit(path, text),
            Self::List(items) => {
                for item in items {
                    let name = item.get(&["name"]).and_then(SettingValue::text);
                    let name = name.map(|name| truncate_chars(name, NAME_CHARS_MAX).to_owned());
                    item.visit_texts(&[path, name.as_deref().as_slice()].concat(), visit);
                }
            }
            Self::Map(entries) => {
                for (key, value) in entries {
                    value.visit_texts(&[path, &[key]].concat(), visit);
                }
            }
        }
    }

    /// Returns `true` for null and for a collection without elements.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Null => true,
            Self::Plain(_) | Self::Quoted(_) => false,
            Self::List(items) => items.is_empty(),
            Self::Map(entries) => entries.is_empty(),
        }
    }

    /// Appends this value with its key. The line must already be indented by `depth` levels.
    pub(super) fn write_entry(&self, key: &str, depth: usize, out: &mut String) {
        let is_plain_key = key.starts_with(|c: char| c.is_ascii_alphabetic())
            && key.chars().all(|c| c.is_ascii_alphanumeric() || "_./-".contains(c))
            && !["true", "false", "null"].contains(&&*key.to_ascii_lowercase());
        out.push_str(&if is_plain_key { key.to_owned() } else { quoted(key) });
        out.push(':');
        if self.is_empty() || self.text().is_some() {
            out.push(' ');
        } else {
            out.push('\n');
            out.push_str(&"  ".repeat(depth + 1));
        }
        self.write(depth + 1, out);
    }

    fn write(&self, depth: usize, out: &mut String) {
        // The first item continues the current line, which is already indented.
        let indent = |index: usize| "  ".repeat(if index == 0 { 0 } else { depth });
        match self {
            Self::Null => out.push_str("null\n"),
            Self::Plain(text) => out.extend([text, "\n"]),
            Self::Quoted(text) => out.extend([&quoted(text), "\n"]),
            Self::List(items) if items.is_empty() => out.push_str("[]\n"),
            Self::Map(entries) if entries.is_empty() => out.push_str("{}\n"),
            Self::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    out.extend([&indent(index), "- "]);
                    item.write(depth + 1, out);
                }
            }
            Self::Map(entries) => {
                for (index, (key, value)) in entries.iter().enumerate() {
                    out.push_str(&indent(index));
                    value.write_entry(key, depth, out);
                }
            }
        }
    }
}

fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' | '\n' | '\t' => out.extend(c.escape_default()),
            _ if c.is_control() || "\u{2028}\u{2029}\u{feff}".contains(c) => {
                out.push_str(&format!("\\u{:04x}", u32::from(c)))
            }
            _ => out.push(c),
        }
    }
    out + "\""
}
