//! `ampora configs diff`: a unified diff of two versions.

use ampora_api_types::configurations::{DIFF_VERSIONS, DiffOmission, DiffQuery, FileChange, FileDiff, VersionDiff};

use crate::CliError;
use crate::client::CommandContext;
use crate::client::args::parse_name;
use crate::client::cells::{cell, optional, unless_empty};
use crate::client::output::Renderers;
use crate::client::text::escape_lines;

/// Arguments of `configs diff`.
#[derive(Debug, clap::Args)]
pub struct DiffArgs {
    /// Configuration
    #[arg(value_parser = parse_name)]
    name: String,
    /// Old version: a number or `newest`
    #[arg(value_parser = parse_version)]
    from: String,
    /// New version: a number or `newest`
    #[arg(value_parser = parse_version)]
    to: String,
    /// Include secrets; this leaves an audit record
    #[arg(long)]
    raw: bool,
}

fn parse_version(text: &str) -> Result<String, String> {
    if text == "newest" || text.parse::<u32>().is_ok_and(|number| number > 0) {
        return Ok(text.to_owned());
    }
    Err("expected a version number of 1 or more, or `newest`".to_owned())
}

const DIFF: Renderers<VersionDiff> = Renderers {
    text: |diff, _| changed_files(diff).map(file_text).collect(),
    names: |diff| changed_files(diff).map(|file| cell(&file.name)).collect(),
};

fn changed_files(diff: &VersionDiff) -> impl Iterator<Item = &FileDiff> {
    diff.files.iter().filter(|file| file.change != FileChange::Same)
}

/// Fetches and prints the diff.
pub(super) async fn run(context: &CommandContext, args: DiffArgs) -> Result<(), CliError> {
    let query = DiffQuery { from: Some(args.from), to: Some(args.to), raw: args.raw.then_some(true) };
    context.show(&context.client.call(DIFF_VERSIONS.at([&args.name]).query(&query)).await?, DIFF)
}

/// Formats the diff of one file, or a line that explains why there is no diff.
fn file_text(file: &FileDiff) -> String {
    let title = || {
        let name = unless_empty(&file.name).map_or("unnamed file".to_owned(), |name| format!("file {name}"));
        format!("{name} {}", cell(&file.change))
    };
    if let Some(omission) = &file.omitted {
        let reason = match omission {
            DiffOmission::NotText => "it is not text",
            DiffOmission::TooLarge | DiffOmission::Other(_) => "the difference is too large to be shown",
        };
        return format!("# {}: {reason}\n", title());
    }
    match file.diff.as_deref() {
        // Only the content type differs, or an empty file was added or removed.
        None | Some("") => format!(
            "# {}: content type {} before, {} after\n",
            title(),
            optional(file.from_content_type.as_ref()),
            optional(file.to_content_type.as_ref())
        ),
        Some(diff) => escape_lines(diff),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::testing::rendered;

    #[test]
    fn diffs_are_concatenated_and_omissions_explained() {
        let file = |name: &str, change, diff: Option<&str>| FileDiff {
            change,
            diff: diff.map(Into::into),
            from_content_type: Some("text/yaml".into()),
            name: name.into(),
            omitted: diff.is_none().then_some(DiffOmission::NotText),
            only_secrets: false,
            to_content_type: Some(String::new()),
        };
        let files = vec![
            file("", FileChange::Changed, Some("--- a\n+++ b\n@@ -1 +1 @@\n-\u{1b}x\n+y\n")),
            file("b", FileChange::Same, Some("")),
            file("c", FileChange::Added, None),
            file("d", FileChange::Changed, Some("")),
        ];
        let text = |files| rendered(DIFF, &VersionDiff { files, from: 1, name: "edge".into(), redacted: true, to: 2 });
        insta::assert_snapshot!(text(files));
        assert_eq!(text(Vec::new()), "--- name\n");
    }

    #[test]
    fn version_is_a_positive_number_or_newest() {
        assert!(parse_version("1").is_ok() && parse_version("newest").is_ok());
        for bad in ["", "0", "-1", "x", "4294967296"] {
            assert_eq!(
                parse_version(bad).expect_err(bad),
                "expected a version number of 1 or more, or `newest`",
                "{bad}"
            );
        }
    }
}
