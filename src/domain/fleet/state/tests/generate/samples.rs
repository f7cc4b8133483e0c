//! Generates samples and taps.

use ampora_flow::Signal;
use ampora_ids::BodyHash;

use super::changes::name;
use super::*;
use crate::proposal::{MoveSamples, SampleStep, SampleUse, TakeSample, UseSample};
use crate::records::{GroupTaps, RevisionVolume, Tap, TapShape, VolumeFigure};

fn taps() -> impl Strategy<Value = Vec<Tap>> {
    let shape =
        prop::sample::select(vec![TapShape::Standing, TapShape::Temporary { signal: Signal::Logs, has_forward: true }]);
    let tap =
        |(agent, shape)| Tap { agent, components: BodyHash::of(b""), shape, credential_tag: [0; 4], collector: [0; 4] };
    vec((agent(), shape).prop_map(tap), 0..5)
}

pub(super) fn proposals() -> impl Strategy<Value = Proposal> {
    let before = VolumeFigure { records: 1, bytes: None, minutes: 1 };
    let step = prop_oneof![
        text().prop_map(SampleStep::Close),
        text().prop_map(SampleStep::Remove),
        (name(), taps()).prop_map(|(group, taps)| SampleStep::SetTaps(GroupTaps { group, taps, failure: None })),
        (name(), 0..3_u32, number()).prop_map(move |(group, revision, id)| {
            SampleStep::NoteVolume(group, revision, RevisionVolume { rollout: RolloutId(id), before, after: None })
        }),
    ];
    let purpose = prop::sample::select(vec![SampleUse::Read, SampleUse::SaveRaw, SampleUse::Delete]);
    prop_oneof![
        (text(), name(), taps(), 0..400_u32).prop_map(|(id, group, taps, seconds)| {
            TakeSample { id, group, signal: Signal::Logs, taps, node: NodeId(1), wanted_records: 10, seconds }.into()
        }),
        (text(), purpose).prop_map(|(id, purpose)| UseSample { id, purpose }.into()),
        vec(step, 0..4).prop_map(|steps| MoveSamples { steps }.into()),
    ]
}
