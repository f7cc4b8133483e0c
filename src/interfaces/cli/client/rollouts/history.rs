//! `ampora rollouts history`: lists the revisions of a group, or compares two of them.

use ampora_api_types::revisions::{
    DIFF_REVISIONS, LIST_REVISIONS, Revision, RevisionDiff, RevisionDiffQuery, RevisionList,
};
use ampora_api_types::volume::RevisionVolume;

use crate::CliError;
use crate::client::CommandContext;
use crate::client::args::parse_name;
use crate::client::cells::{cell, clock_time, optional, spaced};
use crate::client::flow::numbers::{bytes, rate};
use crate::client::output::Renderers;
use crate::client::table::Table;
use crate::client::text::escape_lines;

/// Arguments of `rollouts history`.
#[derive(Debug, clap::Args)]
pub struct HistoryArgs {
    /// Group
    #[arg(value_parser = parse_name)]
    group: String,
    /// Show the difference between two revisions, or between one and that from which it was made
    #[arg(value_name = "REVISION", num_args = 0..=2, action = clap::ArgAction::Set)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    revisions: Vec<u32>,
}

const LIST: Renderers<RevisionList> = Renderers {
    text: |list, options| {
        let table = Table::new(&list.items, options)
            .column("REVISION", |revision| revision.number)
            .column("CREATED (UTC)", |revision| clock_time(&revision.created_at))
            .column("BY", |revision| &revision.by)
            .column("STATE", state_text)
            .column("CHANGE", |revision| &revision.summary)
            .wide("COMMIT", |revision| optional(revision.commit.as_ref()))
            .column("COMMENT", |revision| &revision.comment);
        let notes = list.items.iter().flat_map(|revision| {
            let note = |what, reason: &String| format!("revision {} {what}: {}\n", revision.number, cell(reason));
            let blocked = revision.blocked.as_ref().map(|reason| note("is blocked", reason));
            let volume = revision
                .volume
                .as_ref()
                .map(|volume| format!("revision {} sends {}\n", revision.number, cell(volume_text(volume))));
            blocked
                .into_iter()
                .chain(revision.unavailable.as_ref().map(|reason| note("is not available", reason)))
                .chain(volume)
        });
        let empty = "no revisions: the group has run nothing";
        table.render(empty) + &notes.collect::<String>()
    },
    names: |list| list.items.iter().map(|revision| cell(revision.number)).collect(),
};

fn volume_text(RevisionVolume { measure, summary, before, after }: &RevisionVolume) -> String {
    let sizes = before.bytes_per_second.zip(after.bytes_per_second);
    let sizes = sizes.map(|(before, after)| format!("{}/s → {}/s as {measure}, ", bytes(before), bytes(after)));
    let [before, after] = [before, after].map(|rates| rate(rates.records_per_second));
    format!("{summary} ({}{before} → {after} records)", sizes.unwrap_or_default())
}

const DIFF: Renderers<RevisionDiff> = Renderers {
    text: |diff, _| {
        let text = if diff.text.is_empty() { "there is no difference".to_owned() } else { escape_lines(&diff.text) };
        let lines = [text.trim_end().to_owned()]
            .into_iter()
            .chain(diff.notes.iter().map(|note| format!("note: {}", cell(note))));
        lines.map(|line| line + "\n").collect()
    },
    names: |diff| diff.from.into_iter().chain([diff.to]).map(cell).collect(),
};

pub(super) async fn run(context: &CommandContext, args: HistoryArgs) -> Result<(), CliError> {
    let Some((&to, before)) = args.revisions.split_last() else {
        return context.show(&context.client.call(LIST_REVISIONS.at([&args.group])).await?, LIST);
    };
    let query = RevisionDiffQuery { from: before.first().copied(), to: Some(to) };
    context.show(&context.client.call(DIFF_REVISIONS.at([&args.group]).query(&query)).await?, DIFF)
}

fn state_text(revision: &Revision) -> String {
    let outcome = revision.blocked.as_ref().map(|_| "blocked".to_owned()).or(revision.outcome.as_ref().map(spaced));
    revision.current.then(|| "current".to_owned()).into_iter().chain(outcome).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    #[test]
    fn revisions_say_why_the_group_cannot_return_to_them() {
        let revision = |number: u32, summary: &str| -> Revision {
            let configuration = json!({"hash": "", "name": "edge", "version": 1});
            let revision = json!({"number": number, "summary": summary, "created_at": A_MINUTE_AGO, "by": "ada",
                "comment": "", "current": false, "outcome": "succeeded", "configuration": configuration});
            serde_json::from_value(revision).unwrap()
        };
        let items = vec![
            Revision {
                blocked: Some("3 agents failed".into()),
                comment: "less noise".into(),
                ..revision(3, "added part cut")
            },
            Revision { current: true, commit: Some("4f2a91c".into()), ..revision(2, "edge@2") },
            Revision { unavailable: Some("edge@1 was deleted".into()), outcome: None, ..revision(1, "edge@1") },
        ];
        insta::assert_snapshot!(rendered(LIST, &RevisionList { applied_index: 1, items }));
    }
}
