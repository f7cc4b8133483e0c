//! Describes what a change does to the files of agents: their differences, the places to which they send data, and the
//! collectors that a bridge (the OpAMP Bridge of the Kubernetes operator) deletes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::changes::{Effect, GroupDiff};
use ampora_api_types::configurations::DiffOmission;
use ampora_base::clock::SystemClock;
use ampora_base::tasks::heavy;
use ampora_collector::composition::Layer;
use ampora_collector::destinations::{self, Destinations};
use ampora_collector::topology::Topology;
use ampora_collector::topology::masks::Masks;
use ampora_collector::{bridge, parts, variables};
use ampora_fleet::records::{Approval, ConfigKind, Part, RevisionSpec, TemporaryPart};
use ampora_fleet::state::Fleet;
use ampora_ids::{BodyHash, ConfigHash, NodeId, RevisionSpecId};
use ampora_proto::config::Files;
use ampora_rollouts::impact::{AgentImpact, PartSet, Switch};
use ampora_time::timestamp::rfc3339;

use crate::diff::{DiffLimits, DiffSide, compare};
use crate::effect::Comparison;
use crate::members::visit_members;
use crate::versions::read_files;
use crate::{Bodies, collectors, hidden, restarts};

/// The maximum size of the files that are read, parsed or compared for one change. Each such use counts.
const EXAMINED_BYTES_MAX: usize = 24 * 1024 * 1024;
/// The maximum number of groups with a diff.
const DIFFS_MAX: usize = 50;
/// The limits of all diffs together.
const DIFF_LIMITS: DiffLimits = DiffLimits { time: Duration::from_millis(500), bytes: 512 * 1024 };
/// The maximum number of added destinations, of removed ones, and of deleted collectors.
const LISTED_MAX: usize = 200;
/// The maximum number of notes.
const NOTES_MAX: usize = 20;
/// The maximum number of effective configurations of bridges that are read.
const REPORTS_MAX: usize = 8;
/// The timeout for reading one of them, which may be on another node.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The addresses to which agents start sending data because of a change.
#[derive(Debug, Default)]
pub(crate) struct Additions {
    /// The agents that get a new address, connected or not.
    pub(crate) agents: usize,
    /// The number of such agents for each address, and the signals that they send there.
    pub(crate) by_address: BTreeMap<String, (usize, BTreeSet<&'static str>)>,
    pub(crate) by_group: BTreeMap<Arc<str>, AddressDiff>,
    /// The groups for which these lists may be incomplete.
    pub(crate) unread: BTreeSet<Arc<str>>,
}

/// The addresses that the agents of one group gain and lose.
#[derive(Debug, Default)]
pub(crate) struct AddressDiff {
    pub(crate) gained: BTreeSet<String>,
    pub(crate) lost: BTreeSet<String>,
}

/// The extent to which a description reveals the values of variables.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum VariableVisibility {
    /// The result depends neither on the values of variables, nor on a secret in the files.
    Unknown,
    /// The diffs name the variables that change, and compare the stored files.
    Named,
    /// The diffs compare the files with their variables filled in.
    Shown,
}

/// Fills `destinations`, `diffs` and `deleted_collectors` of `effect`, and adds a note for whatever cannot be read or
/// exceeds a limit. `switches` has the number of agents that make each switch. Returns the new addresses, with their
/// agents and signals.
///
/// `new_files` holds the versions that are not stored yet.
pub(crate) async fn describe(
    bodies: &dyn Bodies,
    comparison: &Comparison<'_>,
    switches: &BTreeMap<Switch, usize>,
    new_files: &BTreeMap<ConfigHash, Files>,
    values: VariableVisibility,
    effect: &mut Effect,
) -> Additions {
    // Describe the switches of protected groups first, then those with the most agents, in case a limit is reached.
    let is_protected = |name| comparison.before.group(name).is_some_and(|group| group.approval != Approval::None);
    let mut counted: Vec<_> = switches.iter().map(|(switch, agents)| (switch, *agents)).collect();
    counted.sort_by_key(|&(switch, agents)| Reverse((switch.group.as_deref().is_some_and(is_protected), agents)));
    let switches: Vec<_> = counted.iter().map(|(switch, _)| *switch).collect();
    let mut reader = Reader::new(bodies, comparison.before, comparison.after, new_files, values);
    let (mut additions, removed) = reader.compare_destinations(&counted).await;
    for switch in &switches {
        if let Some(SwitchContent { old, new }) = reader.both_sides(switch).await {
            reader.notes.extend(restarts::file_notes(comparison.after, switch, &old.topology, &new.topology));
            reader
                .notes
                .extend(new.masks.removed_since(&old.masks).into_iter().map(|id| removed_mask_note(switch, id)));
        }
    }
    let mut added: BTreeSet<_> = additions.by_address.keys().cloned().collect();
    let mut temporary_diffs = Vec::new();
    for group in comparison.groups.iter().filter_map(|name| comparison.after.group(name)) {
        for temporary in comparison.new_temporary_parts(group) {
            let content = reader.merged_content(vec![Layer::of_temporary(temporary)]).await;
            if content.as_ref().is_none_or(|content| content.destinations.is_incomplete) {
                additions.unread.insert(Arc::clone(&group.name));
            }
            let addresses = content
                .iter()
                .flat_map(|content| content.destinations.addresses.union(&content.destinations.unused).cloned());
            additions.by_group.entry(Arc::clone(&group.name)).or_default().gained.extend(addresses.clone());
            added.extend(addresses);
            if temporary_diffs.len() < DIFFS_MAX {
                let text = reader.temporary_diff(temporary).await;
                temporary_diffs.push(GroupDiff { group: Arc::clone(&group.name), text });
            } else {
                reader.notes.insert(format!("only {DIFFS_MAX} temporary parts have a diff"));
            }
        }
    }
    effect.destinations.added = reader.limited(added, "added destinations");
    effect.destinations.removed = reader.limited(removed, "removed destinations");
    let deleted = reader.deleted_collectors(&switches).await;
    effect.deleted_collectors = reader.limited(deleted, "deleted collectors");
    effect.diffs = reader.diffs(&switches).await;
    effect.diffs.extend(temporary_diffs);
    let omitted = reader.notes.len().saturating_sub(NOTES_MAX);
    effect.notes.extend(reader.notes.into_iter().take(NOTES_MAX));
    effect.notes.extend((omitted > 0).then(|| format!("further notes are left out: {omitted}")));
    additions
}

fn removed_mask_note(switch: &Switch, id: &str) -> String {
    let group = switch.group.as_deref().unwrap_or("no group");
    format!(
        "agents of {group} lose {}, so the values that it hides or removes reach the backend",
        ampora_redact::text(id)
    )
}

/// Returns the diff between two revisions, and notes on whatever could not be compared.
pub(crate) async fn compare_specs(
    bodies: &dyn Bodies,
    fleet: &Fleet,
    (from, to): (Option<&RevisionSpec>, &RevisionSpec),
    hides_values: bool,
) -> (String, Vec<String>) {
    let new_files = BTreeMap::new();
    let values = if hides_values { VariableVisibility::Unknown } else { VariableVisibility::Shown };
    let mut reader = Reader::new(bodies, fleet, fleet, &new_files, values);
    (reader.diff(from, to).await.unwrap_or_default(), reader.notes.into_iter().collect())
}

/// The destinations and pipelines in the merged files of one combination of a revision and its parts.
#[derive(Default)]
struct Content {
    destinations: Destinations,
    topology: Topology,
    masks: Masks,
}

/// The content that the agents of a switch give up, and the one that they get.
struct SwitchContent {
    old: Arc<Content>,
    new: Arc<Content>,
}

/// Reads the revisions of one change, each once, and notes what it cannot read.
struct Reader<'a> {
    bodies: &'a dyn Bodies,
    /// The fleet before the change.
    before: &'a Fleet,
    /// The fleet after the change.
    after: &'a Fleet,
    new_files: &'a BTreeMap<ConfigHash, Files>,
    hides_values: bool,
    shows_values: bool,
    templates: BTreeMap<ConfigHash, Option<Files>>,
    contents: BTreeMap<(RevisionSpecId, PartSet), Option<Arc<Content>>>,
    bytes_left: usize,
    /// The limits that remain for diffs.
    diff_limits: DiffLimits,
    notes: BTreeSet<String>,
}

impl<'a> Reader<'a> {
    fn new(
        bodies: &'a dyn Bodies,
        before: &'a Fleet,
        after: &'a Fleet,
        new_files: &'a BTreeMap<ConfigHash, Files>,
        values: VariableVisibility,
    ) -> Self {
        Self {
            bodies,
            before,
            after,
            new_files,
            hides_values: values == VariableVisibility::Unknown,
            shows_values: values == VariableVisibility::Shown,
            templates: BTreeMap::new(),
            contents: BTreeMap::new(),
            bytes_left: EXAMINED_BYTES_MAX,
            diff_limits: DIFF_LIMITS,
            notes: BTreeSet::new(),
        }
    }

    fn spec(&mut self, id: RevisionSpecId) -> Option<&'a RevisionSpec> {
        let Self { before, after, .. } = *self;
        let spec = after.revision_spec(id).or_else(|| before.revision_spec(id));
        if spec.is_none() {
            self.notes.insert("some agents run a version that has been deleted, so it is not compared".to_owned());
        }
        spec.map(Arc::as_ref)
    }

    /// Returns the stored files of the configuration of a revision.
    async fn template(&mut self, spec: &RevisionSpec) -> Option<Files> {
        self.files(spec.reference.template, &version_name(spec)).await
    }

    /// Returns the stored files of the version `name`; redacted, if values are hidden.
    async fn files(&mut self, hash: ConfigHash, name: &str) -> Option<Files> {
        if let Some(known) = self.templates.get(&hash) {
            return known.clone();
        }
        self.charge(&[])?;
        let mut files = match self.new_files.get(&hash) {
            Some(files) => Some(files.clone()),
            None => read_files(self.bodies, hash).await.ok(),
        };
        if self.hides_values
            && let Some(plain) = files.take()
        {
            files = hidden::files(plain).await.ok();
        }
        if files.is_none() {
            self.notes.insert(format!("the files of {name} cannot be read, so they are not compared"));
        }
        let files = files.filter(|files| self.charge(&[files]).is_some());
        self.templates.insert(hash, files.clone());
        files
    }

    /// Subtracts the size of files from the budget. Returns `None` if the budget was already used up.
    fn charge(&mut self, versions: &[&Files]) -> Option<()> {
        if self.bytes_left == 0 {
            let note = "the change is too large to list all destinations, deleted collectors and diffs";
            self.notes.insert(note.to_owned());
            return None;
        }
        let files = versions.iter().copied().flatten();
        self.bytes_left = self.bytes_left.saturating_sub(files.map(|file| file.body.len()).sum());
        Some(())
    }

    /// Returns the first [`LISTED_MAX`] items, and notes if there are more.
    fn limited<T>(&mut self, items: BTreeSet<T>, what: &str) -> Vec<T> {
        if items.len() > LISTED_MAX {
            self.notes.insert(format!("only {LISTED_MAX} of {} {what} are listed", items.len()));
        }
        items.into_iter().take(LISTED_MAX).collect()
    }

    /// Returns the addresses to which some agents start sending data, and those to which some stop.
    async fn compare_destinations(&mut self, switches: &[(&Switch, usize)]) -> (Additions, BTreeSet<String>) {
        let mut added = Additions::default();
        let mut removed = BTreeSet::new();
        for &(&Switch { ref group, from, to, parts }, agents) in switches {
            let Some((new, spec)) = self.content_of(to, parts[1]).await.zip(self.spec(to)) else {
                added.unread.extend(group.clone());
                continue;
            };
            // Without the old destinations, any of the new ones may be an addition.
            let old = match from {
                Some(from) => self.content_of(from, parts[0]).await.unwrap_or_default(),
                None => Arc::default(),
            };
            let old = &old.destinations;
            let new = &new.destinations;
            let new_addresses = new.added_since(old);
            added.agents += if new_addresses.is_empty() { 0 } else { agents };
            for address in &new_addresses {
                let (senders, signals) = added.by_address.entry(address.clone()).or_default();
                *senders += agents;
                signals.extend(
                    new.signals.iter().filter(|(destination, _)| destination == address).map(|(_, signal)| signal),
                );
            }
            removed.extend(old.addresses.difference(&new.addresses).cloned());
            if let Some(group) = group {
                let AddressDiff { gained, lost } = added.by_group.entry(Arc::clone(group)).or_default();
                gained.extend(new_addresses);
                lost.extend(old.addresses.difference(&new.addresses).cloned());
            }
            if new.is_incomplete {
                added.unread.extend(group.clone());
            }
            let name = version_name(spec);
            let unknown = new.unknown.difference(&old.unknown).take(NOTES_MAX);
            self.notes.extend(unknown.map(|id| format!("the destination of the exporter {id} in {name} is not known")));
            self.notes.extend(new.is_incomplete.then(|| format!("{name} may have destinations that are not listed")));
        }
        (added, removed)
    }

    async fn both_sides(&mut self, switch: &Switch) -> Option<SwitchContent> {
        Some(SwitchContent {
            old: self.content_of(switch.from?, switch.parts[0]).await?,
            new: self.content_of(switch.to, switch.parts[1]).await?,
        })
    }

    async fn content_of(&mut self, id: RevisionSpecId, parts: PartSet) -> Option<Arc<Content>> {
        if let Some(known) = self.contents.get(&(id, parts)) {
            return known.clone();
        }
        let layers = Layer::of_spec(self.spec(id)?, |index, _| parts.contains(index));
        let found = self.merged_content(layers).await;
        self.contents.insert((id, parts), found.clone());
        found
    }

    async fn merged_content(&mut self, layers: Vec<Layer>) -> Option<Arc<Content>> {
        let name = layers.first()?.name.clone();
        let mut sources = Vec::new();
        for layer in layers {
            let files = self.files(layer.source.template, &layer.name).await?;
            self.charge(&[&files])?;
            sources.push((layer, files));
        }
        let hides_values = self.hides_values;
        let found = heavy(move || {
            if !hides_values {
                for (layer, files) in &mut sources {
                    *files = variables::render(files, &layer.variables, layer.source.rules).ok()?;
                }
            }
            let all: Vec<_> = sources.iter().map(|(layer, files)| layer.as_part(files)).collect();
            let (base, added) = all.split_first()?;
            let files = parts::merge_leniently(parts::NO_NAME, base.files, added).ok()?.files;
            let (masks, topology) = Masks::with_topology(&files);
            Some(Arc::new(Content { destinations: destinations::of(&files), topology, masks }))
        });
        let found = found.await.ok().flatten();
        self.notes.extend(found.is_none().then(|| format!("the destinations of {name} cannot be read")));
        found
    }

    /// Returns the files of a temporary part as a diff.
    async fn temporary_diff(&mut self, temporary: &TemporaryPart) -> String {
        let layer = Layer::of_temporary(temporary);
        let until = rfc3339(temporary.until);
        let heading =
            format!("# part {} added{} until {until}\n", temporary.part.configuration, scope(&temporary.part));
        heading + &self.compare(None, Some(&layer)).await.unwrap_or_default()
    }

    /// Returns the collectors that bridges have, and for which their new revision has no file.
    async fn deleted_collectors(&mut self, switches: &[&Switch]) -> BTreeSet<Arc<str>> {
        let mut deleted = BTreeSet::new();
        let mut reports_left = REPORTS_MAX;
        for switch in switches {
            let Some(to) = self.spec(switch.to) else { continue };
            if to.reference.synopsis.kind != ConfigKind::Bridge {
                continue;
            }
            let Some(kept) = self.template(to).await else { continue };
            // A bridge also deletes the managed collectors that someone else has created.
            let mut present = self.reported_collectors(switch, &mut reports_left).await;
            if let Some(from) = switch.from.and_then(|from| self.spec(from)) {
                present.extend(self.template(from).await.iter().flatten().map(|file| file.name.clone()));
            }
            let kept: BTreeSet<_> = kept.iter().map(|file| &file.name).collect();
            let left_out = present.iter().filter(|name| bridge::is_resource_name(name) && !kept.contains(name));
            deleted.extend(left_out.map(|name| Arc::from(ampora_redact::text(name))));
        }
        deleted
    }

    /// Returns the managed collectors in the effective configurations of the connected bridges that make a switch.
    async fn reported_collectors(&mut self, switch: &Switch, reports_left: &mut usize) -> Vec<String> {
        let Self { before, after, .. } = *self;
        let Some(group) = switch.group.as_deref() else { return Vec::new() };
        let mut reports = BTreeMap::new();
        visit_members(after, group, |agent| {
            let gets_new_revision =
                || AgentImpact::of(before, after, agent).revision().is_some_and(|spec| spec.id == switch.to);
            if agent.rollout_history.spec == switch.from && after.session_valid(agent) && gets_new_revision() {
                reports.insert(agent.effective, agent.body_node);
            }
        })
        .await;
        let mut names = Vec::new();
        for (hash, body_node) in reports {
            let managed = match hash {
                Some(hash) if *reports_left > 0 => managed_collectors(self.bodies, hash, body_node).await,
                Some(_) | None => None,
            };
            *reports_left = reports_left.saturating_sub(1);
            self.notes.extend(managed.is_none().then(|| {
                format!(
                    "the collectors of a bridge in {group} are not known, so it may delete some that are not listed"
                )
            }));
            names.extend(managed.into_iter().flatten());
        }
        names
    }

    /// Returns a diff for the most common switch of each group, sorted by group.
    async fn diffs(&mut self, switches: &[&Switch]) -> Vec<GroupDiff> {
        let mut diffs = Vec::new();
        let mut groups = BTreeSet::new();
        for switch in switches {
            let Some(group) = switch.group.as_ref().filter(|group| groups.insert(*group)) else { continue };
            if groups.len() > DIFFS_MAX {
                continue;
            }
            let Some(to) = self.spec(switch.to) else { continue };
            let from = switch.from.and_then(|id| self.spec(id));
            if switch.from.is_some() && from.is_none() {
                continue;
            }
            let text = self.diff(from, to).await.unwrap_or_default();
            diffs.extend((!text.is_empty()).then(|| GroupDiff { group: Arc::clone(group), text }));
        }
        if groups.len() > DIFFS_MAX {
            self.notes.insert(format!("diffs are shown for only {DIFFS_MAX} of {} groups", groups.len()));
        }
        diffs.sort_by(|a, b| a.group.cmp(&b.group));
        diffs
    }

    /// Returns the diffs of the stored files, below a line for each variable, part and collector that changes.
    async fn diff(&mut self, from: Option<&RevisionSpec>, to: &RevisionSpec) -> Option<String> {
        let mut text = String::new();
        if !self.hides_values {
            let changed = to
                .variables
                .iter()
                .filter(|(name, new)| from.and_then(|spec| spec.variables.get(*name)).is_some_and(|old| old != *new));
            text.extend(changed.map(|(name, _)| format!("# variable {name} changed\n")));
        }
        let secrets = to.reference.secrets().filter(|(name, new)| {
            from.is_some_and(|from| from.reference.uses_secret(name) && from.reference.secret(name) != *new)
        });
        let secrets: BTreeSet<_> = secrets.map(|(name, _)| name).collect();
        text.extend(secrets.into_iter().map(|name| format!("# secret {name} changed\n")));
        let [had, gets] = [from, Some(to)].map(|spec| spec?.reference.collector());
        text.extend(
            (had != gets).then(|| format!("# collector {} -> {}\n", collectors::text(had), collectors::text(gets))),
        );
        let [old, new] =
            [from, Some(to)].map(|spec| spec.map(|spec| Layer::of_spec(spec, |_, _| true)).unwrap_or_default());
        text += &self.compare(old.first(), new.first()).await?;
        let mut unpaired: Vec<_> =
            from.iter().flat_map(|spec| spec.reference.parts()).zip(old.iter().skip(1)).collect();
        for (part, layer) in to.reference.parts().iter().zip(new.iter().skip(1)) {
            let name = &part.configuration;
            let position = unpaired.iter().position(|(old, _)| old.configuration == *name);
            let is_kept = |old: &Part| to.reference.parts().iter().any(|part| part.configuration == old.configuration);
            let has_moved_forward = unpaired.iter().take(position.unwrap_or(0)).any(|(old, _)| is_kept(old));
            let earlier = position.map(|position| unpaired.remove(position));
            text += &match earlier {
                None => format!("# part {name} added{}\n", scope(part)),
                Some((old, _)) if old.overrides && !part.overrides && old.selector == part.selector => {
                    format!("# part {name} no longer overrides\n")
                }
                Some((old, _)) if scope(old) != scope(part) => format!("# part {name} now applies{}\n", scope(part)),
                Some(_) if has_moved_forward => format!("# part {name} is merged earlier\n"),
                Some(_) => String::new(),
            };
            text += &self.compare(earlier.map(|(_, old)| old), Some(layer)).await?;
        }
        for (part, layer) in unpaired {
            text += &format!("# part {} removed\n", part.configuration);
            text += &self.compare(Some(layer), None).await?;
        }
        Some(text)
    }

    /// Reads the files of a layer for a diff. Without a layer, there are no files.
    async fn diff_side(&mut self, layer: Option<&Layer>) -> Option<DiffSide> {
        let Some(layer) = layer else {
            return Some(DiffSide { label: "/dev/null".to_owned(), files: Files::default() });
        };
        let mut files = self.files(layer.source.template, &layer.name).await?;
        if self.shows_values {
            let stored = files;
            let values = layer.variables.clone();
            let rules = layer.source.rules;
            files = heavy(move || variables::render(&stored, &values, rules).unwrap_or(stored)).await.ok()?;
        }
        Some(DiffSide { label: layer.name.clone(), files })
    }

    /// Returns the diff between the files of two layers.
    async fn compare(&mut self, old: Option<&Layer>, new: Option<&Layer>) -> Option<String> {
        let mut text = String::new();
        let hash = |layer: &Layer| if self.shows_values { layer.source.hash } else { layer.source.template };
        if old.map(hash) == new.map(hash) {
            return Some(text);
        }
        let old_side = self.diff_side(old).await?;
        let new_side = self.diff_side(new).await?;
        self.charge(&[&old_side.files, &new_side.files])?;
        let name = &new.or(old)?.name;
        let limits = self.diff_limits;
        let started = SystemClock.micros();
        let files = heavy(move || compare(&old_side, &new_side, false, limits)).await;
        self.notes.extend(files.is_err().then(|| format!("the files of {name} cannot be compared")));
        for file in files.ok()? {
            text.extend(file.diff);
            self.notes.extend(file.omitted.map(|omission| {
                let reason = if omission == DiffOmission::NotText { "is not text" } else { "is too large" };
                format!("the diff of {name} leaves out a file that {reason}")
            }));
        }
        self.diff_limits.time = limits.time.saturating_sub(SystemClock.elapsed(started));
        self.diff_limits.bytes = limits.bytes.saturating_sub(text.len());
        Some(text)
    }
}

/// Describes the agents that get a part, and its override, as the end of a sentence.
pub(crate) fn scope(part: &Part) -> String {
    let agents = part
        .selector
        .as_ref()
        .map_or_else(|| "all members".into(), |selector| ampora_redact::selector(&selector.source));
    format!(" to {agents}{}", if part.overrides { ", with override" } else { "" })
}

fn version_name(spec: &RevisionSpec) -> String {
    format!("{}@{}", spec.reference.configuration, spec.reference.version)
}

/// Returns the names of the collectors in a bridge's effective configuration that it may delete; `None` if the
/// configuration cannot be read.
async fn managed_collectors(bodies: &dyn Bodies, hash: BodyHash, body_node: NodeId) -> Option<Vec<String>> {
    let files = tokio::time::timeout(REPORT_TIMEOUT, bodies.effective(hash, body_node)).await.ok()?.ok()??;
    let managed =
        move || files.into_iter().filter(|file| bridge::is_managed(&file.body)).map(|file| file.name).collect();
    heavy(managed).await.ok()
}
