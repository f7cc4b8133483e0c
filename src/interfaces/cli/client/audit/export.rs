//! `ampora admin audit export`: prints records as JSON lines and verifies their hashes locally.
//!
//! Audit records form a hash chain: each record contains the hash of the record before it.

use std::io::Write;

use ampora_api_types::audit::{AuditItem, AuditQuery, LIST_AUDIT};
use ampora_fleet::records::{AuditRecord, AuditSubject};
use ampora_time::{DeadlineTime, WallTime};
use serde_json::Value;

use crate::client::CommandContext;
use crate::client::args::TimeRangeArgs;
use crate::client::error::ClientError;
use crate::{CliError, print_bytes};

/// The number of records that one request fetches.
const PAGE_ITEMS: u32 = 500;

/// Maximum number of errors listed; the rest are only counted.
const ERRORS_MAX: usize = 20;

/// Exports the records one page at a time, so that a long chain is never held in memory.
pub(super) async fn run(
    context: &CommandContext,
    TimeRangeArgs { since, until }: TimeRangeArgs,
) -> Result<(), CliError> {
    let mut verifier = ChainVerifier::default();
    let mut query = AuditQuery { since, until, limit: Some(PAGE_ITEMS.to_string()), ..AuditQuery::default() };
    loop {
        let mut page = context.client.call(LIST_AUDIT.call().query(&query)).await?;
        page.body.items.iter().for_each(|item| verifier.check(item));
        let mut lines = Vec::new();
        // The export keeps the fields that this version does not know.
        for item in page.json["items"].as_array_mut().into_iter().flatten() {
            // Omit the agent's name: it can change, and two exports of a record must be equal.
            item.as_object_mut().and_then(|fields| fields.remove("agent_name"));
            writeln!(lines, "{item}").map_err(CliError::Output)?;
        }
        print_bytes(&lines)?;
        if page.body.r#continue.is_none() || page.body.r#continue == query.r#continue {
            break;
        }
        query.r#continue = page.body.r#continue;
    }
    verifier.finish().map_err(Into::into)
}

/// Verifies a chain of records, newest first.
#[derive(Debug, Default)]
struct ChainVerifier {
    /// The sequence number of the record that was checked last, and the hash that it expects its predecessor to have.
    last_checked: Option<(u64, [u8; 32])>,
    errors: Vec<String>,
    error_count: usize,
}

impl ChainVerifier {
    fn check(&mut self, item: &AuditItem) {
        let Some(record) = parse_record(item) else {
            self.last_checked = None;
            let reason = match item {
                AuditItem::Damaged(damaged) => Value::from(damaged.damaged.as_str()),
                AuditItem::Record(_) => Value::Null,
            };
            let seq = super::seq(item);
            return self.add_error(format!("record {seq} cannot be read: {reason}"));
        };
        if record.digest() != record.hash {
            self.add_error(format!("record {}: the content does not match its hash", record.seq));
        }
        // A filter may leave gaps, so only adjacent records are compared.
        if let Some((newer_seq, expected_hash)) = self.last_checked
            && record.seq.checked_add(1) == Some(newer_seq)
            && expected_hash != record.hash
        {
            self.add_error(format!("record {newer_seq} does not follow the record before it"));
        }
        self.last_checked = Some((record.seq, record.previous));
    }

    fn add_error(&mut self, message: String) {
        self.error_count += 1;
        if self.errors.len() < ERRORS_MAX {
            self.errors.push(message);
        }
    }

    fn finish(self) -> Result<(), ClientError> {
        if self.error_count == 0 {
            return Ok(());
        }
        let mut text = self.errors.join("\n");
        let unlisted_count = self.error_count - self.errors.len();
        if unlisted_count > 0 {
            text.push_str(&format!("\nand {unlisted_count} more"));
        }
        Err(ClientError::Audit(text))
    }
}

/// Restores the record that the node hashed. Returns `None` if it is damaged or has a malformed hash.
fn parse_record(item: &AuditItem) -> Option<AuditRecord> {
    let record = super::readable(item)?;
    let hash = |text: &str| <[u8; 32]>::try_from(hex::decode(text).ok()?).ok();
    Some(AuditRecord {
        seq: record.seq,
        index: record.index,
        at: WallTime::from_ms(record.at_ms),
        deadline_time: DeadlineTime::from_ms(record.deadline_ms),
        actor: record.actor.clone(),
        from: record.from.clone(),
        request_id: record.request_id.clone(),
        action: record.action.clone(),
        target: record.target.clone(),
        // `to_string` produces the canonical JSON that the node hashed: sorted keys and no whitespace.
        before: record.before.to_string().into(),
        after: record.after.to_string().into(),
        previous: hash(&record.previous)?,
        hash: hash(&record.hash)?,
        team: None,
        subject: AuditSubject::default(),
    })
}

#[cfg(test)]
mod tests {
    use ampora_fleet::state::audit::Json;
    use serde::Deserialize;
    use serde_json::json;

    use super::*;

    /// Builds an audit record in the form that the REST API returns.
    fn record_json(seq: u64, previous: [u8; 32], after: &str) -> Value {
        let mut record = AuditRecord {
            seq,
            index: 9,
            at: WallTime::from_ms(1_700_000_000_000),
            deadline_time: DeadlineTime::from_ms(u64::MAX),
            actor: "ann".into(),
            from: "192.0.2.7".into(),
            request_id: "r".into(),
            action: "group.put".into(),
            target: "é\u{7f}\"".into(),
            before: "null".into(),
            after: after.into(),
            previous,
            hash: [0; 32],
            team: None,
            subject: AuditSubject::default(),
        };
        record.hash = record.digest();
        json!({
            "seq": seq, "index": 9, "at": "2023-11-14T22:13:20.000Z", "at_ms": record.at,
            "deadline_ms": record.deadline_time.as_ms(), "actor": "ann", "from": "192.0.2.7", "request_id": "r",
            "token_id": null,
            "action": "group.put", "target": "é\u{7f}\"", "before": null,
            "after": serde_json::from_str::<Value>(after).unwrap(),
            "previous": hex::encode(previous), "hash": hex::encode(record.hash),
        })
    }

    fn hash_of(record: &Value) -> [u8; 32] {
        let bytes = hex::decode(record["hash"].as_str().unwrap()).unwrap();
        bytes.try_into().unwrap()
    }

    fn verify(newest_first: &[Value]) -> Result<(), String> {
        let mut verifier = ChainVerifier::default();
        newest_first.iter().for_each(|item| verifier.check(&AuditItem::deserialize(item).unwrap()));
        verifier.finish().map_err(|error| error.to_string())
    }

    #[test]
    fn verifier_accepts_valid_records_and_detects_tampering() {
        let text = Json::object([
            ("z", Json::from("\u{0}\u{8}\u{c}\n\r\t\"\\/\u{7f}\u{2028}é😀")),
            ("a", Json::List(vec![Json::Null, Json::from(true), Json::from(u64::MAX)])),
            ("n", Json::from(i32::MIN)),
        ]);
        let first = record_json(1, [0; 32], &text.canonical());
        let second = record_json(2, hash_of(&first), "{}");
        assert_eq!(verify(&[second.clone(), first.clone()]), Ok(()));
        // Records that are not adjacent are not compared.
        assert_eq!(verify(&[record_json(9, [1; 32], "{}"), first.clone()]), Ok(()));
        let mut tampered = second.clone();
        tampered["actor"] = json!("bob");
        let error = verify(&[tampered, first.clone()]).unwrap_err();
        assert!(error.starts_with("record 2: the content does not match"), "{error}");
        let error = verify(&[second, record_json(1, [0; 32], "[]")]).unwrap_err();
        assert_eq!(error, "record 2 does not follow the record before it");
        let damaged = json!({"seq": 3, "damaged": "it is missing"});
        let error = verify(&[damaged, first]).unwrap_err();
        assert!(error.starts_with("record 3 cannot be read"), "{error}");
    }

    #[test]
    fn number_of_listed_errors_is_limited() {
        let damaged: Vec<_> = (0..50).map(|seq| json!({"seq": seq, "damaged": "it is missing"})).collect();
        let error = verify(&damaged).unwrap_err();
        assert_eq!(error.lines().count(), ERRORS_MAX + 1);
        assert!(error.ends_with("and 30 more"), "{error}");
    }
}
