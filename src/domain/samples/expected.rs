//! The expected output of a test: one line of JSON for each record that an exporter gets.

use std::collections::{BTreeMap, BTreeSet};

use ampora_flow::Signal;
use ampora_text::truncate_chars;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::Run;
use crate::record::Fields;

/// Stands for a value that differs in every run, and matches any.
const VARIES: &str = "(varies)";

/// The most characters of a value in a difference.
const SHOWN_CHARS_MAX: usize = 200;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    exporter: String,
    signal: Signal,
    /// The position of the record in the sample, from 1; 0 for a new one.
    record: u32,
    fields: Fields,
}

/// The records by exporter, signal and number.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Output(BTreeMap<(String, Signal, u32), Vec<Fields>>);

impl Output {
    /// Returns what a run delivers.
    pub fn of(run: &Run) -> Self {
        let mut output = Self::default();
        for ((exporter, signal), (_, records)) in run.exits() {
            for record in records {
                output.0.entry((exporter.clone(), signal, record.number)).or_default().push(record.fields());
            }
        }
        output
    }

    /// Reads a file of expected output.
    ///
    /// # Errors
    /// Fails if a line has another form.
    pub fn parse(text: &str) -> Result<Self, serde_json::Error> {
        let mut output = Self::default();
        for line in serde_json::Deserializer::from_str(text).into_iter() {
            let Line { exporter, signal, record, fields } = line?;
            output.0.entry((exporter, signal, record)).or_default().push(fields);
        }
        Ok(output)
    }

    /// Returns the number of records.
    pub fn records(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }

    /// Lets the `varying` fields match any value. Records with the same number are sorted by their remaining fields.
    #[must_use]
    pub fn ignoring(mut self, varying: &BTreeSet<String>) -> Self {
        for records in self.0.values_mut() {
            let values = records.iter_mut().flatten().filter(|(name, _)| varying.contains(*name));
            values.for_each(|(_, value)| *value = VARIES.into());
            records.sort_by_cached_key(|fields| json!(fields).to_string());
        }
        self
    }

    /// Returns the text of a file of expected output.
    pub fn to_lines(&self) -> String {
        let lines = self.0.iter().flat_map(|((exporter, signal, record), all)| {
            all.iter().map(|fields| Line {
                exporter: exporter.clone(),
                signal: *signal,
                record: *record,
                fields: fields.clone(),
            })
        });
        lines.filter_map(|line| serde_json::to_string(&line).ok()).map(|line| line + "\n").collect()
    }

    /// Describes each record in which `actual` differs from this expected output, in one or more lines.
    pub fn differences(&self, actual: Self) -> Vec<String> {
        let fields = self.0.values().flatten().flatten();
        let varying = fields.filter(|(_, value)| *value == VARIES).map(|(name, _)| name.clone()).collect();
        let [expected, actual] = [self.clone(), actual].map(|output| output.ignoring(&varying).0);
        let mut found = Vec::new();
        for key @ (exporter, _, number) in expected.keys().chain(actual.keys()).collect::<BTreeSet<_>>() {
            let [mut old, mut new] = [&expected, &actual].map(|all| Vec::from_iter(all.get(key).into_iter().flatten()));
            old.retain(|fields| {
                new.iter().position(|candidate| candidate == fields).map(|index| new.remove(index)).is_none()
            });
            let name = if *number == 0 { "a new record".to_owned() } else { format!("record {number}") };
            for index in 0..old.len().max(new.len()) {
                found.push(match (old.get(index), new.get(index)) {
                    (Some(old), Some(new)) => format!("{name} differs at {exporter}:{}", field_differences(old, new)),
                    (Some(old), None) => format!("{name} does not reach {exporter}: {}", body_or_name(old)),
                    (None, new) => {
                        format!(
                            "{name} is not expected at {exporter}: {}",
                            new.map_or_else(String::new, |fields| body_or_name(fields))
                        )
                    }
                });
            }
        }
        found
    }
}

fn field_differences(old: &Fields, new: &Fields) -> String {
    let names = old.keys().chain(new.keys()).collect::<BTreeSet<_>>().into_iter();
    let lines = names.filter(|name| old.get(*name) != new.get(*name)).flat_map(|name| {
        let sides = [('-', old.get(name)), ('+', new.get(name))].into_iter();
        sides.filter_map(move |(sign, value)| Some(format!("\n  {sign} {name}: {}", shown(value?))))
    });
    lines.collect()
}

fn body_or_name(fields: &Fields) -> String {
    ["body", "name"].into_iter().find_map(|name| fields.get(name)).map(shown).unwrap_or_default()
}

fn shown(value: &Value) -> String {
    let text = value.to_string();
    let prefix = truncate_chars(&text, SHOWN_CHARS_MAX);
    if prefix.len() < text.len() { format!("{prefix}…") } else { text }
}
