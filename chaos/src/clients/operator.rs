//! Simulated operators.
//!
//! They send requests to random nodes to create and assign configurations, to send dispatches, and to update registers
//! by compare-and-set. A *register* is a group whose priority serves as a stored value. A request that receives no
//! response is retried with the same idempotency key.

mod objects;
pub(super) mod staged;

use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::outcome::{Outcome, Rejection};
use ampora_fleet::proposal::{
    Assign, Change, CreateDispatch, CreateVersion, Edit, ExpectedResourceVersion, Idempotency, Origin, Proposal,
    ProposerKind, PutGroup, StageBody, StageEdits,
};
use ampora_fleet::records::{DispatchAction, FileMeta, PlanPreset, Synopsis, Target};
use ampora_fleet::selector::Selector;
use ampora_ids::{ConfigHash, InstanceUid};
use ampora_proto::config::{File, Files, encode_files, hash};
use ampora_raft::{Committed, ProposeError, View};
use tokio::sync::oneshot;

use super::agent::Quality;
use super::reporter::CAPABILITY;
use super::{AGENTS, Clients};
use crate::handle::OperatorRequest;
use crate::invariants::{Acked, Call, LINKED_GROUPS, Op};
use crate::rng::Rng;

/// Time limit for a call.
const TIMEOUT: Duration = Duration::from_secs(12);

/// Number of attempts for a call.
const ATTEMPTS_MAX: u32 = 4;

/// Number of registers for which operators compete.
const REGISTERS: u64 = 2;

/// The activity of an operator.
#[derive(Clone, Copy, Debug)]
pub(super) enum Role {
    /// Creates versions and assigns them.
    Configurations,
    /// Creates dispatches.
    Dispatches,
    /// Reads and changes registers.
    Registers,
    /// Changes several groups together.
    LinkedGroups,
    /// Raises the feature level, and then changes packages, policies, samples and incidents.
    Objects,
}

struct Operator {
    clients: Clients,
    rng: Rng,
    name: String,
    calls: u64,
}

/// Runs an operator until fault injection ends.
pub(super) async fn run(clients: Clients, number: u64, role: Role, rng: Rng) {
    let mut operator = Operator { clients, rng, name: format!("{role:?}-{number}").to_lowercase(), calls: 0 };
    let mut round = 0;
    while !operator.clients.have_faults_ended() {
        let pause = match role {
            Role::Configurations => operator.rng.millis(2_000, 9_000),
            Role::Dispatches => operator.rng.millis(300, 2_500),
            Role::Registers => operator.rng.millis(20, 600),
            Role::LinkedGroups | Role::Objects => operator.rng.millis(500, 3_000),
        };
        tokio::time::sleep(pause).await;
        round += 1;
        match role {
            Role::Configurations => operator.roll_out_new_version(round).await,
            Role::Dispatches => operator.create_dispatch(round).await,
            Role::Registers => operator.compare_and_set().await,
            Role::LinkedGroups => operator.change_linked_groups(round).await,
            Role::Objects => operator.change_objects(round).await,
        }
    }
}

impl Operator {
    fn note(&self, what: std::fmt::Arguments<'_>) {
        self.clients.trace.note(&self.name, what);
    }

    fn origin(&mut self) -> Origin {
        self.calls += 1;
        let key = format!("{}-{}", self.name, self.calls);
        let mut digest = [0; 32];
        for (to, from) in digest.iter_mut().zip(key.bytes()) {
            *to = from;
        }
        Origin {
            actor: self.name.as_str().into(),
            request_id: key.as_str().into(),
            idempotency: Some(Idempotency { key: key.as_str().into(), digest }),
            team: None,
            trace: None,
        }
    }

    /// Sends a request to a random node, without retrying.
    async fn propose_once(&mut self, origin: &Origin, proposal: &Proposal) -> Result<Committed, ProposeError> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let is_of_system = proposal.proposer() == ProposerKind::System;
        let proposal = if is_of_system { proposal.clone() } else { proposal.clone().by_operator("10.0.0.1".into()) };
        let request = OperatorRequest::Propose { origin: origin.clone(), proposal: Box::new(proposal), reply_tx };
        self.send_to_random_node(request)?;
        match tokio::time::timeout(TIMEOUT, reply_rx).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => Err(ProposeError::OutcomeUnknown),
        }
    }

    fn send_to_random_node(&mut self, request: OperatorRequest) -> Result<(), ProposeError> {
        let no_leader = ProposeError::not_leader(None);
        let handles = self.clients.handles.clone();
        let handle = self.rng.pick(&handles).ok_or(no_leader.clone())?;
        let sender = handle.with(|process| process.requests.clone()).ok_or(no_leader.clone())?;
        sender.try_send(request).map_err(|_| no_leader)
    }

    /// Repeats a request with the same idempotency key until there is a response, for a limited number of attempts.
    async fn request(&mut self, proposal: Proposal) -> Option<Outcome> {
        let origin = self.origin();
        for _ in 0..ATTEMPTS_MAX {
            match self.propose_once(&origin, &proposal).await {
                Ok(committed) => {
                    self.clients.oracle.check_durable(committed.index);
                    self.note(format_args!("{} is done at {}", origin.request_id, committed.index));
                    return Some(committed.outcome);
                }
                Err(error) => self.note(format_args!("{}: {error}", origin.request_id)),
            }
            let pause = self.rng.millis(100, 800);
            tokio::time::sleep(pause).await;
        }
        None
    }

    /// Creates a version that either works or fails everywhere, and assigns it to all agents.
    async fn roll_out_new_version(&mut self, round: u64) {
        let quality = if self.rng.chance(300) { Quality::Bad } else { Quality::Good };
        let Some((version, _)) = self.create_version(round, quality).await else {
            return;
        };
        self.change_group(assign(version, PlanPreset::SlowStart)).await;
    }

    /// Gives all linked groups a new priority. All edits but the last are staged, each in an entry of its own.
    async fn change_linked_groups(&mut self, round: u64) {
        let (change, priority) = (u128::from(round), i32::try_from(round).unwrap_or(0));
        let [staged @ .., last] = LINKED_GROUPS.map(|name| put_priority(name, priority, None));
        let mut parts = 0;
        for edit in staged {
            self.request_without_key(StageEdits { change, part: parts, edits: vec![edit] }.into()).await;
            parts += 1;
        }
        self.change_group(Change { staged: Some((change, parts)), ..last.into() }.into()).await;
    }

    async fn change_group(&mut self, proposal: Proposal) {
        if let Some(Outcome::Changed { group: Some(group), .. }) = self.request(proposal).await {
            self.clients.oracle.record_acked(Acked::Group(group.name.clone(), group.resource_version));
        }
    }

    /// Creates a version of the configuration `edge`. Returns its number and hash.
    async fn create_version(&mut self, round: u64, quality: Quality) -> Option<(u32, ConfigHash)> {
        let text = format!("round: {round}\nwhat: {}\n", quality.marker());
        let size = text.len();
        let file = File { name: String::new(), content_type: "text/yaml".to_owned(), body: text.into() };
        let files = Files::new(vec![file]).ok()?;
        let digest = hash(&files);
        if quality == Quality::Bad {
            self.clients.oracle.mark_as_bad(digest);
        }
        let stage =
            Proposal::StageBody(StageBody { hash: ConfigHash(digest), part: 0, parts: 1, bytes: encode_files(&files) });
        self.request_without_key(stage).await?;
        let configuration: Arc<str> = "edge".into();
        let version = Proposal::CreateVersion(CreateVersion {
            configuration: configuration.clone(),
            hash: ConfigHash(digest),
            files: vec![FileMeta {
                name: "".into(),
                content_type: "text/yaml".into(),
                size: u32::try_from(size).unwrap_or(0),
            }],
            synopsis: Synopsis::default(),
            comment: "".into(),
            after: None,
            team: None,
        });
        let Some(Outcome::Version { version, .. }) = self.request(version).await else {
            return None;
        };
        self.clients.oracle.record_acked(Acked::Version(configuration.clone(), version.number, version.hash));
        Some((version.number, version.hash))
    }

    /// Sends a proposal that needs no idempotency key, because it only prepares a later proposal.
    async fn request_without_key(&mut self, proposal: Proposal) -> Option<Outcome> {
        let origin = Origin { idempotency: None, ..self.origin() };
        for _ in 0..ATTEMPTS_MAX {
            if let Ok(committed) = self.propose_once(&origin, &proposal).await {
                return Some(committed.outcome);
            }
            let pause = self.rng.millis(100, 800);
            tokio::time::sleep(pause).await;
        }
        None
    }

    async fn create_dispatch(&mut self, round: u64) {
        let action = match self.rng.below(3) {
            0 => DispatchAction::Restart,
            1 => DispatchAction::PushConfig,
            _ => DispatchAction::CustomMessage {
                capability: CAPABILITY.into(),
                message_type: "say".into(),
                data: format!("message {round}").into_bytes(),
            },
        };
        let target = if self.rng.chance(200) {
            Target::Selector(Selector::everyone())
        } else {
            Target::Agent(self.random_agent())
        };
        let dispatch = Proposal::CreateDispatch(CreateDispatch {
            action,
            target,
            requires: 0,
            expires_in_ms: self.rng.between(2_000, 20_000),
        });
        if let Some(Outcome::Dispatch(dispatch)) = self.request(dispatch).await {
            self.clients.oracle.record_acked(Acked::Dispatch(dispatch.id));
        }
    }

    fn random_agent(&mut self) -> InstanceUid {
        let end = u64::try_from(AGENTS).unwrap_or(1);
        let at = usize::try_from(self.rng.below(end)).unwrap_or(0);
        let agents = self.clients.agents.lock();
        agents.get(at).map(|agent| agent.uid).unwrap_or_default()
    }

    /// Reads a register, and sets it if its resource version has not changed.
    async fn compare_and_set(&mut self) {
        let register = self.rng.below(REGISTERS);
        let Some((resource_version, _)) = self.read(register).await else {
            return;
        };
        if self.rng.chance(500) {
            self.write(register, resource_version).await;
        }
    }

    async fn read(&mut self, register: u64) -> Option<(u64, i32)> {
        let began_us = self.clients.trace.now_us();
        let (reply_tx, reply_rx) = oneshot::channel();
        self.send_to_random_node(OperatorRequest::Read { reply_tx }).ok()?;
        let read = tokio::time::timeout(TIMEOUT, reply_rx).await;
        let view: Arc<View> = read.ok()?.ok()?.ok()?;
        let group = view.fleet.group(&register_name(register));
        let (resource_version, value) = group.map_or((0, 0), |group| (group.resource_version, group.priority));
        self.note(format_args!("reads {register}: {value} at {resource_version}"));
        self.clients.oracle.record_call(Call {
            register,
            op: Op::Read,
            began_us,
            ended_us: self.clients.trace.now_us(),
            resource_version,
            value: Some(value),
        });
        Some((resource_version, value))
    }

    async fn write(&mut self, register: u64, expected: u64) {
        let value = i32::try_from(self.rng.below(1 << 30)).unwrap_or(0);
        let began_us = self.clients.trace.now_us();
        let outcome = self.request(put_priority(&register_name(register), value, Some(expected)).into()).await;
        let ended_us = self.clients.trace.now_us();
        let (op, resource_version, value) = match outcome {
            Some(Outcome::Changed { group: Some(group), .. }) => {
                let acked = Acked::Group(group.name.clone(), group.resource_version);
                self.clients.oracle.record_acked(acked);
                (Op::Write { expected }, group.resource_version, Some(group.priority))
            }
            Some(Outcome::Rejected(Rejection::ResourceVersionMismatch { current, .. })) => (Op::Refused, current, None),
            // the write may still take effect at any time, but it was not acknowledged
            Some(_) | None => return,
        };
        self.note(format_args!("writes {register}: {op:?} at {resource_version}"));
        self.clients.oracle.record_call(Call { register, op, began_us, ended_us, resource_version, value });
    }
}

/// Assigns a version of `edge` to all agents.
fn assign(version: u32, plan_preset: PlanPreset) -> Proposal {
    Edit::PutGroup(PutGroup {
        name: "all".into(),
        selector: Some(Selector::everyone()),
        assign: Assign::version("edge", Some(version)),
        plan_preset: Some(plan_preset),
        ..PutGroup::default()
    })
    .into()
}

/// Sets the priority of a group without members.
fn put_priority(name: &str, priority: i32, resource_version: Option<u64>) -> Edit {
    let selector = Selector::parse("nobody=here").ok();
    // A register that was never written is read as resource version 0.
    let resource_version = resource_version
        .map(|read| if read == 0 { ExpectedResourceVersion::Absent } else { ExpectedResourceVersion::At(read) });
    Edit::PutGroup(PutGroup {
        name: name.into(),
        resource_version,
        selector,
        priority: Some(priority),
        ..PutGroup::default()
    })
}

fn register_name(register: u64) -> String {
    format!("register-{register}")
}
