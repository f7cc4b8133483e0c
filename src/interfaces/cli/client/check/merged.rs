//! `ampora configs check --part`: checks the file into which a group would merge a configuration and its parts.

use ampora_api_types::checks::{CheckedConfiguration, Finding};
use ampora_collector::parts::{Located, MergeError, Merged};
use ampora_proto::config::File;

use super::InputFile;
use super::in_use::{LayerFiles, merge};

/// Local files and the result of their merge.
pub(super) struct MergedSources {
    sources: Vec<LayerFiles>,
    result: Result<Merged, MergeError>,
}

impl MergedSources {
    pub(super) fn new(sources: Vec<LayerFiles>) -> Self {
        Self { result: merge(&sources.iter().collect::<Vec<_>>()), sources }
    }

    /// Returns the merged file, or nothing if the merge has failed.
    pub(super) fn to_check(&self) -> Vec<InputFile> {
        let files = self.result.iter().flat_map(|merged| &merged.files);
        let file = |file: &File| InputFile {
            path: String::new(),
            name: file.name.clone(),
            text: String::from_utf8_lossy(&file.body).into_owned(),
        };
        files.map(file).collect()
    }

    /// Maps the positions of the findings from the merged file back to the input files. Returns the input files, each
    /// with its path as its name.
    pub(super) fn locate(self, report: &mut CheckedConfiguration) -> Vec<InputFile> {
        let located = match &self.result {
            Ok(merged) => merged.locate(std::mem::take(&mut report.findings)),
            Err(error) => {
                *report = CheckedConfiguration::default();
                let source = match error {
                    MergeError::Conflict { later: origin, .. } | MergeError::Unreadable(origin) => &origin.source,
                    MergeError::TooMany | MergeError::TooLarge => "",
                };
                vec![error.to_finding(source)]
            }
        };
        report.findings = located.into_iter().map(|finding| self.map_to_input_file(finding)).collect();
        let named = |source: &LayerFiles| {
            if source.overrides { format!("{} with override", source.name) } else { source.name.clone() }
        };
        report.merge_order = self.sources.iter().map(named).collect();
        let written = self.sources.into_iter().flat_map(|source| source.written);
        written.map(|file| InputFile { name: file.path.clone(), ..file }).collect()
    }

    /// Points a finding at its line in the input file. The merge records no columns, so the whole line is marked.
    fn map_to_input_file(&self, Located { origin, finding, .. }: Located) -> Finding {
        let mut files =
            self.sources.iter().filter(|source| *source.name == *origin.source).flat_map(|source| &source.written);
        let Some(file) = files.find(|file| *file.name == *origin.file) else { return finding };
        let line = file.text.lines().nth(origin.line.saturating_sub(1)).unwrap_or_default().trim_end();
        let column = line.chars().take_while(|letter| letter.is_whitespace()).count() + 1;
        let end_line = origin.line;
        let end_column = line.chars().count() + 1;
        Finding { file: file.path.clone(), column, end_line, end_column, ..finding }
    }
}
