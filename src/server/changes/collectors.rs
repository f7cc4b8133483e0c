//! Validates the collector that a request gives a group, and tells what it means for the members.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::packages::PackageVersion;
use ampora_api_types::sentences::{agents, enumerated};
use ampora_base::tasks::heavy;
use ampora_collector::composition::{Composition, Layer};
use ampora_collector::destinations;
use ampora_fleet::outcome::{PackageRejection, Rejection};
use ampora_fleet::proposal::{Assign, PutGroup};
use ampora_fleet::records::{AgentRecord, Collector, RevisionSpec, Rollout};
use ampora_fleet::state::Fleet;
use ampora_packaging::PackageId;

use crate::ChangeError;
use crate::effect::Comparison;
use crate::members::visit_members_in_uid_order;
use crate::render::Renderer;

/// The number of agents that a note names.
const NAMED_MAX: usize = 3;

/// The number of platforms without a file that get a note. A limit is needed, because agents can report any platform
/// name.
const PLATFORMS_MAX: usize = 8;

/// The first minor version of the collector in which `filelog` stores its offsets in the new format.
const NEW_OFFSETS_WRITTEN_FROM: u64 = 156;

/// The first minor version that can read that format.
const NEW_OFFSETS_READ_FROM: u64 = 148;

/// Returns the collector that a request names.
///
/// # Errors
/// Fails if the name is not valid, or the package does not exist.
pub fn find(fleet: &Fleet, named: &PackageVersion) -> Result<Arc<Collector>, ChangeError> {
    let id = PackageId::new(&named.name, &named.version).map_err(|error| ChangeError::invalid("/collector", error))?;
    let found = fleet.package(&id.to_string()).and_then(|package| package.to_collector());
    let unknown =
        || ChangeError::from(Rejection::from(PackageRejection::Unknown(id.to_string().into()))).within("/collector");
    found.map(Arc::new).ok_or_else(unknown)
}

/// Sets the collector in the edit of a group. With `None`, each agent runs the collector that is installed on its host.
///
/// # Errors
/// Fails if the group gets a collector and has no configuration.
pub fn set(fleet: &Fleet, put: &mut PutGroup, collector: Option<Arc<Collector>>) -> Result<(), ChangeError> {
    let keeps_none = put.assign == Assign::Keep && fleet.group(&put.name).is_none_or(|group| group.assigned.is_none());
    if collector.is_some() && (keeps_none || put.assign == Assign::Nothing) {
        return Err(ChangeError::invalid("/collector", "a collector runs a configuration, and the group has none"));
    }
    put.collector = Some(collector);
    Ok(())
}

/// Names a collector, or its absence, in a sentence.
pub(crate) fn text(collector: Option<&Arc<Collector>>) -> String {
    let platforms = |collector: &Collector| {
        enumerated(&Vec::from_iter(collector.files.iter().map(|file| Arc::clone(&file.platform))))
    };
    collector.map_or_else(
        || "the hosts' own".to_owned(),
        |collector| format!("{} for {}", collector.package, platforms(collector)),
    )
}

/// A count of members, with the names of the first few.
#[derive(Default)]
struct Members {
    count: usize,
    names: Vec<String>,
}

impl Members {
    fn add(&mut self, agent: &AgentRecord) {
        self.count += 1;
        if self.names.len() < NAMED_MAX {
            self.names.push(ampora_redact::text(agent.description.name()).into_owned());
        }
    }

    /// Returns the number and the names, such as `4 agents (a, b, c and 1 more)`; `None` if there is no member.
    fn text(mut self) -> Option<String> {
        self.names.extend((self.count > NAMED_MAX).then(|| format!("{} more", self.count - NAMED_MAX)));
        (self.count > 0).then(|| format!("{} ({})", agents(self.count), enumerated(&self.names)))
    }
}

/// Returns the notes about the rollouts that change a collector.
pub(crate) async fn notes(renderer: &mut Renderer<'_>, comparison: &Comparison<'_>) -> Vec<String> {
    let mut notes = Vec::new();
    for rollout in comparison.started.iter().filter(|rollout| rollout.changes_collector()) {
        let Some(collector) = rollout.to.collector() else {
            notes.push(format!(
                "the members of {} return to the collector that is installed on their hosts",
                rollout.group
            ));
            continue;
        };
        let mut blocked_collectors =
            comparison.before.blocked_revisions(&rollout.group).iter().map(|blocked| blocked.spec.collector());
        if blocked_collectors.any(|blocked| blocked == Some(collector)) {
            notes.push(format!(
                "{} was part of a revision that has failed in {}: `--collector` or `--unset collector` leaves it out",
                collector.package, rollout.group
            ));
        }
        let of_members = member_notes(comparison.after, rollout, collector).await;
        notes.extend(of_members.notes);
        if of_members.loses_offsets
            && let Some(spec) = comparison.after.revision_spec(rollout.to.id)
            && stores_offsets(renderer, spec).await
        {
            let group = &rollout.group;
            let changed = NEW_OFFSETS_WRITTEN_FROM;
            let readable = NEW_OFFSETS_READ_FROM;
            notes.push(format!(
                "in {group}, a collector below 0.{readable} cannot read the offsets that filelog stores from 0.{changed} on, \
                 so it may not start after the newer one has run: move to a version between them first"
            ));
        }
    }
    notes
}

struct MemberNotes {
    notes: Vec<String>,
    /// Whether a member that can be upgraded moves between versions with incompatible `filelog` offsets.
    loses_offsets: bool,
}

/// Returns notes about downloads and about the members that cannot be upgraded.
async fn member_notes(fleet: &Fleet, rollout: &Rollout, collector: &Collector) -> MemberNotes {
    let mut not_upgradable = Members::default();
    let mut without_file = BTreeMap::<Arc<str>, Members>::new();
    let mut downloads = 0;
    let mut bytes = 0;
    let mut loses_offsets = false;
    let Collector { package, .. } = collector;
    visit_members_in_uid_order(fleet, &rollout.group, |agent| match agent.package_platform() {
        _ if agent.has_left() => {}
        None => not_upgradable.add(agent),
        Some(platform) if agent.lacks_file_in(&rollout.to) => {
            if without_file.len() < PLATFORMS_MAX || without_file.contains_key(platform) {
                without_file.entry(Arc::from(platform)).or_default().add(agent);
            }
        }
        Some(_) => {
            let missing = agent.missing_package(&rollout.to).and_then(|file| fleet.package_file(collector, file));
            downloads += usize::from(missing.is_some());
            bytes += missing.map_or(0, |file| file.size);
            loses_offsets |= offsets_incompatible(agent.description.agent_version(), &package.version().to_string());
        }
    })
    .await;
    let group = &rollout.group;
    let megabytes = bytes.div_ceil(1_000_000);
    let downloads = (downloads > 0)
        .then(|| format!("{} of {group} will download {package}, {megabytes} MB in total", agents(downloads)));
    let not_upgradable = not_upgradable.text().map(|members| {
        format!(
            "{members} of {group} cannot get {package}, because only ampora-supervisor with a trusted key takes a collector; \
             the configuration reaches those whose own collector has its components"
        )
    });
    let without_file = without_file.into_iter().filter_map(|(platform, members)| {
        let platform = ampora_redact::text(&platform);
        Some(format!(
            "{} of {group} cannot get the revision, because {package} has no file for {platform}",
            members.text()?
        ))
    });
    MemberNotes { notes: downloads.into_iter().chain(not_upgradable).chain(without_file).collect(), loses_offsets }
}

/// Returns `true` if one of two versions of the collector cannot read the offsets of the other.
fn offsets_incompatible(running: &str, new: &str) -> bool {
    let minor =
        |version: &str| version.trim_start_matches('v').strip_prefix("0.")?.split('.').next()?.parse::<u64>().ok();
    let minors = minor(running).zip(minor(new));
    minors.is_some_and(|(a, b)| a.max(b) >= NEW_OFFSETS_WRITTEN_FROM && a.min(b) < NEW_OFFSETS_READ_FROM)
}

async fn stores_offsets(renderer: &mut Renderer<'_>, spec: &RevisionSpec) -> bool {
    let Ok(layers) = renderer.read_layers(Layer::of_spec(spec, |_, _| true)).await else { return false };
    let read = move || {
        Composition::lenient(&layers)
            .is_ok_and(|composition| destinations::outlets(composition.template().files()).topology.stores_offsets)
    };
    heavy(read).await.unwrap_or(false)
}
