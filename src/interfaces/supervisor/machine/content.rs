//! Decides whether two configurations mean the same to a collector, so that a comment or a new layout restarts none.

use ampora_proto::wire::AgentConfigFile;

use super::record::{RemoteConfig, choice_of};

/// Returns `true` if both have the same collector, and files with the same names and values.
pub(super) fn has_same_content(left: &RemoteConfig, right: &RemoteConfig) -> bool {
    let Some((left_files, right_files)) = left.config.as_ref().zip(right.config.as_ref()) else {
        return left.config == right.config;
    };
    let mut pairs = left_files.config_map.values().zip(right_files.config_map.values());
    choice_of(left) == choice_of(right)
        && left_files.config_map.keys().eq(right_files.config_map.keys())
        && pairs
            .all(|(left, right)| left.body == right.body || read(left).is_some_and(|left| Some(left) == read(right)))
}

/// The content of a file. Our parser reads `010` and `2027-01-02` as texts, but that of a collector does so only if
/// they have quotes or a tag. The values alone would therefore hide some changes.
#[derive(PartialEq)]
struct Content<'a> {
    values: yaml_serde::Value,
    quoted_numbers: Vec<&'a str>,
    tags: usize,
}

fn read(file: &AgentConfigFile) -> Option<Content<'_>> {
    let text = str::from_utf8(&file.body).ok()?;
    let may_be_number = |part: &&str| part.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first));
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    Some(Content {
        values: yaml_serde::from_str(text).ok()?,
        quoted_numbers: lines.clone().flat_map(between_quotes).filter(may_be_number).collect(),
        tags: lines.flat_map(|line| line.matches("!!")).count(),
    })
}

/// Iterates over the parts of a line that have a quotation mark on each side.
fn between_quotes(line: &str) -> impl Iterator<Item = &str> {
    let mut parts = line.split(['"', '\'']);
    parts.next_back();
    parts.skip(1)
}

#[cfg(test)]
mod tests {
    use ampora_proto::wire::AgentConfigMap;

    use super::*;

    #[test]
    fn only_comments_and_the_layout_may_differ() {
        let with_file = |text: &'static str| {
            let config_map = [(String::new(), AgentConfigFile { body: text.into(), ..Default::default() })].into();
            RemoteConfig { config: Some(AgentConfigMap { config_map }), ..Default::default() }
        };
        for (left, right, is_same) in [
            ("a: '1'", "---\n# It's new.\na: '1' # 2027-01-02", true),
            ("a: [b]\nc: d", "c: 'd'\na:\n  - b", true),
            ("a: 1s", "  # Use '1s' here!!\na: 1s", true),
            ("a: [b, c]", "a: [c, b]", false),
            ("a: |\n  b", "a: |\n  b\n  # c", false),
            ("a: 010", "a: 10", false),
            ("a: 010", "a: '010'", false),
            ("a: 010", "a: !!str 010", false),
            ("a: [", "b: [", false),
        ] {
            assert_eq!(has_same_content(&with_file(left), &with_file(right)), is_same, "{left:?} and {right:?}");
        }
    }
}
