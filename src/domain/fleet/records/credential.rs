//! Credentials that belong to one agent, and the principals as which connections authenticate. See
//! `docs/guides/identity.md`.

use std::sync::Arc;

use ampora_ids::InstanceUid;
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

/// The way in which a connection proves that it may act for an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proof {
    /// The enrollment token with this id, which other agents may have too.
    Token(Arc<str>),
    /// The secret with this SHA-256.
    Secret([u8; 32]),
    /// A certificate of the cluster's authority, for the public key with this SHA-256.
    Key([u8; 32]),
    /// A certificate of another authority, which an enrollment rule accepts.
    ForeignCertificate,
    /// There is no proof, because the agent had neither a credential nor a token when it was revoked. No connection
    /// presents this.
    Absent,
}

/// The token or rule through which an agent got its credential.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CredentialSource {
    /// The id of an enrollment token. The credential outlives the token.
    Token(Arc<str>),
    /// The name of an enrollment rule. The credential ends with the rule.
    Rule(Arc<str>),
    /// The agent had neither a credential nor a token when it was revoked.
    Unknown,
}

impl CredentialSource {
    /// Returns the id of the token, if the source is one.
    pub fn token(&self) -> Option<&Arc<str>> {
        if let Self::Token(id) = self { Some(id) } else { None }
    }

    /// Returns the id of the token or the name of the rule, to which the use of shared limits is charged.
    pub fn quota_account(&self) -> Option<&Arc<str>> {
        match self {
            Self::Token(account) | Self::Rule(account) => Some(account),
            Self::Unknown => None,
        }
    }
}

/// The credential of one agent. While it exists, no other credential or token can use the uid. It outlives the agent's
/// record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    pub agent: InstanceUid,
    /// The token or rule that granted the credential.
    pub source: CredentialSource,
    /// The labels that the server assigns to the agent (*server labels*). They come from the source, and are sorted by
    /// key.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
    /// The index of the Raft log entry in which the source granted the credential.
    pub granted_index: u64,
    /// The newest proof. Revoking an agent that has no credential creates one, only to block its uid. Only then is this
    /// [`Proof::Token`] or [`Proof::Absent`].
    pub proof: Proof,
    /// The proof that the agent had before. It stays valid until the agent has connected with the newest one.
    pub previous: Option<Box<Proof>>,
    /// Wall time since which the newest proof is valid, for display.
    pub issued_at: WallTime,
    /// The expiry of the newest certificate that the cluster has issued for the proof.
    pub expires_at: Option<WallTime>,
    /// Wall time of the revocation. A revoked credential keeps every connection from using the uid.
    pub revoked_at: Option<WallTime>,
}

impl Credential {
    /// Returns the newest and the previous proof.
    pub fn proofs(&self) -> impl Iterator<Item = &Proof> {
        std::iter::once(&self.proof).chain(self.previous.as_deref())
    }
}

/// The party as which a connection has authenticated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Principal {
    /// A holder of the enrollment token with this id.
    Token(Arc<str>),
    /// One agent.
    Agent(Arc<AgentIdentity>),
}

/// An agent that has presented a credential of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentIdentity {
    /// The only uid that the connection may use.
    pub agent: InstanceUid,
    /// The origin of the credential.
    pub source: CredentialSource,
    /// The proof that the agent has presented.
    pub proof: Proof,
    /// For a foreign certificate, the verdict of the rule that has accepted it.
    pub grant: Option<Box<RuleGrant>>,
}

/// The verdict of an enrollment rule that has accepted a certificate or a JWT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleGrant {
    /// The name of the rule.
    pub rule: Arc<str>,
    /// The resource version of the rule. The verdict is void once the rule has another one.
    pub resource_version: u64,
    /// The server labels for the agent, sorted by key.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
}

impl RuleGrant {
    /// Returns the team that the rule gives to the agent.
    pub fn team(&self) -> Option<&Arc<str>> {
        super::team_in(&self.labels)
    }
}

impl Principal {
    /// Returns the agent, unless the principal is a token.
    pub fn identity(&self) -> Option<&AgentIdentity> {
        if let Self::Agent(identity) = self { Some(identity) } else { None }
    }

    /// Returns the proof that the connection has presented.
    pub fn proof(&self) -> Proof {
        match self {
            Self::Token(id) => Proof::Token(Arc::clone(id)),
            Self::Agent(identity) => identity.proof.clone(),
        }
    }

    /// Returns the id of the enrollment token that the connection uses, or that its credential comes from.
    pub fn token(&self) -> Option<&Arc<str>> {
        match self {
            Self::Token(id) => Some(id),
            Self::Agent(identity) => identity.source.token(),
        }
    }

    /// Returns the id of the token or the name of the rule. All agents with the same account share one quota in each
    /// limit of a node.
    pub fn quota_account(&self) -> Option<&Arc<str>> {
        match self {
            Self::Token(id) => Some(id),
            Self::Agent(identity) => identity.source.quota_account(),
        }
    }
}

impl From<&str> for Principal {
    /// Returns a holder of the enrollment token with this id.
    fn from(id: &str) -> Self {
        Self::Token(id.into())
    }
}
