//! Fills the references in a configuration's files: first the variables of a group, then the labels of an agent and the
//! secrets. `docs/guides/configurations.md` has the rules.
//!
//! Each value arrives as given, inside one YAML scalar, and every line keeps its number. Nodes fill the files
//! themselves, so the result for given inputs and [rules](FileRules) must never change.

mod needs;
mod pieces;
mod scalars;
mod source;
mod substitute;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

use ampora_fleet::records::{FileRules, Variables};
use ampora_fleet::state::limits::VARIABLES_MAX;
use ampora_proto::config::{BODY_BYTES_MAX, File, Files};

use self::pieces::Pieces;
use self::source::TemplateFile;
pub use crate::references::ValueKind;
use crate::variables::{Resolver, VariableError};

/// A line of a file. [`Merged::origin`](crate::parts::Merged::origin) tells where it was written.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The name of the file, which may be empty.
    pub file: String,
    /// The line, starting at 1.
    pub line: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.file {
            "" => write!(formatter, "line {}", self.line),
            file => write!(formatter, "line {} of {file}", self.line),
        }
    }
}

/// One use of a variable, a label or a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// The source of the value.
    pub kind: ValueKind,
    /// The name or key, without `label.` or `secret.`.
    pub name: String,
    /// Whether the reference has a default after `:-`.
    pub has_default: bool,
    /// The line on which the reference stands.
    pub place: Place,
    /// The columns, starting at 1.
    pub columns: Range<usize>,
}

/// A reference that cannot be filled. It never contains a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {problem}")]
pub struct ValueError {
    /// The line of the reference.
    pub place: Place,
    pub problem: Problem,
}

/// The cause of a [`ValueError`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// A YAML file with references has a syntax error.
    #[error("the file is not valid YAML")]
    Unreadable,
    /// A reference has no name or no closing brace, or the default of a label or secret holds a reference.
    #[error("write ${{ampora:NAME}} or ${{ampora:NAME:-default}}; only a variable's default can hold a reference")]
    Malformed,
    /// A label or secret is used in the described place, where its value could inject structure or another reference.
    #[error("a {0} cannot stand {1}")]
    Misplaced(ValueKind, &'static str),
    /// The value of a variable would split a key into several.
    #[error("a variable in a key cannot contain \"::\"")]
    PathInKey,
    /// These variables have neither a value nor a default. At most [`VARIABLES_MAX`] are listed, in the order of their
    /// names; the place is that of the first in the files.
    #[error("undefined variables: {}", .0.join(", "))]
    MissingVariables(Vec<String>),
    /// The value of a variable cannot be determined.
    #[error(transparent)]
    Variable(#[from] VariableError),
    /// A label or secret has neither a value nor a default.
    #[error("the {0} {1} is missing")]
    Missing(ValueKind, String),
    /// The value of a label or secret could become part of a reference of the collector.
    #[error("the {0} {1} contains a brace, so it cannot share a value with a reference such as ${{env:NAME}}")]
    Brace(ValueKind, String),
    /// The value of a label or secret would be altered when a supervisor parses the file and writes it again.
    #[error("the {0} {1} starts with a tab or a line break")]
    LeadingWhitespace(ValueKind, String),
    /// The filled files are too large.
    #[error("the files exceed {BODY_BYTES_MAX} bytes with their values")]
    TooLarge,
}

impl Problem {
    fn at(self, place: Place) -> ValueError {
        ValueError { place, problem: self }
    }
}

/// Returns the references in the files, in order, without those in comments and in files with a syntax error.
///
/// Variables can refer to labels and secrets, so only [`Template::references`] after [`Template::with_variables`] has
/// all that an agent needs.
#[must_use]
pub fn references(files: &Files) -> Vec<Reference> {
    let sources = files.iter().filter_map(|file| TemplateFile::read(file, FileRules::First).ok()?);
    sources.flat_map(|source| source.references()).collect()
}

/// Files whose references have been located and checked. It takes about twice their memory.
#[derive(Clone, Debug)]
pub struct Template {
    files: Files,
    /// The pieces of each file.
    pieces: Vec<Pieces>,
    references: Vec<Reference>,
    variables: Variables,
    rules: FileRules,
}

impl Template {
    /// Prepares files. Parses those that have references.
    ///
    /// # Errors
    /// Fails if a reference is malformed, or a label or secret stands where it may not.
    pub fn new(files: &Files, rules: FileRules) -> Result<Self, ValueError> {
        let mut pieces = Vec::new();
        let mut references = Vec::new();
        for file in files {
            let source = TemplateFile::read(file, rules)?;
            pieces.push(source.as_ref().map(Pieces::cut).transpose()?.unwrap_or_default());
            references.extend(source.iter().flat_map(TemplateFile::references));
        }
        Ok(Self { files: files.clone(), pieces, references, variables: Variables::new(), rules })
    }

    /// Returns the files to show and to check, in which all that has not been filled is still a reference.
    #[must_use]
    pub fn files(&self) -> &Files {
        &self.files
    }

    /// Returns the references that have not been filled, in order.
    #[must_use]
    pub fn references(&self) -> &[Reference] {
        &self.references
    }

    /// Returns the rules by which values are filled in.
    #[must_use]
    pub fn rules(&self) -> FileRules {
        self.rules
    }

    /// Returns the variables that [`Self::with_variables`] has used, directly or through others.
    #[must_use]
    pub fn used_variables(&self) -> &Variables {
        &self.variables
    }

    /// Fills in the variables of a group. Only labels and secrets remain. Parses the files that have references.
    ///
    /// # Errors
    /// Fails if a variable is missing or refers to itself, if it puts a label or secret where none may stand, or if the
    /// files become too large.
    pub fn with_variables(&self, values: &Variables) -> Result<Self, ValueError> {
        if !self.references.iter().any(|reference| reference.kind == ValueKind::Variable) {
            return Ok(self.clone());
        }
        self.refuse_variables(|reference| !reference.has_default && !values.contains_key(&*reference.name))?;
        let mut resolver = Resolver::new(values);
        let files = self.rewrite(|file, _| {
            TemplateFile::read(file, self.rules)?
                .map(|source| substitute::substitute(&source, &mut resolver))
                .transpose()
        })?;
        let filled = Self { variables: resolver.into_used(), ..Self::new(&files, self.rules)? };
        // Adjacent values can together form a new reference.
        filled.refuse_variables(|_| true)?;
        Ok(filled)
    }

    /// Returns the files for one agent. `lookup` gives the value of a label or secret, or `None` if there is none.
    ///
    /// This only copies text and escapes values. Files without references share their memory with the template.
    ///
    /// # Errors
    /// Fails if a value is missing or refused, if variables have not been filled, or if the files become too large.
    pub fn fill<V: AsRef<str>>(
        &self,
        mut lookup: impl FnMut(ValueKind, &str) -> Option<V>,
    ) -> Result<Files, ValueError> {
        self.rewrite(|file, pieces| pieces.join(&file.name, &mut lookup).map(Some))
    }

    /// Returns the files, with the text that `new_text` gives for each one that has references.
    fn rewrite(
        &self,
        mut new_text: impl FnMut(&File, &Pieces) -> Result<Option<String>, ValueError>,
    ) -> Result<Files, ValueError> {
        let too_large = || {
            Problem::TooLarge.at(self.references.first().map(|reference| reference.place.clone()).unwrap_or_default())
        };
        let mut files = Vec::with_capacity(self.pieces.len());
        let mut bytes = 0;
        for (file, pieces) in self.files.iter().zip(&self.pieces) {
            let text = if pieces.is_fixed() { None } else { new_text(file, pieces)? };
            let body = text.map_or_else(|| file.body.clone(), Into::into);
            bytes += body.len();
            if bytes > BODY_BYTES_MAX {
                return Err(too_large());
            }
            files.push(File { name: file.name.clone(), content_type: file.content_type.clone(), body });
        }
        Files::new(files).map_err(|_| too_large())
    }

    fn refuse_variables(&self, is_missing: impl Fn(&Reference) -> bool) -> Result<(), ValueError> {
        let mut missing = self
            .references
            .iter()
            .filter(|reference| reference.kind == ValueKind::Variable && is_missing(reference))
            .peekable();
        let Some(place) = missing.peek().map(|first| first.place.clone()) else { return Ok(()) };
        let names: BTreeSet<_> = missing.map(|reference| &reference.name).collect();
        Err(Problem::MissingVariables(names.into_iter().take(VARIABLES_MAX).cloned().collect()).at(place))
    }
}

/// Returns whether a value is a boolean, or a number that loses no digit when it is read as one.
fn is_number_or_boolean(value: &str) -> bool {
    /// The number of digits that a 64-bit integer always keeps.
    const INTEGER_DIGITS_MAX: usize = 18;
    /// The number of digits that a 64-bit floating-point number always keeps.
    const FLOAT_DIGITS_MAX: usize = 15;
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_whole = |text: &str| is_digits(text) && (text == "0" || !text.starts_with('0'));
    let digits = value.strip_prefix('-').unwrap_or(value);
    match digits.split_once('.') {
        None => {
            matches!(value, "true" | "false")
                || (is_whole(digits) && digits.len() <= INTEGER_DIGITS_MAX && value != "-0")
        }
        Some((whole, fraction)) => {
            let is_shortest = fraction == "0" || !fraction.ends_with('0');
            is_whole(whole) && is_digits(fraction) && is_shortest && whole.len() + fraction.len() <= FLOAT_DIGITS_MAX
        }
    }
}
