//! Checks that pipelines are complete and use defined components, and that each component is used.

use std::collections::BTreeSet;

use super::findings::Findings;
use super::outline::{Ids, Outline, PipelineIds, SUPERVISOR_EXTENSION};
use crate::components::ComponentKind;
use crate::tree::{SourceRange, YamlNode};

/// Checks the pipelines and `service::extensions`.
pub(super) fn check(root: &YamlNode, outline: &Outline<'_>, findings: &mut Findings) {
    let path = ["service", "extensions"];
    check_defined(outline, "service", &path, ComponentKind::Extension, &outline.enabled_extensions, findings);
    if outline.has_no_pipelines {
        let SourceRange { file, line, column, .. } = root.location;
        let message = "there are no pipelines: collectors that run this do nothing";
        findings.warning("no_pipelines", SourceRange::point(file, line, column), &[], message);
        return;
    }
    for pipeline in &outline.pipelines {
        let referrer = format!("pipeline {}", pipeline.id.truncated());
        for (role, ids) in pipeline.lists() {
            check_defined(outline, &referrer, &pipeline.path(role), role, ids, findings);
            if ids.is_empty() && role != ComponentKind::Processor {
                let message = format!("{referrer} has no {}", role.name());
                findings.error("incomplete_pipeline", pipeline.id.location, &pipeline.path(role), message);
            }
        }
        check_processors(pipeline, findings);
    }
    check_unused(outline, findings);
}

/// Reports each of the `ids` that is not defined as a component for `role`. `referrer` and `path` identify the list in
/// the finding.
fn check_defined(
    outline: &Outline<'_>,
    referrer: &str,
    path: &[&str],
    role: ComponentKind,
    ids: &Ids,
    findings: &mut Findings,
) {
    for id in &ids.ids {
        let mut kinds = ComponentKind::ALL.into_iter().filter(|kind| kind.can_act_as(role));
        let is_implicit = role == ComponentKind::Extension && id.text == SUPERVISOR_EXTENSION;
        if !is_implicit && kinds.all(|kind| outline.defined(kind).lacks(&id.text)) {
            let message = format!("{referrer} names the {} {:?}, which is not defined", role.name(), id.truncated());
            findings.error("undefined_component", id.location, path, message);
        }
    }
}

/// Reports a processor that a pipeline names twice, and a `memory_limiter` that comes after `batch`.
fn check_processors(pipeline: &PipelineIds, findings: &mut Findings) {
    let processors = &pipeline.processors.ids;
    let path = pipeline.path(ComponentKind::Processor);
    let mut seen = BTreeSet::new();
    for repeated in processors.iter().filter(|id| !seen.insert(&id.text)) {
        let message =
            format!("pipeline {} names the processor {:?} twice", pipeline.id.truncated(), repeated.truncated());
        findings.error("repeated_processor", repeated.location, &path, message);
    }
    let position = |type_name: &str| processors.iter().position(|id| id.type_name() == type_name);
    if let (Some(batch), Some(limiter)) = (position("batch"), position("memory_limiter"))
        && batch < limiter
    {
        let message = "memory_limiter belongs before batch: it refuses data before it takes memory";
        findings.warning("processor_order", processors[limiter].location, &path, message);
    }
}

/// Reports components that are defined but unused.
fn check_unused(outline: &Outline<'_>, findings: &mut Findings) {
    for kind in ComponentKind::ALL {
        let (are_uses_known, absence) = if kind == ComponentKind::Extension {
            (outline.enabled_extensions.is_complete, "is not in service::extensions")
        } else {
            (outline.has_complete_pipelines, "is in no pipeline")
        };
        for id in outline.defined(kind).ids.iter().filter(|id| are_uses_known && !outline.is_used(kind, &id.text)) {
            let message = format!("{} {:?} {absence}", kind.name(), id.truncated());
            findings.warning("unused_component", id.location, &[kind.section(), &id.text], message);
        }
    }
}
