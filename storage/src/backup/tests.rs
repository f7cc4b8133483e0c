//! Tests that arbitrary rows can be read back and that any changed byte is detected.
#![expect(clippy::wildcard_enum_match_arm, reason = "an error that a test does not name fails it")]

use std::sync::Arc;

use ampora_fleet::records::{AuditHead, FleetMeta};
use ampora_fleet::rows::Row;
use ampora_ids::ConfigHash;
use ampora_time::{FleetTime, WallTime};
use proptest::prelude::*;

use super::*;

fn header() -> Header {
    Header {
        id: "5eb1".to_owned(),
        lineage: 7,
        applied_index: 300,
        fleet_time: FleetTime::from_ms(5),
        created_at: WallTime::from_ms(1_700_000_000_000),
        node: NodeId(1),
        version: "1.2.3".to_owned(),
        feature_level: Feature::newest_level(),
    }
}

fn encode_backup(header: &Header, rows: &[(RowKey, Row)]) -> Vec<u8> {
    let (mut writer, mut bytes) = Writer::begin(header).unwrap();
    for (key, row) in rows {
        bytes.extend(writer.row(key, row).unwrap().unwrap_or_default());
    }
    bytes.extend(writer.end().unwrap());
    bytes
}

fn read(bytes: &[u8]) -> Result<(Vec<(RowKey, Row)>, Summary), BackupError> {
    let mut reader = Reader::open(bytes)?;
    let mut rows = Vec::new();
    while let Some(chunk) = reader.next_rows()? {
        rows.extend(chunk);
    }
    Ok((rows, reader.summary()?))
}

fn row() -> impl Strategy<Value = (RowKey, Row)> {
    let part = (any::<u8>(), any::<u16>(), 0..300_000_usize).prop_map(|(hash, part, bytes)| {
        let key = RowKey::BodyPart(ConfigHash([hash; 32]), part);
        (key, Row::BodyPart(Arc::new(vec![hash; bytes].into())))
    });
    let meta = any::<u64>().prop_map(FleetTime::from_ms).prop_map(|fleet_time| {
        let meta = FleetMeta { fleet_time, ..FleetMeta::default() };
        (RowKey::Meta, Row::Meta(Arc::new(meta)))
    });
    let head = any::<u64>().prop_map(|last| {
        let head = AuditHead { last, ..AuditHead::default() };
        (RowKey::AuditHead, Row::AuditHead(Arc::new(head)))
    });
    prop_oneof![1 => part, 4 => meta, 4 => head]
}

fn sample_rows() -> Vec<(RowKey, Row)> {
    let meta = Row::Meta(Arc::new(FleetMeta::default()));
    let part = RowKey::BodyPart(ConfigHash([1; 32]), 0);
    vec![(RowKey::Meta, meta), (part, Row::BodyPart(Arc::new(vec![9; 40].into())))]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn written_rows_are_read_back_and_counted(rows in prop::collection::vec(row(), 0..20)) {
        let bytes = encode_backup(&header(), &rows);
        let (read_back, summary) = read(&bytes).unwrap();
        prop_assert_eq!(&read_back, &rows);
        let counted: u64 = summary.rows.iter().map(|(_, count)| count).sum();
        prop_assert_eq!(counted, rows.len() as u64);
        prop_assert_eq!(summary.bytes, bytes.len() as u64);
    }

    /// Reading arbitrary bytes terminates, and fails unless they are a valid backup.
    #[test]
    fn arbitrary_bytes_are_rejected(bytes in prop::collection::vec(any::<u8>(), 0..400), with_prefix in any::<bool>()) {
        let mut file = if with_prefix { encode_backup(&header(), &sample_rows()) } else { Vec::new() };
        file.truncate(file.len() / 2);
        file.extend(bytes);
        prop_assert!(read(&file).is_err());
    }
}

#[test]
fn every_flipped_bit_and_truncation_is_reported_with_its_position() {
    let bytes = encode_backup(&header(), &sample_rows());
    assert_eq!(read(&bytes).unwrap().0, sample_rows());
    for index in 0..bytes.len() {
        for bit in 0..8 {
            let mut flipped = bytes.clone();
            flipped[index] ^= 1 << bit;
            let Err(error) = read(&flipped) else { panic!("bit {bit} of byte {index}") };
            let position = match &error {
                BackupError::Damaged { offset, .. } | BackupError::Truncated { offset } => *offset,
                BackupError::NotABackup => 0,
                BackupError::RetiredFormat | BackupError::NewerFormat { .. } => 16,
                other => panic!("{other}"),
            };
            assert!(position <= bytes.len() as u64, "{error}");
        }
        let error = read(&bytes[..index]).expect_err("a truncated backup should be rejected");
        match error {
            BackupError::NotABackup => assert_eq!(index, 0),
            BackupError::Truncated { offset } => assert_eq!(offset, index as u64),
            other => panic!("truncated at {index}: {other}"),
        }
    }
    let extended = [bytes.as_slice(), b"\n"].concat();
    let message = read(&extended).expect_err("trailing data should be rejected").to_string();
    assert!(message.contains("there is data after its end"), "{message}");
}

#[test]
fn newer_and_foreign_files_are_reported_as_such() {
    let error_for = |bytes: &[u8]| read(bytes).expect_err("the backup should be rejected").to_string();
    assert_eq!(error_for(b"PK\x03\x04 something else"), "it is not a backup of ampora");
    let mut newer = encode_backup(&header(), &sample_rows());
    // byte 19 is the last byte of the format version
    newer[19] = 4;
    assert_eq!(error_for(&newer), "it has backup format 4, this program reads up to 3: use a newer ampora");
    let newer_header = Header { version: "9.0.0".to_owned(), feature_level: Feature::newest_level() + 1, ..header() };
    let message = error_for(&encode_backup(&newer_header, &sample_rows()));
    let expected = format!("by ampora 9.0.0 at feature level {}", Feature::newest_level() + 1);
    assert!(message.contains(&expected), "{message}");
}

#[test]
fn a_backup_of_the_retired_format_is_refused_with_the_steps_to_take() {
    let message = read(b"ampora backup\r\n\x1a\0\0\0\x01H").unwrap_err().to_string();
    assert!(message.contains("backup save") && message.contains("backup restore"), "{message}");
}

/// Each swapped chunk still has a valid checksum, so only the hash of the whole backup detects the swap.
#[test]
fn swapped_chunks_are_detected() {
    let part = |part| {
        let key = RowKey::BodyPart(ConfigHash([1; 32]), part);
        (key, Row::BodyPart(Arc::new(vec![9; 200_000].into())))
    };
    let (mut writer, mut bytes) = Writer::begin(&header()).unwrap();
    let mut chunks = Vec::new();
    for (key, row) in [part(0), part(1), part(2)] {
        chunks.extend(writer.row(&key, &row).unwrap());
    }
    let last = writer.end().unwrap();
    assert_eq!(chunks.len(), 2, "the third row should be written by `end`");
    let in_order = [&bytes[..], &chunks.concat(), &last].concat();
    assert_eq!(read(&in_order).unwrap().0.len(), 3);
    chunks.reverse();
    bytes.extend([chunks.concat(), last].concat());
    let message = read(&bytes).map(drop).expect_err("the backup should be rejected").to_string();
    assert!(message.contains("SHA-256"), "{message}");
}

/// A chunk that claims a length of 4 GiB is rejected before any memory is allocated for it.
#[test]
fn malicious_lengths_are_rejected_before_the_chunk_is_read() {
    let mut bytes = encode_backup(&header(), &sample_rows());
    // keep only the magic bytes and the format version
    bytes.truncate(20);
    bytes.extend([b'H', 0xff, 0xff, 0xff, 0xff, 0]);
    let message = read(&bytes).expect_err("the backup should be rejected").to_string();
    assert_eq!(message, "it is damaged at byte 20: a chunk is longer than allowed");
}
