//! Issues credentials: to hosts that run `ampora enroll`, and to agents that send a certificate request inside OpAMP.
//!
//! A host creates its secret or key itself, so a request can be repeated, and no answer contains anything secret. A
//! credential is committed before its certificate is sent (C-163).

mod agent;
mod authority;
mod host;
mod jwt;

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use ampora_base::net::limits::{QuotaKey, SharedRate};
use ampora_base::observability::names;
use ampora_base::tasks::heavy;
use ampora_cluster::{KeySharing, origin};
use ampora_credentials::{AuthorityError, CertificateRequest, RequestError, Signer};
use ampora_fleet::outcome::{EnrollmentRefusal, Rejection};
use ampora_fleet::proposal::{EnrollmentGrant, IssueCredential};
use ampora_fleet::records::{Authority, Proof};
use ampora_ids::InstanceUid;
use ampora_oidc::{Issuers, OwnCluster};
use ampora_time::{BootTime, WallTime};
use parking_lot::Mutex;

pub(crate) use self::agent::{answer_agent, is_requested};
pub(crate) use self::host::answer_host;
use super::Identities;

/// The number of credentials that a node stores or certifies per second.
const ISSUES_PER_SECOND: u32 = 500;

/// One token's, rule's or network's share of [`ISSUES_PER_SECOND`].
const SHARE_PERCENT: usize = 90;

/// A renewal is stored only if it extends the certificate by at least `1 / EXTENSION_DIVISOR` of its lifetime.
/// Otherwise, the host gets a certificate with the stored expiry time.
const EXTENSION_DIVISOR: u64 = 30;

/// A node's state for issuing credentials.
#[derive(Debug)]
pub struct Issuance {
    /// Distributes the secrets key to the other members. It is set once they are known.
    pub keys: OnceLock<KeySharing>,
    issuers: Issuers,
    rate: Mutex<SharedRate>,
    /// Held while the first authority is created.
    founding: tokio::sync::Mutex<()>,
}

impl Issuance {
    pub(super) fn new(now: BootTime) -> Self {
        let rate = Mutex::new(SharedRate::new(ISSUES_PER_SECOND, SHARE_PERCENT, now));
        let issuers = Issuers::in_kubernetes(OwnCluster::default());
        Self { keys: OnceLock::new(), issuers, rate, founding: tokio::sync::Mutex::default() }
    }
}

/// The reason why no credential is issued.
#[derive(Debug)]
enum Failure {
    /// The request is wrong.
    Malformed(&'static str),
    /// The requester may not have the credential. The first text is sent to the requester, and the second is only
    /// logged.
    Refused(&'static str, String),
    /// The node cannot issue it now.
    Unavailable(Cow<'static, str>),
}

impl From<EnrollmentRefusal> for Failure {
    fn from(refusal: EnrollmentRefusal) -> Self {
        Self::Refused(refusal.text(), String::new())
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        Self::Malformed(error.text())
    }
}

/// The error for a certificate request from a client that could not present the certificate to this node.
const NO_DIRECT_TLS: Failure = Failure::Malformed(
    "a certificate needs TLS up to the node: opamp.tls without client_ca_file, and no proxy that ends TLS",
);

/// The hash of the secret, or the signing request for the key, that a host has created.
enum Material {
    Secret([u8; 32]),
    Key(CertificateRequest),
}

impl Material {
    fn proof(&self) -> Proof {
        match self {
            Self::Secret(hash) => Proof::Secret(*hash),
            Self::Key(request) => request.proof(),
        }
    }
}

/// A request for a credential, after its token (`grant`) and its current proof (`presented`) have been identified.
struct Order {
    agent: InstanceUid,
    material: Material,
    grant: Option<EnrollmentGrant>,
    presented: Option<Proof>,
    quota_key: QuotaKey,
}

/// A signed certificate.
struct Certificate {
    der: Vec<u8>,
    expires_at: WallTime,
    authority: Arc<Authority>,
}

/// Stores a credential unless the fleet has it already. For a key, also signs and returns a certificate.
async fn issue(identities: &Identities, order: Order) -> Result<Option<Certificate>, Failure> {
    let Order { agent, material, grant, presented, quota_key } = order;
    let mut proposal = IssueCredential { agent, proof: material.proof(), certificate: None, grant, presented };
    // Check first, because a refused request must neither count against the rate limit nor create the authority.
    let is_new =
        proposal.is_needed(&identities.node.consensus.view().fleet, identities.node.consensus.deadline_time())?;
    // Repeated requests of pods must not count against it either, or they would crowd out new requests.
    if !is_new && matches!(material, Material::Secret(_)) {
        return Ok(None);
    }
    if !identities.issuance.rate.lock().take(&quota_key, identities.node.clock.boot_time()) {
        return Err(Failure::Unavailable("too many credentials are being issued".into()));
    }
    let certificate = match material {
        Material::Key(request) => Some(sign(identities, agent, request).await?),
        Material::Secret(_) => None,
    };
    proposal.certificate =
        certificate.as_ref().map(|certificate| (certificate.authority.number, certificate.expires_at));
    if proposal.is_needed(&identities.node.consensus.view().fleet, identities.node.consensus.deadline_time())? {
        let verdict = identities.node.consensus.propose(origin::of_node(identities.node.id), proposal).await;
        verdict.map_err(|error| Failure::Unavailable(error.to_string().into()))?.map_err(|rejection| {
            if let Rejection::NotEnrolled(refusal) = rejection {
                refusal.into()
            } else if rejection == Rejection::ChangeOutdated {
                Failure::Unavailable("the authority has just been replaced".into())
            } else {
                Failure::Refused("the labels do not fit into the agent's record", rejection.to_string())
            }
        })?;
        tracing::info!(agent.id = %agent, is_certificate = certificate.is_some(), "a credential was issued");
    }
    Ok(certificate)
}

async fn sign(
    identities: &Identities,
    agent: InstanceUid,
    request: CertificateRequest,
) -> Result<Certificate, Failure> {
    let authority = authority::current(identities).await?;
    let fleet = identities.node.consensus.view().fleet.clone();
    let now = identities.node.clock.wall_time();
    if authority.expires_at <= now {
        return Err(Failure::Unavailable(
            "the cluster's authority has expired: run `ampora admin authority rotate`".into(),
        ));
    }
    let lifetime_ms = identities.node.settings.certificate_lifetime_ms;
    // The validity of a certificate is given in whole seconds.
    let latest = WallTime::from_ms((now + lifetime_ms).as_ms().next_multiple_of(1_000)).min(authority.expires_at);
    let stored = fleet
        .credential(agent)
        .filter(|credential| credential.proof == request.proof())
        .and_then(|credential| credential.expires_at);
    let is_fresh = |end: &WallTime| *end <= latest && latest.ms_since(*end) < lifetime_ms / EXTENSION_DIVISOR;
    let expires_at = stored.filter(is_fresh).unwrap_or(latest);

    // The certificate must stay valid if a fast clock is corrected.
    let valid_from = now.min(identities.node.consensus.trusted_time());
    let signer = Arc::clone(&authority);
    let vault = Arc::clone(&identities.node.vault);
    let signed =
        heavy(move || Signer::open(&signer, &fleet, &vault)?.sign(&request, agent, valid_from, expires_at)).await;
    match signed {
        Ok(Ok(der)) => Ok(Certificate { der, expires_at, authority }),
        Ok(Err(AuthorityError::Sealed(_))) => Err(Failure::Unavailable(
            "the node cannot read the key of the authority: see `ampora admin authority list`".into(),
        )),
        Ok(Err(error)) => Err(Failure::Unavailable(error.to_string().into())),
        Err(error) => Err(Failure::Unavailable(error.to_string().into())),
    }
}

/// Counts the result of a request.
fn count<T>(is_certificate: bool, result: &Result<T, Failure>) {
    let kind = if is_certificate { "certificate" } else { "secret" };
    let outcome = match result {
        Ok(_) => "issued",
        Err(Failure::Malformed(_) | Failure::Refused(..)) => "refused",
        Err(Failure::Unavailable(_)) => "deferred",
    };
    metrics::counter!(names::CREDENTIAL_REQUESTS, "kind" => kind, "outcome" => outcome).increment(1);
}
