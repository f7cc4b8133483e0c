//! Finds the releases whose [rules](FileRules) a change keeps, and describes the difference if it brings other rules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::changes::{Effect, GroupDiff};
use ampora_base::tasks::heavy;
use ampora_collector::composition::Layer;
use ampora_collector::parts::{Part, merge_leniently};
use ampora_collector::template::{Place, Template};
use ampora_fleet::records::{FileRules, ReleaseRef};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;
use ampora_proto::config::Files;
use ampora_rollouts::impact::Switch;

use crate::diff::{DiffLimits, compare};
use crate::effect::Comparison;
use crate::render::Renderer;
use crate::{ChangeError, hidden};

/// The maximum number of combinations of parts that are compared under two sets of rules.
const COMPARED_MAX: usize = 32;
/// The limits of one such comparison.
const DIFF_LIMITS: DiffLimits = DiffLimits { time: Duration::from_millis(50), bytes: 16 * 1024 };
/// The maximum number of lines of one version that are named for the types of their values.
const RETYPED_MAX: usize = 20;

/// Returns the releases that keep their rules if a group is assigned their inputs again, the most recent first. Under
/// other rules they would have another identity, and `apply` would bring back one that was withdrawn or quarantined. A
/// new group may be one with the same selector under another name.
pub(crate) fn known_releases<'a>(fleet: &'a Fleet, name: &str, selector: Option<&Selector>) -> Vec<&'a ReleaseRef> {
    let group = fleet.group(name).or_else(|| fleet.groups(None).find(|it| Some(&it.selector) == selector));
    let withdrawn = group.and_then(|group| fleet.release(group.withdrawn?)).map(|it| &it.reference);
    let quarantined = fleet.quarantines(group.map_or(name, |group| &group.name)).iter().map(|it| &it.release);
    group.into_iter().flat_map(|group| group.releases()).chain(withdrawn).chain(quarantined).collect()
}

/// Adds a note for each group whose agents change from one set of rules to another, and adds to its diff what that
/// does to their new files. With `hides_values`, the result does not depend on the values of variables.
pub(crate) async fn describe<'a>(
    renderer: &mut Renderer<'_>,
    comparison: &Comparison<'_>,
    switches: impl Iterator<Item = &'a Switch>,
    hides_values: bool,
    effect: &mut Effect,
) {
    let (mut compared, mut notes) = (BTreeSet::new(), BTreeSet::new());
    let release = |id| comparison.after.release(id).or_else(|| comparison.before.release(id));
    for switch in switches {
        let (Some(group), Some(from), Some(to)) = (&switch.group, switch.from.and_then(release), release(switch.to))
        else {
            continue;
        };
        let rules = [from, to].map(|it| it.reference.rules());
        let has_rules = [from, to].iter().all(|it| it.reference.hash != it.reference.template);
        if rules[0] == rules[1] || !has_rules || !compared.insert((group, switch.to, switch.parts[1])) {
            continue;
        }
        let layers = Layer::of_release(to, |index, _| switch.parts[1].contains(index));
        let text = if compared.len() > COMPARED_MAX {
            None
        } else {
            difference(renderer, layers, rules, hides_values).await.ok().flatten()
        };
        let age = if rules[0] < rules[1] { "newer" } else { "older" };
        let consequence = match text {
            Some(text) if text.is_empty() => continue,
            Some(text) => {
                add_diff(
                    effect,
                    group,
                    &format!("# the {age} rules for parts and values make this difference\n{text}"),
                );
                "the diff shows what that changes"
            }
            None => "what that changes is not shown",
        };
        notes.insert(format!("{group} gets the {age} rules for parts and values, and {consequence}"));
    }
    let omitted = notes.len().saturating_sub(COMPARED_MAX);
    effect.notes.extend(notes.into_iter().take(COMPARED_MAX));
    effect.notes.extend((omitted > 0).then(|| format!("further groups get other rules: {omitted}")));
}

fn add_diff(effect: &mut Effect, group: &Arc<str>, text: &str) {
    match effect.diffs.iter_mut().find(|diff| diff.group == *group) {
        Some(diff) if diff.text.contains(text) => {}
        Some(diff) => diff.text += text,
        None => effect.diffs.push(GroupDiff { group: Arc::clone(group), text: text.to_owned() }),
    }
}

/// Compares the files of some layers under two sets of rules. Returns `None` if they cannot be compared.
async fn difference(
    renderer: &mut Renderer<'_>,
    layers: Vec<Layer>,
    rules: [FileRules; 2],
    hides_values: bool,
) -> Result<Option<String>, ChangeError> {
    let mut read = Vec::new();
    for mut layer in layers {
        if hides_values {
            // Any variable may be a number.
            layer.variables.values_mut().for_each(|value| *value = "1".into());
        }
        // The merge could copy a secret by an alias to a harmless key.
        let stored = renderer.template(layer.source.template).await?;
        read.push((layer, hidden::files(stored.clone()).await?, stored));
    }
    let describe = move || {
        let retyped = read.iter().map(|(layer, _, stored)| retyped_lines(layer, stored, rules));
        let mut text = retyped.collect::<Option<String>>()?;
        let merge = |rules| {
            let all = read.iter().map(|(layer, files, _)| Part { rules, ..layer.as_part(files) });
            let all: Vec<_> = all.collect();
            Some(merge_leniently("", all.first()?.files, all.get(1..)?).ok()?.files)
        };
        let labels = rules.map(|rules| format!("merged by rules {}", rules as u8));
        for file in compare(&labels, [&merge(rules[0])?, &merge(rules[1])?], false, DIFF_LIMITS) {
            text += &file.diff?;
        }
        Some(text)
    };
    heavy(describe).await.map_err(ChangeError::unchecked)
}

/// Names the lines of a version on which a value has, or can have, another type under the other rules.
fn retyped_lines(layer: &Layer, files: &Files, rules: [FileRules; 2]) -> Option<String> {
    let fill = |rules| Template::new(files, rules)?.with_variables(&layer.variables)?.fill(|_, _| Some("1"));
    let (old, new, mut places) = (fill(rules[0]).ok()?, fill(rules[1]).ok()?, Vec::new());
    for (old, new) in old.iter().zip(&new) {
        let lines = old.body.split(|byte| *byte == b'\n').zip(new.body.split(|byte| *byte == b'\n')).zip(1..);
        places
            .extend(lines.filter(|((old, new), _)| old != new).map(|(_, line)| Place { file: new.name.clone(), line }));
    }
    let source = if rules[0] < rules[1] { "its setting" } else { "its spelling" };
    let omitted = places.len().saturating_sub(RETYPED_MAX);
    let line = |place| format!("# the value on {place} in {} takes its type from {source}\n", layer.name);
    let rest = (omitted > 0).then(|| format!("# so do the values on further lines: {omitted}\n"));
    Some(places.iter().take(RETYPED_MAX).map(line).chain(rest).collect())
}
