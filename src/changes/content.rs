//! Describes what a change does to the files of agents: their differences, the places to which they send data, and the
//! collectors that a bridge deletes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::tasks::heavy;
use ampora_collector::destinations::{self, Destinations};
use ampora_collector::{bridge, variables};
use ampora_proto::config::Files;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::{BodyHash, ConfigHash, NodeId, ReleaseId};
use ampora_raft::records::{ConfigKind, Release};
use ampora_rest::changes::{Effect, GroupDiff};
use ampora_rest::configurations::DiffOmission;
use ampora_rollouts::impact::{AgentImpact, Impact, Switch};
use ampora_view::redact;

use crate::diff::{DiffLimits, compare};
use crate::members::visit_members;
use crate::versions::read_files;
use crate::{Bodies, hidden};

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

/// Fills `destinations`, `diffs` and `deleted_collectors` of `effect`, and adds a note for whatever cannot be read or
/// exceeds a limit.
///
/// `new_files` holds the versions that are not stored yet. No diff shows the value of a variable. With `hides_values`,
/// the result does not even depend on such a value, or on a secret in the files.
pub(crate) async fn describe(
    bodies: &dyn Bodies,
    before: &Fleet,
    after: &Fleet,
    impact: &Impact,
    new_files: &BTreeMap<ConfigHash, Files>,
    hides_values: bool,
    effect: &mut Effect,
) {
    // If a limit is reached, the switches of the most agents have been described.
    let mut switches: Vec<_> = impact.switches.iter().collect();
    switches.sort_by_key(|(_, agents)| Reverse(**agents));
    let switches: Vec<_> = switches.into_iter().map(|(switch, _)| switch).collect();
    let mut reader = Reader {
        bodies,
        fleets: [before, after],
        new_files,
        hides_values,
        templates: BTreeMap::new(),
        destinations: BTreeMap::new(),
        bytes_left: EXAMINED_BYTES_MAX,
        notes: BTreeSet::new(),
    };
    let [added, removed] = reader.compare_destinations(&switches).await;
    effect.destinations.added = reader.limited(added, "added destinations");
    effect.destinations.removed = reader.limited(removed, "removed destinations");
    let deleted = reader.deleted_collectors(&switches).await;
    effect.deleted_collectors = reader.limited(deleted, "deleted collectors");
    effect.diffs = reader.diffs(&switches).await;
    let omitted = reader.notes.len().saturating_sub(NOTES_MAX);
    effect.notes.extend(reader.notes.into_iter().take(NOTES_MAX));
    effect.notes.extend((omitted > 0).then(|| format!("further notes are left out: {omitted}")));
}

/// Reads the releases of one change, each once, and notes what it cannot read.
struct Reader<'a> {
    bodies: &'a dyn Bodies,
    /// The fleet before and after the change.
    fleets: [&'a Fleet; 2],
    new_files: &'a BTreeMap<ConfigHash, Files>,
    hides_values: bool,
    templates: BTreeMap<ConfigHash, Option<Files>>,
    destinations: BTreeMap<ReleaseId, Option<Arc<Destinations>>>,
    bytes_left: usize,
    notes: BTreeSet<String>,
}

impl<'a> Reader<'a> {
    fn release(&mut self, id: ReleaseId) -> Option<&'a Release> {
        let [before, after] = self.fleets;
        let release = after.release(id).or_else(|| before.release(id));
        if release.is_none() {
            self.notes.insert("some agents run a version that has been deleted, so it is not compared".to_owned());
        }
        release.map(Arc::as_ref)
    }

    /// Returns the stored files of a release; redacted, if values are hidden.
    async fn template(&mut self, release: &Release) -> Option<Files> {
        let hash = release.reference.template;
        if let Some(known) = self.templates.get(&hash) {
            return known.clone();
        }
        self.charge(&[])?;
        let mut files = match self.new_files.get(&hash) {
            Some(files) => Some(files.clone()),
            None => read_files(self.bodies, hash).await.ok(),
        };
        if let Some(plain) = files.take_if(|_| self.hides_values) {
            files = hidden::files(plain).await.ok();
        }
        if files.is_none() {
            self.notes.insert(format!("the files of {} cannot be read, so they are not compared", label(release)));
        }
        let files = files.filter(|files| self.charge(&[files]).is_some());
        self.templates.insert(hash, files.clone());
        files
    }

    /// Counts files as examined. Returns `None` if the limit had been reached before.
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
    async fn compare_destinations(&mut self, switches: &[&Switch]) -> [BTreeSet<String>; 2] {
        let (mut added, mut removed) = (BTreeSet::new(), BTreeSet::new());
        for &&Switch { from, to, .. } in switches {
            let (Some(new), Some(release)) = (self.destinations_of(to).await, self.release(to)) else { continue };
            // Without the old destinations, any of the new ones may be an addition.
            let old = match from {
                Some(from) => self.destinations_of(from).await.unwrap_or_default(),
                None => Arc::default(),
            };
            added.extend(new.addresses.difference(&old.addresses).cloned());
            removed.extend(old.addresses.difference(&new.addresses).cloned());
            let name = label(release);
            let unknown = new.unknown.difference(&old.unknown).take(NOTES_MAX);
            self.notes.extend(unknown.map(|id| format!("the destination of the exporter {id} in {name} is not known")));
            self.notes.extend(new.is_incomplete.then(|| format!("{name} may have destinations that are not listed")));
        }
        [added, removed]
    }

    async fn destinations_of(&mut self, id: ReleaseId) -> Option<Arc<Destinations>> {
        if let Some(known) = self.destinations.get(&id) {
            return known.clone();
        }
        let release = self.release(id)?;
        let template = self.template(release).await?;
        self.charge(&[&template])?;
        let values = (!self.hides_values).then(|| release.variables.clone());
        let found = heavy(move || {
            let files = values.map_or(Ok(template.clone()), |values| variables::render(&template, &values));
            files.ok().map(|files| Arc::new(destinations::of(&files)))
        });
        let found = found.await.ok().flatten();
        self.notes.extend(found.is_none().then(|| format!("the destinations of {} cannot be read", label(release))));
        self.destinations.insert(id, found.clone());
        found
    }

    /// Returns the collectors that bridges have, and for which their new release has no file.
    async fn deleted_collectors(&mut self, switches: &[&Switch]) -> BTreeSet<Arc<str>> {
        let (mut deleted, mut reports_left) = (BTreeSet::new(), REPORTS_MAX);
        for switch in switches {
            let Some(to) = self.release(switch.to) else { continue };
            if to.reference.synopsis.kind != ConfigKind::Bridge {
                continue;
            }
            let Some(kept) = self.template(to).await else { continue };
            // A bridge also deletes the managed collectors that someone else has created.
            let mut present = self.reported_collectors(switch, &mut reports_left).await;
            if let Some(from) = switch.from.and_then(|from| self.release(from)) {
                present.extend(self.template(from).await.iter().flatten().map(|file| file.name.clone()));
            }
            let kept: BTreeSet<_> = kept.iter().map(|file| &file.name).collect();
            let left_out = present.iter().filter(|name| bridge::is_resource_name(name) && !kept.contains(name));
            deleted.extend(left_out.map(|name| Arc::from(redact::text(name))));
        }
        deleted
    }

    /// Returns the managed collectors in the effective configurations of the connected bridges that make a switch.
    async fn reported_collectors(&mut self, switch: &Switch, reports_left: &mut usize) -> Vec<String> {
        let ([before, after], group) = (self.fleets, switch.group.as_deref().unwrap_or_default());
        let mut reports = BTreeMap::new();
        visit_members(after, group, |agent| {
            let gets_it = || AgentImpact::of(before, after, agent).release().is_some_and(|it| it.id == switch.to);
            if agent.course.release == switch.from && after.session_valid(agent) && gets_it() {
                reports.insert(agent.effective, agent.home);
            }
        })
        .await;
        let mut names = Vec::new();
        for (hash, home) in reports {
            let managed = match hash.filter(|_| *reports_left > 0) {
                Some(hash) => managed_collectors(self.bodies, hash, home).await,
                None => None,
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
        let (mut diffs, mut groups, mut limits) = (Vec::new(), BTreeSet::new(), DIFF_LIMITS);
        for switch in switches {
            let Some(group) = switch.group.as_ref().filter(|group| groups.insert(*group)) else { continue };
            if groups.len() > DIFFS_MAX {
                continue;
            }
            let started = SystemClock.micros();
            let text = self.diff(switch, limits).await.unwrap_or_default();
            limits.time = limits.time.saturating_sub(SystemClock.elapsed(started));
            limits.bytes = limits.bytes.saturating_sub(text.len());
            diffs.extend((!text.is_empty()).then(|| GroupDiff { group: Arc::clone(group), text }));
        }
        if groups.len() > DIFFS_MAX {
            self.notes.insert(format!("diffs are shown for only {DIFFS_MAX} of {} groups", groups.len()));
        }
        diffs.sort_by(|a, b| a.group.cmp(&b.group));
        diffs
    }

    /// Returns the diff of the stored files, below a line for each variable whose value changes.
    async fn diff(&mut self, switch: &Switch, limits: DiffLimits) -> Option<String> {
        let to = self.release(switch.to)?;
        let new = self.template(to).await?;
        let (mut text, mut labels, mut old) = (String::new(), ["/dev/null".to_owned(), label(to)], Files::default());
        if let Some(from) = switch.from {
            let from = self.release(from)?;
            (labels[0], old) = (label(from), self.template(from).await?);
            let values = to.variables.iter().filter(|_| !self.hides_values);
            let changed = values.filter(|(name, value)| from.variables.get(*name).is_some_and(|old| old != *value));
            text.extend(changed.map(|(name, _)| format!("# variable {name} changed\n")));
        }
        self.charge(&[&old, &new])?;
        let files = heavy(move || compare(&labels, [&old, &new], false, limits)).await;
        let name = label(to);
        self.notes.extend(files.is_err().then(|| format!("the files of {name} cannot be compared")));
        for file in files.ok()? {
            text.extend(file.diff);
            self.notes.extend(file.omitted.map(|omission| {
                let reason = if omission == DiffOmission::NotText { "is not text" } else { "is too large" };
                format!("the diff of {name} leaves out a file that {reason}")
            }));
        }
        Some(text)
    }
}

fn label(release: &Release) -> String {
    format!("{}@{}", release.reference.configuration, release.reference.version)
}

/// Returns the names of the collectors in a bridge's effective configuration that it may delete; `None` if the
/// configuration cannot be read.
async fn managed_collectors(bodies: &dyn Bodies, hash: BodyHash, home: NodeId) -> Option<Vec<String>> {
    let files = tokio::time::timeout(REPORT_TIMEOUT, bodies.effective(hash, home)).await.ok()?.ok()??;
    let managed =
        move || files.into_iter().filter(|file| bridge::is_managed(&file.body)).map(|file| file.name).collect();
    heavy(managed).await.ok()
}
