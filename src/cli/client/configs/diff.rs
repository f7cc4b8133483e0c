//! `ampora configs diff`: a unified diff of two versions.

use serde_json::Value;

use crate::CliError;
use crate::client::CommandContext;
use crate::client::args::parse_name;
use crate::client::legacy::Call;
use crate::client::output::Renderers;
use crate::client::text::{cell, escape_lines, items, text_at};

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

const DIFF: Renderers<serde_json::Value> = Renderers {
    text: |response, _| diff_text(response),
    names: |response| {
        let changed = items(response, "files").iter().filter(|file| !is_unchanged(file));
        changed.map(|file| cell(file, "/name")).collect()
    },
};

fn is_unchanged(file: &Value) -> bool {
    file.get("change").and_then(Value::as_str) == Some("same")
}

/// Fetches and prints the diff.
pub(super) async fn run(context: &CommandContext, args: DiffArgs) -> Result<(), CliError> {
    let call = Call::get(&["configurations", &args.name, "diff"])
        .with("from", Some(args.from))
        .with("to", Some(args.to))
        .with("raw", args.raw.then_some("true"));
    let response = context.client.get(call).await?;
    context.old_show(&response, DIFF)
}

/// Concatenates the diffs of all changed files.
fn diff_text(response: &Value) -> String {
    let files = items(response, "files").iter().filter(|file| !is_unchanged(file));
    files.map(file_text).collect()
}

/// Formats the diff of one file, or a line that explains why there is no diff.
fn file_text(file: &Value) -> String {
    let title = || {
        let name = text_at(file, "/name").map_or("unnamed file".to_owned(), |name| format!("file {name}"));
        format!("{name} {}", cell(file, "/change"))
    };
    if let Some(reason_code) = text_at(file, "/omitted") {
        let reason = match reason_code.as_str() {
            "not_text" => "it is not text",
            _ => "the difference is too large to be shown",
        };
        return format!("# {}: {reason}\n", title());
    }
    match file.get("diff").and_then(Value::as_str) {
        // Only the content type differs, or an empty file was added or removed.
        None | Some("") => format!(
            "# {}: content type {} before, {} after\n",
            title(),
            cell(file, "/from_content_type"),
            cell(file, "/to_content_type")
        ),
        Some(diff) => escape_lines(diff),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn diffs_are_concatenated_and_omissions_explained() {
        let response = json!({"files": [
            {"name": "", "change": "changed", "diff": "--- a\n+++ b\n@@ -1 +1 @@\n-\u{1b}x\n+y\n", "omitted": null},
            {"name": "b", "change": "same", "diff": "", "omitted": null},
            {"name": "c", "change": "added", "diff": null, "omitted": "not_text"},
            {"name": "d", "change": "changed", "diff": "", "omitted": null,
                "from_content_type": "text/yaml", "to_content_type": ""},
        ]});
        assert_eq!(
            diff_text(&response),
            "--- a\n+++ b\n@@ -1 +1 @@\n-\\u{1b}x\n+y\n\
             # file c added: it is not text\n\
             # file d changed: content type text/yaml before, - after\n"
        );
        assert_eq!(diff_text(&json!({"files": []})), "");
    }

    #[test]
    fn version_is_a_positive_number_or_newest() {
        assert!(parse_version("1").is_ok() && parse_version("newest").is_ok());
        for bad in ["", "0", "-1", "x", "4294967296"] {
            assert!(parse_version(bad).is_err(), "{bad}");
        }
    }
}
