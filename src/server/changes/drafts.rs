//! Checks the draft of a configuration or part, merged with the other files of a group.

use std::collections::BTreeSet;

use ampora_api_types::checks::{Finding, Severity};
use ampora_base::tasks::heavy;
use ampora_collector::check::Unchecked;
use ampora_collector::composition::Layer;
use ampora_collector::files::{CheckedFiles, check_files, is_valid_after_merge, limit_findings};
use ampora_collector::parts::{self, Located};
use ampora_fleet::records::{Group, ReaderRules, RevisionSpec};
use ampora_fleet::state::Fleet;
use ampora_proto::config::Files;
use futures_util::future::BoxFuture;

use crate::in_use::{Members, layers_of};
use crate::versions::read_files;
use crate::{Bodies, ChangeError, hidden};

/// The name by which findings refer to the draft.
const DRAFT: &str = "this draft";
/// The maximum number of combinations of parts in which a draft is checked. An editor requests a check after every
/// pause in typing.
pub(crate) const JUDGED_MAX: usize = 8;
/// The size of files after which no further combination is read.
const READ_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The rules whose findings are taken from the draft alone, because merging or redacting removes what these rules look
/// for.
const RULES_OF_THE_TEXT: [&str; 4] = ["foreign_file", "ignored_document", "invalid_reference", "plain_secret"];

/// Files that may become the next version of a configuration.
#[derive(Clone, Copy, Debug)]
pub struct Draft<'a> {
    /// The name of the configuration.
    pub configuration: &'a str,
    pub files: &'a Files,
    /// Whether the caller may not know secrets. A conflict could otherwise confirm a guess.
    pub hides_secrets: bool,
}

impl<'a> Draft<'a> {
    /// Replaces `checked`, the check of the draft by itself, with that of the merged files. Returns `false`, and
    /// changes nothing, if the group merges the configuration with no other. Variables are not filled in.
    ///
    /// # Errors
    /// Fails if the other files cannot be read.
    pub fn judge_in(
        self,
        bodies: &'a dyn Bodies,
        fleet: &'a Fleet,
        group: &'a Group,
        checked: &'a mut CheckedFiles,
    ) -> BoxFuture<'a, Result<bool, ChangeError>> {
        Box::pin(async move {
            let combinations = self.combinations(fleet, group).await;
            if combinations.is_empty() || checked.report.findings.iter().any(|finding| finding.rule == "invalid_yaml") {
                return Ok(false);
            }
            let count = combinations.len();
            let mut read = Vec::new();
            let mut bytes = 0;
            for layers in combinations.into_iter().take(JUDGED_MAX) {
                if bytes < READ_BYTES_MAX {
                    let layers = self.read(bodies, layers).await?;
                    bytes += layers.iter().flat_map(|(_, files)| files).map(|file| file.body.len()).sum::<usize>();
                    read.push(layers);
                }
            }
            let is_partial = read.len() < count;
            let mut own = CheckedFiles {
                report: std::mem::take(&mut checked.report),
                required: checked.required.clone(),
                unchecked: checked.unchecked.clone(),
            };
            let task = heavy(move || {
                judge(&mut own, &read);
                own
            });
            *checked = task.await.map_err(ChangeError::check_failed)?;
            if is_partial {
                checked.unchecked.insert(Unchecked::Combinations);
                checked.report.not_checked.push(Unchecked::Combinations.to_string());
            }
            Ok(true)
        })
    }

    /// Returns the combinations in which members merge the configuration, or else one in which a future member would.
    async fn combinations(self, fleet: &Fleet, group: &Group) -> Vec<Vec<Layer>> {
        let Some(reference) = group.assigned.clone() else { return Vec::new() };
        let in_use = Members::of(fleet, &group.name, &reference, &group.temporary).await.combinations;
        let spec = RevisionSpec { reference, variables: [].into(), reader_rules: ReaderRules::LATEST };
        let is_draft = |part: &ampora_fleet::records::Part| *part.configuration == *self.configuration;
        let own = spec.reference.parts().iter().map(|part| part.selector.is_none() || is_draft(part));
        let future = (own.collect(), group.temporary.iter().map(|temporary| is_draft(&temporary.part)).collect());
        let with_draft = |combination| {
            let mut layers = layers_of(&spec, &group.temporary, combination);
            let is_named = |layer: &&mut Layer| layer.name.split('@').next() == Some(self.configuration);
            layers.iter_mut().filter(is_named).for_each(|layer| DRAFT.clone_into(&mut layer.name));
            layers.iter().any(|layer| layer.name == DRAFT).then_some(layers)
        };
        let mut found: Vec<_> = in_use.into_iter().filter_map(with_draft).collect();
        if found.is_empty() {
            found.extend(with_draft(future));
        }
        if found.iter().all(|layers| layers.len() == 1) { Vec::new() } else { found }
    }

    async fn read(self, bodies: &dyn Bodies, layers: Vec<Layer>) -> Result<Vec<(Layer, Files)>, ChangeError> {
        let mut read = Vec::new();
        for layer in layers {
            let files = if layer.name == DRAFT {
                self.files.clone()
            } else {
                read_files(bodies, layer.source.template).await?
            };
            read.push((layer, if self.hides_secrets { hidden::files(files).await? } else { files }));
        }
        Ok(read)
    }
}

/// Replaces the findings in `checked` with those of all combinations. The rest of the report is that of the first
/// combination.
fn judge(checked: &mut CheckedFiles, combinations: &[Vec<(Layer, Files)>]) {
    let own = std::mem::take(&mut checked.report.findings);
    let mut findings: Vec<_> =
        own.iter().filter(|finding| RULES_OF_THE_TEXT.contains(&&*finding.rule)).cloned().collect();
    let mut required = Vec::new();
    for layers in combinations.iter().rev() {
        let all: Vec<_> = layers.iter().map(|(layer, files)| layer.as_part(files)).collect();
        let Some((base, added)) = all.split_first() else { continue };
        let found = match parts::merge(base.name, base.files, added) {
            Ok(merged) => {
                let whole = check_files(&merged.files);
                required.extend(whole.required);
                checked.report = whole.report;
                checked.unchecked = whole.unchecked;
                merged.locate(std::mem::take(&mut checked.report.findings))
            }
            Err(error) => vec![error.to_finding(DRAFT)],
        };
        checked.report.merge_order = all.iter().map(|part| part.name.to_owned()).collect();
        let file = layers.iter().find(|(layer, _)| layer.name == DRAFT).and_then(|(_, files)| files.iter().next());
        findings.extend(
            found.into_iter().filter_map(|located| in_draft(located, &own, file.map_or("", |file| &file.name))),
        );
    }
    let mut seen = BTreeSet::new();
    findings.retain(|finding| seen.insert((finding.file.clone(), finding.line, finding.message.clone())));
    findings.sort_by_key(|finding| (finding.severity.clone(), finding.line));
    limit_findings(&mut findings);
    checked.report.findings = findings;
    // Keep only the components that the merged files require: the draft also names those that it removes.
    checked.required.retain(|component| required.contains(component));
}

/// Maps a finding in the merged files to a position in the draft. `own` has the findings of the draft by itself, whose
/// columns are exact. A finding in another version goes to the start of `first_file`, unless it is a warning that the
/// draft cannot have caused.
fn in_draft(Located { origin, finding, is_of_merge }: Located, own: &[Finding], first_file: &str) -> Option<Finding> {
    if *origin.source == *DRAFT {
        let is_same = |other: &&Finding| {
            (&other.file, other.line, &other.message) == (&finding.file, finding.line, &finding.message)
        };
        return Some(own.iter().find(is_same).cloned().unwrap_or(finding));
    }
    let is_relevant = finding.severity == Severity::Error || is_of_merge || !is_valid_after_merge(&finding);
    let message = format!("{origin}: {}", finding.message);
    is_relevant.then(|| Finding { file: first_file.to_owned(), line: 1, end_line: 1, message, ..finding })
}
