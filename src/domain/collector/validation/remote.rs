//! Validates files in a node's collector, which is far from the agents' hosts and may be another distribution.
//!
//! After reading the settings, `validate` creates the components, and some of them then ask their host or the network.
//! The document therefore has a pipeline without receivers, whose error ends the run before that.

use std::collections::BTreeSet;

use ampora_api_types::checks::{Finding, Severity};
use ampora_proto::config::Files;

use super::{SUPERVISOR_FILE, Validation, document, errors};
use crate::check::{self, SourceFile};
use crate::tree::YamlNode;
use crate::{pipelines, replay};

/// The pipeline that ends the run.
const STOP: &str = "logs/ampora-stops-here";

/// Parts of the messages about components and features that the agents' collector may have.
const BUILD_ERRORS: [&str; 3] = ["unknown type", "feature gate", "featuregate"];

/// The answer of a collector to some files. Its texts may quote the files, without their secrets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// The collector has read all settings, and has found no error.
    Accepted,
    /// There is no answer, for this reason.
    NotChecked(String),
    /// The collector would refuse the files on any host, with this error.
    Refused(String),
}

/// One run of `validate`.
#[derive(Debug)]
pub struct RemoteValidation {
    files: Files,
    document: String,
}

impl RemoteValidation {
    /// Prepares the run. Returns `None` unless the files spell out the pipelines of one collector.
    #[must_use]
    pub fn new(files: Files) -> Option<Self> {
        let stop = format!("service: {{pipelines: {{{STOP}: {{receivers: []}}}}}}");
        let mut sources: Vec<_> = files.iter().map(|file| SourceFile { name: &file.name, body: &file.body }).collect();
        let own = pipelines::read(&check::merged(&sources)?)?;
        sources.extend([SUPERVISOR_FILE, &stop].map(|text| SourceFile { name: "", body: text.as_bytes() }));
        let document = document::write(&check::merged(&sources)?, &BTreeSet::new());
        // Files that name the same pipeline in another spelling could give it receivers.
        let is_usable = !own.is_empty() && own.iter().all(|pipeline| pipeline.id != STOP);
        is_usable.then_some(Self { files, document })
    }

    /// Returns the input of the run.
    #[must_use]
    pub fn document(&self) -> &str {
        &self.document
    }

    /// Judges the error output of the run. Unless the reader `may_see_secrets`, the verdict names only the setting,
    /// because the redaction of a message would confirm a guessed secret.
    #[must_use]
    pub fn verdict(&self, output: &str, may_see_secrets: bool) -> Verdict {
        let environment = BTreeSet::new();
        // Without its path, the name stays in the message of its error.
        let output = output.replace(&format!("service::pipelines::{STOP}"), STOP);
        let mut worst = None;
        for validation in Validation::all(&self.files, &environment).into_iter().flatten() {
            let errors =
                errors::read(&output, &validation.root).into_iter().filter(|error| !error.message.starts_with(STOP));
            for error in errors.take(check::FINDINGS_MAX) {
                let Finding { severity, path, message, .. } = validation.describe(&error);
                let message =
                    if may_see_secrets { message } else { "an operator's dry run shows the message".to_owned() };
                let text = if path.is_empty() { message } else { format!("{path}: {message}") };
                worst =
                    worst.max(Some(if severity == Severity::Error && is_certain(&error, &validation.root, &output) {
                        Verdict::Refused(text)
                    } else {
                        Verdict::NotChecked(format!("this error may not occur on the agents' hosts: {text}"))
                    }));
            }
        }
        match worst {
            Some(verdict) => verdict,
            None if output.contains(STOP) => Verdict::Accepted,
            None => Verdict::NotChecked("the collector ended without an answer".to_owned()),
        }
    }
}

/// Returns `true` if an error depends neither on the host nor on the distribution of the collector.
fn is_certain(error: &errors::ValidationError<'_>, root: &YamlNode, output: &str) -> bool {
    // The hosts may set a variable whose default this run has used.
    let mut has_default = false;
    if let [section, id, ..] = &error.place.path[..]
        && let Some(component) = root.at(&[section, id])
    {
        component.for_each_text(&mut |text: &str| has_default |= text.contains("${env:") && text.contains(":-"));
    }
    if has_default && !error.is_about_key || BUILD_ERRORS.iter().any(|known| error.message.contains(known)) {
        return false;
    }
    match error.place.path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [_, _, ..] if errors::is_about_decoding(output) => true,
        ["processors" | "connectors", id, ..] => replay::is_self_contained(id) || pipelines::is_transparent(id),
        ["receivers" | "exporters", id, ..] => ["otlp", "otlpgrpc", "otlphttp"].contains(&&*pipelines::type_of(id)),
        _ => false,
    }
}
