//! Reads a file that holds references, and locates them.

use std::borrow::Cow;

use ampora_fleet::records::FileRules;
use ampora_proto::config::File;

use super::scalars::{self, Scalar};
use super::{Place, Problem, Reference, ValueError, needs};
use crate::references::{self, RawReference};
use crate::{files, yaml};

/// A file that holds references.
pub(super) struct TemplateFile<'a> {
    pub(super) file: &'a File,
    pub(super) text: Cow<'a, str>,
    /// The scalars that hold references, or `None` if the file is not YAML.
    pub(super) scalars: Option<Vec<Scalar>>,
    /// The offset at which each line starts.
    line_starts: Vec<usize>,
}

impl<'a> TemplateFile<'a> {
    /// Returns `None` if the file is not text or has no reference.
    pub(super) fn read(file: &'a File, rules: FileRules) -> Result<Option<Self>, ValueError> {
        let Some(text) = yaml::decode_text(&file.body).ok().filter(|text| text.contains(references::PREFIX)) else {
            return Ok(None);
        };
        let unreadable = |line| Problem::Unreadable.at(Place { file: file.name.clone(), line });
        let scalars = files::is_checked_as_yaml(file).then(|| scalars::find(&text));
        let mut scalars = scalars.transpose().map_err(unreadable)?;
        if rules != FileRules::First
            && let Some(scalars) = &mut scalars
        {
            let needs = needs::of_file(file);
            for scalar in scalars.iter_mut().filter(|scalar| scalar.can_change_type(&text)) {
                scalar.need = needs.get(&scalar.start).copied().flatten();
            }
        }
        let line_starts = [0].into_iter().chain(text.match_indices('\n').map(|(offset, _)| offset + 1)).collect();
        Ok(Some(Self { file, text, scalars, line_starts }))
    }

    /// Returns the line of a byte offset.
    pub(super) fn place(&self, offset: usize) -> Place {
        Place { file: self.file.name.clone(), line: self.line_starts.partition_point(|start| *start <= offset) }
    }

    /// Returns the references in the value of a scalar, each with its offset in the file.
    pub(super) fn located<'s>(&'s self, scalar: &'s Scalar) -> impl Iterator<Item = (RawReference<'s>, usize)> {
        let offsets = scalar.written(&self.text).map(|reference| reference.range.start);
        references::scan(&scalar.value).zip(offsets.chain(std::iter::repeat(scalar.content_start)))
    }

    /// Returns all references outside comments, each with its offset in the file.
    pub(super) fn all(&self) -> Vec<(RawReference<'_>, usize)> {
        match &self.scalars {
            Some(scalars) => scalars.iter().flat_map(|scalar| self.located(scalar)).collect(),
            None => references::scan(&self.text).map(|reference| (reference.clone(), reference.range.start)).collect(),
        }
    }

    /// Describes all references outside comments.
    pub(super) fn references(&self) -> Vec<Reference> {
        let mut counted_to = 0;
        let mut column = 1;
        let describe = |(written, offset): (RawReference<'_>, usize)| {
            let place = self.place(offset);
            let line_start = self.line_starts[place.line - 1];
            if !(line_start..=offset).contains(&counted_to) {
                counted_to = line_start;
                column = 1;
            }
            column += self.text[std::mem::replace(&mut counted_to, offset)..offset].chars().count();
            let RawReference { kind, name, default, range } = written;
            let width = self.text[offset..].char_indices().take_while(|(index, _)| *index < range.len()).count();
            let columns = column..column + width;
            Reference { kind, name: name.to_owned(), has_default: default.is_some(), place, columns }
        };
        self.all().into_iter().map(describe).collect()
    }
}
