//! Parses the YAML configuration file into a tree of strings with line and column numbers.

use std::{fmt, path::Path};

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::{Error, Options, Spanned, UserMessageFormatter};

use super::{
    problem::{ConfigProblem, SettingSource},
    raw::read_bounded,
};

/// Maximum size of a configuration file. A file that documents every key needs about a hundredth of this.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// A YAML node. Scalars stay strings, because each key parses its own value.
#[derive(Debug)]
pub(super) enum Tree {
    Unset,
    Scalar(String),
    List(Vec<Tree>),
    Mapping(Vec<(Spanned<String>, Tree)>),
}

/// Reads and parses a file.
pub(super) fn read(path: &Path) -> Result<Tree, ConfigProblem> {
    let text = read_bounded(path, FILE_BYTES_MAX).map_err(|text| ConfigProblem { origin: None, text })?;
    parse(path, &text)
}

fn parse(path: &Path, text: &str) -> Result<Tree, ConfigProblem> {
    let mut options = Options::default();
    options.strict_booleans = true;
    options.with_snippet = false;
    if text.trim().is_empty() {
        return Ok(Tree::Unset);
    }
    serde_saphyr::from_str_with_options(text, options).map_err(|error| {
        let location = error.location();
        let error = error.without_snippet();
        let text = if let Error::DuplicateMappingKey { key: Some(key), .. } = error {
            format!("duplicate key `{key}`")
        } else {
            strip_location(error.render_with_formatter(&UserMessageFormatter))
        };
        let origin = location.map(|location| SettingSource::File {
            path: path.to_owned(),
            line: location.line(),
            column: location.column(),
        });
        let text = if origin.is_some() { text } else { format!("{}: {text}", path.display()) };
        ConfigProblem { origin, text }
    })
}

/// Removes the location from the start or end of the parser's message.
fn strip_location(text: String) -> String {
    let text = text.trim_start_matches("error: ");
    let line = text.lines().next().unwrap_or(text);
    match line.split_once(" at line ") {
        Some((message, _)) => message.to_owned(),
        None => match line.strip_prefix("line ").and_then(|rest| rest.split_once(": ")) {
            Some((_, message)) => message.to_owned(),
            None => line.to_owned(),
        },
    }
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TreeVisitor)
    }
}

struct TreeVisitor;

impl<'de> Visitor<'de> for TreeVisitor {
    type Value = Tree;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value, a list or a mapping")
    }

    fn visit_unit<E>(self) -> Result<Tree, E> {
        Ok(Tree::Unset)
    }

    fn visit_none<E>(self) -> Result<Tree, E> {
        Ok(Tree::Unset)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Tree, D::Error> {
        Tree::deserialize(deserializer)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Tree, E> {
        Ok(Tree::Scalar(value.to_string()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Tree, E> {
        Ok(Tree::Scalar(value.to_string()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Tree, E> {
        Ok(Tree::Scalar(value.to_string()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Tree, E> {
        Ok(Tree::Scalar(value.to_string()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Tree, E> {
        Ok(Tree::Scalar(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Tree, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element()? {
            list.push(item);
        }
        Ok(Tree::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Tree, A::Error> {
        let mut mapping = Vec::new();
        while let Some(entry) = entries.next_entry()? {
            mapping.push(entry);
        }
        Ok(Tree::Mapping(mapping))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_error(text: &str) -> String {
        parse(Path::new("ampora.yaml"), text).unwrap_err().to_string()
    }

    #[test]
    fn keys_have_locations() {
        let tree = parse(Path::new("a"), "# head\nopamp:\n  listen: 127.0.0.1:1\n").unwrap();
        let Tree::Mapping(sections) = tree else { panic!("expected a mapping") };
        let Tree::Mapping(keys) = &sections[0].1 else { panic!("expected a mapping") };
        let location = keys[0].0.referenced;
        assert_eq!((location.line(), location.column()), (3, 3));
    }

    #[test]
    fn off_is_not_a_boolean() {
        let tree = parse(Path::new("a"), "level: off\n").unwrap();
        let Tree::Mapping(keys) = tree else { panic!("expected a mapping") };
        assert!(matches!(&keys[0].1, Tree::Scalar(text) if text == "off"));
    }

    #[test]
    fn a_file_with_only_comments_is_an_empty_configuration() {
        for text in ["", "\n", "# only a comment\n", "---\n"] {
            assert!(matches!(parse(Path::new("a"), text), Ok(Tree::Unset)), "{text:?}");
        }
    }

    #[test]
    fn syntax_error_names_its_location_once() {
        for text in ["opamp:\n  listen: [1\n", "a: 1\na: 2\n", "a: 1\n\tb: 2\n", "a: *nowhere\n"] {
            let problem = parse_error(text);
            assert!(problem.starts_with("ampora.yaml:"), "{problem}");
            assert!(!problem.contains("line "), "{problem}");
            assert_eq!(problem.lines().count(), 1, "{problem}");
        }
    }

    #[test]
    fn duplicate_key_is_reported() {
        assert_eq!(parse_error("opamp: {}\nopamp: {}\n"), "ampora.yaml:2:1: duplicate key `opamp`");
    }

    #[test]
    fn depth_and_aliases_are_bounded() {
        assert!(parse_error(&"[".repeat(100_000)).contains("ampora.yaml"));
        let mut bomb = "a0: &a0 [x]\n".to_owned();
        for level in 1..30 {
            let below = level - 1;
            bomb.push_str(&format!("a{level}: &a{level} [*a{below}, *a{below}]\n"));
        }
        assert!(parse_error(&bomb).contains("ampora.yaml"));
    }
}
