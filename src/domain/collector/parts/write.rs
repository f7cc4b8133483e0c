//! Writes a tree as YAML, with each setting and each item on a line of its own, and records where each line came from.

use ampora_proto::config::BODY_BYTES_MAX;

use super::position;
use crate::tree::{SourceRange, YamlNode, YamlValue};
use crate::yaml::scalar::{fits_plain, is_printable, is_typed, quoted};

/// Returns the text of a map and the source position of each line, or `None` if the text is too large for a version.
pub(super) fn write(root: &YamlNode) -> Option<(String, Vec<SourceRange>)> {
    let mut writer = Writer::default();
    let no_lead = "";
    writer.children(root, no_lead, 0)?;
    Some((writer.text, writer.lines))
}

#[derive(Default)]
struct Writer {
    text: String,
    lines: Vec<SourceRange>,
}

impl Writer {
    /// Writes the entries or items of a node at the column `indentation`. On the first line, `lead` is written in place
    /// of the indentation.
    fn children(&mut self, node: &YamlNode, lead: &str, indentation: usize) -> Option<()> {
        let spaces = " ".repeat(indentation);
        let leads = || [lead].into_iter().chain(std::iter::repeat(&*spaces));
        for ((key, value), lead) in node.entries().iter().zip(leads()) {
            let head = format!("{lead}{}:", key_text(key));
            if has_children(value) {
                self.line(&head, position(key, value))?;
                self.children(value, &format!("{spaces}  "), indentation + 2)?;
            } else {
                self.leaf(&head, value, position(key, value), indentation + 2)?;
            }
        }
        for (item, lead) in node.items().iter().zip(leads()) {
            if has_children(item) {
                self.children(item, &format!("{lead}- "), indentation + 2)?;
            } else {
                self.leaf(&format!("{lead}-"), item, item.location, indentation + 2)?;
            }
        }
        Some(())
    }

    /// Writes a scalar or an empty collection after `head`.
    fn leaf(&mut self, head: &str, node: &YamlNode, at: SourceRange, indentation: usize) -> Option<()> {
        let text = match &node.value {
            YamlValue::Map(_) => return self.line(&format!("{head} {{}}"), at),
            YamlValue::List(_) => return self.line(&format!("{head} []"), at),
            YamlValue::Text(_) if node.is_null() => return self.line(head, at),
            YamlValue::Text(text) if node.tag.is_none() && fits_literal(text) => text,
            YamlValue::Text(_) => return self.line(&format!("{head} {}", scalar_text(node)), at),
        };
        self.line(&format!("{head} {}", if text.ends_with('\n') { "|" } else { "|-" }), at)?;
        for (line, number) in text.lines().zip(node.location.line..) {
            let at = SourceRange { line: number.min(node.location.end_line), ..node.location };
            self.line(&format!("{}{line}", " ".repeat(if line.is_empty() { 0 } else { indentation })), at)?;
        }
        Some(())
    }

    fn line(&mut self, text: &str, at: SourceRange) -> Option<()> {
        self.text.extend([text, "\n"]);
        self.lines.push(at);
        (self.text.len() <= BODY_BYTES_MAX).then_some(())
    }
}

fn has_children(node: &YamlNode) -> bool {
    !node.entries().is_empty() || !node.items().is_empty()
}

/// Returns whether a text has several lines, and can be written as a literal block without an indentation indicator or
/// `|+`.
fn fits_literal(text: &str) -> bool {
    text.contains('\n')
        && !text.starts_with([' ', '\n'])
        && !text.ends_with("\n\n")
        && text.lines().all(|line| !line.ends_with(' '))
        && text.chars().all(|character| character == '\n' || is_printable(character))
}

fn key_text(key: &YamlNode) -> String {
    match key.text() {
        _ if key.is_null() => "null".to_owned(),
        Some(text) if key.tag.is_none() && fits_plain(text, false) && !is_typed(text) && !text.contains('$') => {
            text.to_owned()
        }
        Some(_) | None => scalar_text(key),
    }
}

/// Returns a scalar on one line. Quotes stay, because they decide the type of a value that a reference supplies.
fn scalar_text(node: &YamlNode) -> String {
    let text = node.text().unwrap_or_default();
    match node.tag {
        Some(tag) => format!("!!{tag} {}", quoted(text)),
        None if node.is_plain && fits_plain(text, false) => text.to_owned(),
        None => quoted(text),
    }
}
