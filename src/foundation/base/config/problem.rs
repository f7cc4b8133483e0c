//! Configuration errors and their origins.

use std::{fmt, path::PathBuf};

/// Maximum number of problems printed; the rest are only counted.
const PROBLEMS_SHOWN_MAX: usize = 40;

/// The source of a setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SettingSource {
    /// A position in a file. Lines and columns start at 1.
    File {
        /// The path as the user specified it.
        path: PathBuf,
        /// Line of the key.
        line: u64,
        /// Column of the key.
        column: u64,
    },
    /// The environment variable with this name.
    Variable(String),
    /// A command-line flag as it was typed, without its value.
    Flag(String),
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line, column } => write!(f, "{}:{line}:{column}", path.display()),
            Self::Variable(name) => write!(f, "environment variable {name}"),
            Self::Flag(flag) => f.write_str(flag),
        }
    }
}

/// One mistake in a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigProblem {
    /// The location of the mistake, if there is a single one.
    pub origin: Option<SettingSource>,
    /// The message, without a trailing period.
    pub text: String,
}

impl ConfigProblem {
    pub(super) fn at(origin: &SettingSource, text: impl Into<String>) -> Self {
        Self { origin: Some(origin.clone()), text: text.into() }
    }
}

impl fmt::Display for ConfigProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.origin {
            Some(origin) => write!(f, "{origin}: {}", self.text),
            None => f.write_str(&self.text),
        }
    }
}

/// An invalid configuration. Displays one problem per line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct ConfigError {
    /// The problems; never empty. Those with a position in the file come first.
    pub problems: Vec<ConfigProblem>,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, problem) in self.problems.iter().take(PROBLEMS_SHOWN_MAX).enumerate() {
            let separator = if index == 0 { "" } else { "\n" };
            write!(f, "{separator}{problem}")?;
        }
        match self.problems.len().saturating_sub(PROBLEMS_SHOWN_MAX) {
            0 => Ok(()),
            more => write!(f, "\nand {more} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_are_printed_one_per_line_up_to_a_limit() {
        let origin = SettingSource::File { path: "ampora.yaml".into(), line: 3, column: 5 };
        let problems = vec![ConfigProblem::at(&origin, "unknown key `x`"); PROBLEMS_SHOWN_MAX + 2];
        let text = ConfigError { problems }.to_string();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), PROBLEMS_SHOWN_MAX + 1);
        assert_eq!(lines.first(), Some(&"ampora.yaml:3:5: unknown key `x`"));
        assert_eq!(lines.last(), Some(&"and 2 more"));
    }
}
