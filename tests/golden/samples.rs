//! Golden samples of taps, samples and volume.

use ampora_fleet::proposal::{MoveSamples, Proposal, SampleStep, SampleUse, TakeSample, UseSample};
use ampora_fleet::records::{GroupTaps, RevisionVolume, Sample, Tap, TapShape, VolumeFigure};
use ampora_fleet::rows::Row;
use ampora_flow::Signal;
use ampora_ids::{BodyHash, InstanceUid, NodeId, RevisionSpecId, RolloutId};
use ampora_time::{FleetTime, WallTime};

pub(super) const VOLUME: RevisionVolume = RevisionVolume {
    rollout: RolloutId(9),
    before: VolumeFigure { records: 300, bytes: None, minutes: 5 },
    after: Some(VolumeFigure { records: 200, bytes: Some(4000), minutes: 1 }),
};

pub(super) fn taps() -> GroupTaps {
    let shapes = [TapShape::Standing, TapShape::Temporary { signal: Signal::Logs, has_forward: true }];
    let (agent, components) = (InstanceUid::from_u128(1), BodyHash::of(b"components"));
    let taps =
        shapes.map(|shape| Tap { agent, components, shape, credential_tag: [1, 2, 3, 4], collector: [5; 4] }).into();
    GroupTaps { group: "edge".into(), taps, failure: Some((RevisionSpecId([4; 16]), "no".into())) }
}

fn take() -> TakeSample {
    let (id, GroupTaps { group, taps, .. }) = ("3f9a02c1".into(), taps());
    TakeSample { id, group, signal: Signal::Logs, taps, node: NodeId(2), wanted_records: 2000, seconds: 60 }
}

pub(super) fn proposals() -> Vec<Proposal> {
    let steps = vec![
        SampleStep::Close(take().id),
        SampleStep::Remove(take().id),
        SampleStep::SetTaps(taps()),
        SampleStep::NoteVolume("edge".into(), 7, VOLUME),
    ];
    let uses = [SampleUse::Read, SampleUse::Save, SampleUse::SaveRaw, SampleUse::Delete];
    let others = [take().into(), MoveSamples { steps }.into()];
    uses.into_iter().map(|purpose| UseSample { id: take().id, purpose }.into()).chain(others).collect()
}

pub(super) fn rows() -> [Row; 2] {
    let TakeSample { id, group, signal, taps: opened, node, wanted_records, seconds } = take();
    let (opened_at, taken_at) = (FleetTime::from_ms(3), WallTime::from_ms(4));
    let (team, taken_by) = (Some("pay".into()), "ann".into());
    let sample = Sample {
        id,
        group,
        team,
        signal,
        taps: opened,
        node,
        wanted_records,
        seconds,
        is_open: true,
        opened_at,
        taken_at,
        taken_by,
    };
    [Row::Taps(taps().into()), Row::Sample(sample.into())]
}
