//! Decides whether a new group gets flow, and says in a dry run where flow will not work.

use ampora_base::tasks::heavy;
use ampora_collector::own_metrics::FileReaders;
use ampora_collector::parts::{NO_NAME, Part, merge_leniently};
use ampora_fleet::records::{Group, HostReaders, RevisionSpecRef};
use ampora_fleet::state::Fleet;
use ampora_text::counted;

use crate::effect::Comparison;
use crate::members::visit_members;
use crate::render::Renderer;
use crate::{ChangeContext, ChangeError};

/// Returns whether a new group with this revision gets flow if the request does not say. It does, unless the files
/// would keep all metrics from Ampora.
pub(crate) async fn is_on_by_default(
    renderer: &mut Renderer<'_>,
    spec: Option<&RevisionSpecRef>,
) -> Result<bool, ChangeError> {
    let Some(spec) = spec else { return Ok(true) };
    Ok(!matches!(file_readers(renderer, spec).await?, FileReaders::Obstructed(_)))
}

/// Returns notes about the new groups whose flow stays off, and about the agents that will not report after flow has
/// been switched on.
pub(crate) async fn notes(
    context: &ChangeContext<'_>,
    renderer: &mut Renderer<'_>,
    comparison: &Comparison<'_>,
) -> Vec<String> {
    let mut notes = Vec::new();
    for name in &comparison.groups {
        let Some(group) = comparison.after.group(name) else { continue };
        let old = comparison.before.group(name);
        let had_flow = old.and_then(|old| old.assigned.as_ref()).is_some_and(|spec| spec.flow);
        if old.is_none() || group.flow && !had_flow {
            notes.extend(note(context, renderer, comparison.after, group).await);
        }
    }
    notes
}

async fn note(
    context: &ChangeContext<'_>,
    renderer: &mut Renderer<'_>,
    fleet: &Fleet,
    group: &Group,
) -> Option<String> {
    let name = &group.name;
    let readers = file_readers(renderer, group.assigned.as_ref()?).await.ok()?;
    if !group.flow {
        let FileReaders::Obstructed(obstacle) = readers else { return None };
        return Some(format!("flow stays off in {name}: in service::telemetry::metrics, {}", obstacle.message()));
    }
    if context.requires_client_certificates && readers != FileReaders::WithAmpora {
        return Some(format!(
            "flow will not work in {name}, so lost data will go unnoticed: `opamp.tls.client_ca_file` requires a client \
             certificate, which the reader that Ampora adds lacks. Write that reader yourself, as the guide on flow shows"
        ));
    }
    if readers != FileReaders::Unlisted {
        return None;
    }
    let mut agents = 0_usize;
    visit_members(fleet, name, |agent| agents += usize::from(agent.config.host_readers == Some(HostReaders::Custom)))
        .await;
    (agents > 0).then(|| {
        format!(
            "flow will not cover {} of {name}, because Ampora's reader would replace the metric `readers` in files on \
             the host: move those into the configuration",
            counted(agents, "agent", "agents")
        )
    })
}

/// Reads the stored files of a revision with all its parts. They hold no value of a variable.
async fn file_readers(renderer: &mut Renderer<'_>, spec: &RevisionSpecRef) -> Result<FileReaders, ChangeError> {
    let base = renderer.template(spec.template).await?;
    let mut part_files = Vec::new();
    for part in spec.parts() {
        part_files.push((renderer.template(part.source.template).await?, part.overrides));
    }
    let reading = heavy(move || {
        let parts = part_files.iter().map(|(files, overrides)| Part { name: NO_NAME, files, overrides: *overrides });
        // Parts that are meant for different agents may conflict.
        let merged = merge_leniently(NO_NAME, &base, &parts.collect::<Vec<_>>());
        merged.map_or(FileReaders::Unlisted, |merged| FileReaders::of_files(&merged.files))
    });
    reading.await.map_err(ChangeError::unreadable)
}
