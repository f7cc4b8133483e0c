//! Golden test of the messages that nodes exchange about the log. Many embed types of openraft, which an update may change.
//!
//! Their types are private, so the samples are written as JSON.

use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::Proposal;
use ampora_raft::type_config::TypeConfig;
use ampora_raft::{RaftRequest, RaftResponse};
use ampora_storage::codec::EnvelopeKind;
use openraft::alias::VoteOf;
use serde_json::{Value, json};

use super::log::{entries, log_id};

const FILE: &str = "consensus.txt";

fn requests() -> Value {
    let (vote, id) = (VoteOf::<TypeConfig>::new(3, 1), log_id(299));
    let candidacy = json!({"vote": vote, "last_log_id": id, "leadership_transfer": true});
    let membership = json!({"log_id": log_id(2), "membership": {"configs": [[1]], "nodes": {"1": {"addr": "a:1"}}}});
    let meta = json!({"last_log_id": id, "last_membership": membership});
    let entry = super::proposals::entry(Proposal::Initialize(super::proposals::initialize()));
    json!({
        "append": {"Append": {"vote": vote, "prev_log_id": id, "entries": entries(), "leader_commit": log_id(2)}},
        "vote": {"Vote": candidacy},
        "pre_vote": {"PreVote": candidacy},
        "snapshot": {"Snapshot": {"vote": vote, "meta": meta, "number": 4, "rows": [], "is_last": true}},
        "transfer": {"TransferLeader": {"from_leader": vote, "to_node_id": 2, "last_log_id": id}},
        "propose": {"Propose": {"origin": entry.origin, "proposal": entry.proposal}},
        "renew": {"Renew": {"epoch": 5}},
        "read_index": "ReadIndex",
        "member.add": {"Member": {"AddLearner": {"node": 2, "address": "b:2"}}},
        "member.voters": {"Member": {"SetVoters": [1, 2]}},
        "member.remove": {"Member": {"Remove": 2}},
        "member.transfer": {"Member": {"TransferLeadership": 2}},
        "progress": "Progress",
        "member_state": "MemberState",
        "begin_again": "BeginAgain",
    })
}

fn responses() -> Value {
    let (vote, other, id) = (VoteOf::<TypeConfig>::new(3, 1), VoteOf::<TypeConfig>::new(4, 2), log_id(299));
    json!({
        "append.success": {"Append": "Success"},
        "append.partial": {"Append": {"PartialSuccess": id}},
        "append.conflict": {"Append": "Conflict"},
        "append.higher_vote": {"Append": {"HigherVote": vote}},
        "vote": {"Vote": {"vote": vote, "vote_granted": true, "last_log_id": id}},
        "snapshot_part": "SnapshotPart",
        "snapshot": {"Snapshot": {"vote": vote}},
        "transfer.vote_changed": {"TransferLeader": {"Err": {"VoteChanged": {"expected": vote, "actual": other}}}},
        "transfer.not_flushed": {"TransferLeader": {"Err": {"LogNotFlushed": {"expected": id, "actual": null}}}},
        "proposed": {"Proposed": {"Ok": {"index": 300, "outcome": Outcome::Ticked { fenced: Vec::new() }}}},
        "proposed.not_leader": {"Proposed": {"Err": {"NotLeader": {"hint": 2, "why": "w"}}}},
        "proposed.unavailable": {"Proposed": {"Err": {"Unavailable": "w"}}},
        "proposed.overloaded": {"Proposed": {"Err": "Overloaded"}},
        "proposed.unknown": {"Proposed": {"Err": "OutcomeUnknown"}},
        "proposed.stopped": {"Proposed": {"Err": "Stopped"}},
        "renewed": {"Renewed": {"Ok": true}},
        "read_index": {"ReadIndex": {"Ok": 5}},
        "member": {"Member": {"Ok": null}},
        "refused": {"Refused": "w"},
        "progress": {"Progress": {"committed_index": 300, "reached": [[2, 299]]}},
        "member_state": {"MemberState": {
            "has_leader": true, "confirmed_index": 2, "is_live": false, "lease_ends_at": 3, "wall_time": 4, "address": "a:1",
        }},
    })
}

#[test]
fn the_messages_about_the_log_are_unchanged() {
    let mut names = super::check_messages::<RaftRequest>(FILE, "request", EnvelopeKind::PeerCall, &requests());
    names.extend(super::check_messages::<RaftResponse>(FILE, "response", EnvelopeKind::PeerAnswer, &responses()));
    super::check_coverage(FILE, &["request", "response"], &names);
}
