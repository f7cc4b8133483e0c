//! Golden samples of taps, samples and volume.

use ampora_fleet::proposal::{
    Change, Edit, MoveSamples, Observe, Proposal, SampleStep, SampleUse, TakeSample, UseSample,
};
use ampora_fleet::records::{GroupTaps, HashKey, Overlay, RevisionVolume, Sample, Source, Tap, TapShape, VolumeFigure};
use ampora_fleet::rows::Row;
use ampora_flow::Signal;
use ampora_ids::{BodyHash, ConfigHash, InstanceUid, NodeId, ReleaseId, RolloutId};
use ampora_time::{FleetTime, WallTime};

pub(super) const VOLUME: RevisionVolume = RevisionVolume {
    rollout: RolloutId(9),
    before: VolumeFigure { records: 300, bytes: None, minutes: 5 },
    after: Some(VolumeFigure { records: 200, bytes: Some(4000), minutes: 1 }),
};

fn taps() -> GroupTaps {
    let shapes = [TapShape::Standing, TapShape::Temporary { signal: Signal::Logs, has_forward: true }];
    let (agent, components) = (InstanceUid::from_u128(1), BodyHash::of(b"components"));
    let taps =
        shapes.map(|shape| Tap { agent, components, shape, credential_tag: [1, 2, 3, 4], collector: [5; 4] }).into();
    GroupTaps { group: "edge".into(), taps, failure: Some((ReleaseId([4; 16]), "no".into())) }
}

fn take() -> TakeSample {
    let (id, GroupTaps { group, taps, .. }) = ("3f9a02c1".into(), taps());
    TakeSample { id, group, signal: Signal::Logs, taps, node: NodeId(2), wanted: 2000, seconds: 60 }
}

pub(super) fn proposals() -> Vec<Proposal> {
    let steps = vec![
        SampleStep::Close(take().id),
        SampleStep::Remove(take().id),
        SampleStep::SetTaps(taps()),
        SampleStep::NoteVolume("edge".into(), 7, VOLUME),
    ];
    let edits = vec![Edit::Observe(Observe { group: "edge".into(), volume: Some(true), samples: None })];
    let uses = [SampleUse::Read, SampleUse::Save, SampleUse::SaveRaw, SampleUse::Delete];
    let others = [take().into(), MoveSamples { steps }.into(), Change { edits, ..Change::default() }.into()];
    uses.into_iter().map(|purpose| UseSample { id: take().id, purpose }.into()).chain(others).collect()
}

pub(super) fn rows() -> [Row; 2] {
    let TakeSample { id, group, signal, taps: opened, node, wanted, seconds } = take();
    let (opened_at, taken_at) = (FleetTime::from_ms(3), WallTime::from_ms(4));
    let (team, taken_by) = (Some("pay".into()), "ann".into());
    let sample = Sample {
        id,
        group,
        team,
        signal,
        taps: opened,
        node,
        wanted,
        seconds,
        is_open: true,
        opened_at,
        taken_at,
        taken_by,
    };
    [Row::Taps(taps().into()), Row::Sample(sample.into())]
}

/// Returns the records of earlier releases, with the fields that they have gained.
pub(super) fn counted_and_tapped() -> (Source, Overlay) {
    let source = Source { counts_volume: true, ..Source::fixed(ConfigHash([1; 32]), ConfigHash([2; 32])) };
    let (key, tap) = (HashKey([5; 32]), taps().taps.pop());
    (source, Overlay { key, parts: Vec::new(), failure: None, was_failing: false, sent: Vec::new(), tap })
}
