//! The pipelines to which a generated part adds a processor.

use std::collections::BTreeSet;

use ampora_api_types::flow::Signal;
use ampora_proto::config::Files;

use crate::tree::YamlNode;
use crate::yaml::scalar::quoted;
use crate::{destinations, pipelines};

/// The pipelines from which data leaves a collector. A processor at their end sees everything that is exported.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Placement {
    /// The IDs of the pipelines.
    pub pipelines: BTreeSet<String>,
    /// The IDs of the processors that exist already.
    pub processors: BTreeSet<String>,
}

impl Placement {
    /// Reads merged files. Files that do not spell out the pipelines of a collector have none.
    #[must_use]
    pub fn of(files: &Files) -> Self {
        let Some(root) = destinations::merge_readable_files(files) else { return Self::default() };
        let all = pipelines::read(&root).unwrap_or_default().into_iter();
        let exporting = all.filter(|pipeline| pipeline.exporters.iter().any(|id| !pipelines::is_connector(&root, id)));
        let defined = root.get("processors").into_iter().flat_map(YamlNode::entries).filter_map(|(id, _)| id.text());
        Self {
            pipelines: exporting.map(|pipeline| pipeline.id).collect(),
            processors: defined.map(str::to_owned).collect(),
        }
    }

    /// Returns the ID `KIND/NAME`, with a number if a processor has it already.
    #[must_use]
    pub fn free_id(&self, kind: &str, name: &str) -> String {
        let mut id = format!("{kind}/{name}");
        let mut number = 1;
        while self.processors.contains(&id) {
            number += 1;
            id = format!("{kind}/{name}-{number}");
        }
        id
    }

    /// Returns `true` if there is a pipeline for one of these signals.
    pub(super) fn has_any(&self, signals: &[Signal]) -> bool {
        self.pipelines.iter().any(|id| has_signal(id, signals))
    }

    /// Returns the section `service` of a part that adds each processor to the pipelines of its signals; `None` if there
    /// is no such pipeline. The merge puts them last, or before a final `batch`. The section names no other processor, so
    /// the part stays valid when another one is removed.
    #[must_use]
    pub fn service_section(&self, processors: &[(String, &[Signal])]) -> Option<String> {
        let mut lines = String::new();
        for id in &self.pipelines {
            let own: Vec<_> =
                processors.iter().filter(|(_, signals)| has_signal(id, signals)).map(|(own, _)| own.as_str()).collect();
            let is_plain = id.chars().all(|letter| letter.is_ascii_alphanumeric() || "/._-".contains(letter));
            let key = if is_plain { id.clone() } else { quoted(id) };
            if !own.is_empty() {
                lines += &format!("    {key}:\n      processors: [{}] # last\n", own.join(", "));
            }
        }
        (!lines.is_empty()).then(|| format!("service:\n  pipelines:\n{lines}"))
    }
}

fn has_signal(pipeline: &str, signals: &[Signal]) -> bool {
    signals.iter().any(|signal| pipeline.split('/').next() == Some(signal.as_str()))
}
