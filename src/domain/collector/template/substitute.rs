//! The first step of filling: writes the values of variables into a file.

use ampora_proto::config::BODY_BYTES_MAX;
use serde_saphyr::granit_parser::ScalarStyle;

use super::scalars::Scalar;
use super::source::TemplateFile;
use super::{Problem, ValueError, is_number_or_boolean};
use crate::references::{self, RawReference, ValueKind};
use crate::variables::{Notation, Resolver};
use crate::yaml::scalar::{fits_plain, is_printable, is_typed};

/// Returns the text of a file with its variables replaced.
pub(super) fn substitute(source: &TemplateFile<'_>, resolver: &mut Resolver<'_>) -> Result<String, ValueError> {
    let text = &*source.text;
    let mut out = String::new();
    let mut copied_to = 0;
    let Some(scalars) = &source.scalars else {
        let values = values(source, source.all().into_iter(), Notation::Verbatim, resolver)?;
        return Ok(splice(text, &values));
    };
    for scalar in scalars {
        let error = |problem: Problem| problem.at(source.place(scalar.range.start));
        // Collectors expand nothing in keys.
        let notation = if scalar.is_key { Notation::Verbatim } else { Notation::Collector };
        let values = values(source, source.located(scalar), notation, resolver)?;
        let value = splice(&scalar.value, &values);
        if scalar.is_key && value.matches("::").count() > scalar.value.matches("::").count() {
            return Err(error(Problem::PathInKey));
        }
        if values.iter().all(Option::is_none) {
            continue;
        }
        out.push_str(&text[copied_to..scalar.range.start]);
        if scalar.need.is_some_and(|need| need.unquotes(&value)) {
            out.push_str(&value);
        } else if keeps_style(text, scalar, &values, &value) {
            out.push_str(&text[scalar.range.start..scalar.content_start]);
            out.push_str(&splice(&text[scalar.content_start..scalar.range.end], &values));
        } else {
            let mut requoted = scalar.requote(text, &mut out);
            if requoted.padding() > BODY_BYTES_MAX {
                return Err(error(Problem::TooLarge));
            }
            requoted.push(&mut out, &value);
            requoted.finish(&mut out);
        }
        if out.len() > BODY_BYTES_MAX {
            return Err(error(Problem::TooLarge));
        }
        copied_to = scalar.range.end;
    }
    Ok(out + &text[copied_to..])
}

/// Returns the value of each reference, or `None` for a label or a secret.
fn values<'a>(
    source: &TemplateFile<'_>,
    references: impl Iterator<Item = (RawReference<'a>, usize)>,
    notation: Notation,
    resolver: &mut Resolver<'_>,
) -> Result<Vec<Option<String>>, ValueError> {
    let mut bytes = 0;
    let value = |(written, offset): (RawReference<'a>, usize)| {
        let error = |problem: Problem| problem.at(source.place(offset));
        let value = (written.kind == ValueKind::Variable).then(|| resolver.value(&written, notation));
        let value = value.transpose().map_err(|cause| error(cause.into()))?;
        bytes += value.as_ref().map_or(0, String::len);
        if bytes > BODY_BYTES_MAX { Err(error(Problem::TooLarge)) } else { Ok(value) }
    };
    references.map(value).collect()
}

/// Replaces each reference in a text that has a value.
fn splice(text: &str, values: &[Option<String>]) -> String {
    let (references, rest) = references::split(text);
    let pieces = references.into_iter().zip(values);
    let pieces =
        pieces.flat_map(|((before, reference), value)| [before, value.as_deref().unwrap_or(&text[reference.range])]);
    pieces.chain([rest]).collect()
}

/// Returns whether the scalar can keep its YAML style: writing `values` into the file without escapes makes it parse as
/// `value`.
fn keeps_style(text: &str, scalar: &Scalar, values: &[Option<String>], value: &str) -> bool {
    let in_value = references::scan(&scalar.value).map(|reference| &scalar.value[reference.range]);
    let values_lack = |special: &[char]| {
        let is_ordinary = |character| is_printable(character) && !special.contains(&character);
        values
            .iter()
            .flatten()
            .all(|value| !value.is_empty() && value.trim() == value && value.chars().all(is_ordinary))
    };
    scalar.written(text).map(|reference| &text[reference.range]).eq(in_value)
        && match scalar.style {
            ScalarStyle::Plain if scalar.is_bare_reference() && is_number_or_boolean(value) => scalar.need.is_none(),
            ScalarStyle::Plain => values_lack(&[]) && fits_plain(value, scalar.is_in_flow) && !is_typed(value),
            ScalarStyle::SingleQuoted => values_lack(&['\'']),
            ScalarStyle::DoubleQuoted => values_lack(&['"', '\\']),
            ScalarStyle::Literal | ScalarStyle::Folded => values_lack(&[]),
        }
}
