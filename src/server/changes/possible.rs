//! Lists every combination of parts that an agent could have, whether a member has it now or not.
//!
//! Approval and policies check all of them, because an agent can enroll or change its labels without any change of its
//! group.

use ampora_collector::composition::Layer;
use ampora_fleet::records::{Group, Part, RevisionSpec, TemporaryPart};
use ampora_fleet::selector::Selector;

/// The layers that one possible agent has without a change, and with it.
#[derive(Clone)]
pub(crate) struct LayerChange {
    /// `None` if there is no earlier revision.
    pub(crate) had: Option<Vec<Layer>>,
    pub(crate) wanted: Vec<Layer>,
}

/// Returns one *step* for each possible agent: its layers under the `earlier` group and revision, and under the new
/// ones.
///
/// Returns `None` if there are more than [`Selector::SETS_MAX`].
pub(crate) fn layer_changes(
    earlier: Option<(&Group, &RevisionSpec)>,
    (group, spec): (&Group, &RevisionSpec),
) -> Option<Vec<LayerChange>> {
    let specs = earlier.map(|(_, spec)| spec).into_iter().chain([spec]);
    let parts =
        specs.flat_map(|spec| spec.reference.parts()).chain(group.temporary.iter().map(|temporary| &temporary.part));
    let has = |matched: &[&Selector], part: &Part| part.selector.as_ref().is_none_or(|own| matched.contains(&own));
    // A possible agent is a set of selectors that it matches, and a set of temporary parts that it has at one moment.
    let sets = Selector::possible_sets(parts.flat_map(|part| &part.selector))?;
    let mut agents: Vec<_> = sets.into_iter().map(|matched| (matched, Vec::<&TemporaryPart>::new())).collect();
    for part in &group.temporary {
        let mut added: Vec<_> = agents.iter().filter(|(matched, _)| has(matched, &part.part)).cloned().collect();
        added.iter_mut().for_each(|(_, temporary)| temporary.push(part));
        agents.extend(added);
        (agents.len() <= Selector::SETS_MAX).then_some(())?;
    }
    let steps = agents.iter().map(|(matched, temporary)| {
        let layers = |(group, spec): (&Group, &RevisionSpec)| {
            let mut layers = Layer::of_spec(spec, |_, part| has(matched, part));
            layers.extend(
                temporary
                    .iter()
                    .filter(|temporary| group.has_temporary_part(temporary))
                    .map(|temporary| Layer::of_temporary(temporary)),
            );
            layers
        };
        LayerChange { had: earlier.map(layers), wanted: layers((group, spec)) }
    });
    Some(steps.collect())
}
