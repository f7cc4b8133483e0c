//! Generates random log entries: parts of configuration bodies (100 bytes to 1 MiB per body), versions, groups,
//! sessions and dispatches.

use ampora_fleet::proposal::{
    Assign, CreateDispatch, CreateVersion, Edit, Entry, NodeBatch, Origin, Proposal, PutGroup, RegisterNode, SessionOp,
    StageBody,
};
use ampora_fleet::records::{DispatchAction, Synopsis, Target, Transport};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;
use ampora_ids::{ConfigHash, InstanceUid, NodeId};
use ampora_time::WallTime;

/// A seeded random number generator (`SplitMix64`).
pub(crate) struct Rng(u64);

impl Rng {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a number below `end`.
    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % end
    }

    /// Returns `true` with a probability of 1/`n`.
    pub(crate) fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }
}

/// Number of different configuration bodies that the entries refer to.
const BODIES: u64 = 24;

fn hash(n: u64) -> ConfigHash {
    let mut hash = [0; 32];
    hash[..8].copy_from_slice(&n.to_be_bytes());
    ConfigHash(hash)
}

/// Returns the number of parts of a body and the size of each part. Bodies have 100 bytes to 1 MiB.
fn body_layout(n: u64) -> (u16, usize) {
    match n % 8 {
        0 => (4, 256 * 1024),
        1 => (2, 200_000),
        2 => (1, 256 * 1024),
        3 => (1, 4_096),
        4 => (1, 4_075),
        5 => (3, 30_000),
        _ => (1, 100 + usize::try_from(n).unwrap_or(0)),
    }
}

/// Returns the content of a body part, which depends only on the hash and the part number.
pub(crate) fn part(hash: ConfigHash, part: u16) -> Vec<u8> {
    let n = u64::from_be_bytes(hash.0[..8].try_into().unwrap_or_default());
    let (_, bytes) = body_layout(n);
    noise(n << 16 | u64::from(part), bytes)
}

/// Returns bytes that the store cannot compress, so that it has to split them.
fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut content = vec![0; bytes];
    blake3::Hasher::new().update(&seed.to_be_bytes()).finalize_xof().fill(&mut content);
    content
}

fn uid(n: u64) -> InstanceUid {
    InstanceUid::from_u128(u128::from(n) + 1)
}

fn proposal(rng: &mut Rng, fleet: &Fleet) -> Proposal {
    let n = rng.below(BODIES);
    let node = NodeId(1);
    let Some(registered) = fleet.node(node) else {
        let text = || "node".into();
        return Proposal::RegisterNode(RegisterNode {
            node,
            name: text(),
            version: text(),
            opamp_address: text(),
            admin_address: text(),
        });
    };
    match rng.below(8) {
        0..3 => {
            let (parts, _) = body_layout(n);
            let part_number = u16::try_from(rng.below(u64::from(parts))).unwrap_or(0);
            Proposal::StageBody(StageBody {
                hash: hash(n),
                part: part_number,
                parts,
                bytes: part(hash(n), part_number).into(),
            })
        }
        3 => Proposal::CreateVersion(CreateVersion {
            configuration: format!("c{}", n % 3).into(),
            hash: hash(n),
            files: Vec::new(),
            synopsis: Synopsis::default(),
            comment: "".into(),
            after: None,
            team: None,
        }),
        4 => Proposal::from(Edit::PutGroup(PutGroup {
            name: format!("g{}", n % 5).into(),
            selector: Some(Selector::everyone()),
            priority: i32::try_from(n).ok(),
            assign: Assign::version("c0", None),
            ..PutGroup::default()
        })),
        5 => Proposal::CreateDispatch(CreateDispatch {
            action: DispatchAction::CustomMessage {
                capability: "c".into(),
                message_type: "t".into(),
                data: noise(n, usize::try_from(rng.below(16_000)).unwrap_or(0)),
            },
            target: Target::Agent(uid(n)),
            requires: 0,
            expires_in_ms: 60_000,
        }),
        _ => {
            let claim = |n| SessionOp::Claim { uid: uid(n), expect: None, transport: Transport::Http, first: None };
            Proposal::NodeBatch(NodeBatch {
                node,
                epoch: registered.epoch,
                number: registered.batch + 1,
                agents_max: 1_000,
                ops: (n..n + 1 + rng.below(60)).map(claim).collect(),
            })
        }
    }
}

/// Returns a random log entry for the current state of `fleet`.
pub(crate) fn entry(rng: &mut Rng, fleet: &Fleet) -> Entry {
    Entry {
        fleet_time: fleet.meta().fleet_time + rng.below(1_000),
        wall_time: WallTime::from_ms(1_700_000_000_000),
        origin: Origin { actor: "a".into(), request_id: "r".into(), idempotency: None, team: None, trace: None },
        proposal: proposal(rng, fleet),
    }
}
