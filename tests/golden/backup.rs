//! Golden test of a complete backup file. Later releases must be able to read the backups that operators keep.

use std::sync::Arc;

use ampora_fleet::records::{FleetMeta, LogProgress, MemberNote};
use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Feature;
use ampora_ids::NodeId;
use ampora_storage::backup::{Header, Reader, Writer};
use ampora_time::{FleetTime, WallTime};

use super::{check_bytes, check_coverage, golden_samples, proposals};

const FILE: &str = "backup.txt";

#[test]
fn the_backup_format_is_unchanged() {
    assert_eq!(Feature::newest_level(), Feature::Base.level(), "add a sample of the new level");
    check_level("base", Feature::Base.level());
    check_coverage(FILE, &[], &["base".to_owned()]);
}

fn check_level(name: &str, feature_level: u16) {
    let header = Header {
        id: "5eb1".to_owned(),
        lineage: 7,
        applied_index: 300,
        fleet_time: FleetTime::from_ms(70_000),
        created_at: WallTime::from_ms(1_700_000_000_000),
        node: NodeId(1),
        version: "1.2.3".to_owned(),
        feature_level,
    };
    let meta = FleetMeta { lineage: 7, ..FleetMeta::default() };
    let part = RowKey::BodyPart(proposals::hash(3), 1);
    let mut rows =
        vec![(RowKey::Meta, Row::Meta(Arc::new(meta))), (part, Row::BodyPart(Arc::new(vec![1, 2, 3].into())))];
    let peer = proposals::cluster::peer(2);
    rows.push((RowKey::Peer(peer.id), Row::Peer(Arc::new(peer))));
    let demoted = Row::MemberNote(Arc::new(MemberNote::Demoted));
    rows.push((RowKey::MemberNote(NodeId(2)), demoted));
    let progress = LogProgress { confirmed: vec![(NodeId(2), 300)] };
    rows.push((RowKey::LogProgress, Row::LogProgress(Arc::new(progress))));
    let agent = super::rows::agents().remove(0);
    rows.insert(1, (RowKey::Agent(agent.uid), Row::Agent(Arc::new(agent))));
    let (mut writer, mut bytes) = Writer::begin(&header).unwrap();
    for (key, row) in &rows {
        assert_eq!(writer.row(key, row).unwrap(), None);
    }
    bytes.extend(writer.end().unwrap());
    check_bytes(FILE, name, &bytes);

    let golden = hex::decode(&golden_samples(FILE)[name]).unwrap();
    let mut reader = Reader::open(golden.as_slice()).unwrap();
    assert_eq!(*reader.header(), header);
    assert_eq!(reader.next_rows().expect("readable"), Some(rows));
    assert_eq!(reader.next_rows().expect("readable"), None);
}
