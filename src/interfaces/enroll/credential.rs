//! The files of a host's credential, in a directory beside the supervisor's file.

use std::fs;
use std::path::{Path, PathBuf};

use ampora_base::access::AgentSecret;
use ampora_base::access::issuance::{Issued, NewProof};
use ampora_base::entropy;
use rcgen::{CertificateParams, DnType, KeyPair};
use uuid::Uuid;

use super::EnrollError;
use super::files::{self, Owner};
use super::supervisor::SupervisorFile;

/// The file with the secret. It has no trailing line break, which would make the `Authorization` header invalid.
const SECRET: &str = "secret";

/// The file with the key, followed by the certificate. Sharing one file lets both be replaced atomically.
const CERTIFICATE: &str = "certificate.pem";

/// A copy of `--ca-file`, which the supervisor's user may be unable to read.
const AUTHORITIES: &str = "ca.pem";

/// A part of the collector's configuration, with the text [`ANY_METRICS_PORT`].
const METRICS: &str = "metrics.yaml";

const ANY_METRICS_PORT: &str = "\
# Another collector has port 8888, so this one serves its own metrics on any free port.
service:
  telemetry:
    metrics:
      readers: [{pull: {exporter: {prometheus: {host: localhost, port: 0}}}}]
";

/// The file with a new credential that the supervisor does not use yet, although the cluster may already have stored
/// it. It holds a secret, or a uid and a key.
const PENDING: &str = "pending";

/// The line with which a key in PEM ends.
const KEY_END: &str = "-----END PRIVATE KEY-----\n";

/// The private part of a credential.
pub(super) enum PrivateCredential {
    Secret([u8; 32]),
    Key(Box<KeyPair>),
}

/// The uid of an agent, with its secret or key. `material` is `None` if the cluster needs no credential.
pub(super) struct Identity {
    pub(super) uid: Uuid,
    pub(super) material: Option<PrivateCredential>,
}

impl PrivateCredential {
    pub(super) fn generate(is_key: bool) -> Result<Self, EnrollError> {
        Ok(if is_key { Self::Key(KeyPair::generate()?.into()) } else { Self::Secret(entropy::bytes()) })
    }

    /// Returns what is sent to the cluster: the hash of the secret, or a certificate signing request.
    pub(super) fn public_part(&self) -> Result<NewProof, EnrollError> {
        Ok(match self {
            Self::Secret(random) => {
                NewProof::SecretSha256(hex::encode(AgentSecret { agent: Uuid::nil(), random: *random }.hash()))
            }
            Self::Key(key) => {
                let mut params = CertificateParams::default();
                params.distinguished_name.push(DnType::CommonName, "ampora enroll");
                NewProof::CertificateRequest(params.serialize_request(&**key)?.pem()?)
            }
        })
    }
}

impl Identity {
    pub(super) fn is_certificate(&self) -> bool {
        matches!(self.material, Some(PrivateCredential::Key(_)))
    }

    fn of_secret(text: &str) -> Option<Self> {
        AgentSecret::parse(text)
            .map(|secret| Self { uid: secret.agent, material: Some(PrivateCredential::Secret(secret.random)) })
    }

    /// Reads a text that begins with a key.
    fn of_key(uid: Uuid, text: &str) -> Option<Self> {
        let key = KeyPair::from_pem(text.split_inclusive(KEY_END).next()?).ok()?;
        Some(Self { uid, material: Some(PrivateCredential::Key(key.into())) })
    }
}

/// The directory with the credential of one supervisor.
pub(super) struct CredentialFiles {
    directory: PathBuf,
    /// The user that the supervisor runs as, if it is known.
    pub(super) owner: Option<Owner>,
}

impl CredentialFiles {
    /// Returns the directory for a supervisor's file: `config.ampora` for `config.yaml`.
    pub(super) fn beside(supervisor_file: &Path, owner: Option<Owner>) -> Self {
        Self { directory: supervisor_file.with_extension("ampora"), owner }
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Lets the collector start although another one has the default port for its own metrics.
    pub(super) fn avoid_metrics_port(&self, file: &mut SupervisorFile<'_>) -> Result<(), EnrollError> {
        self.write(METRICS, ANY_METRICS_PORT)?;
        file.add_defaults(&self.path(METRICS));
        Ok(())
    }

    /// Undoes [`Self::avoid_metrics_port`] in `file`.
    pub(super) fn use_metrics_port(&self, file: &mut SupervisorFile<'_>) {
        file.remove_defaults(&self.path(METRICS));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn write(&self, name: &str, text: &str) -> Result<bool, EnrollError> {
        files::create_private_directory(&self.directory, self.owner)?;
        files::write(&self.path(name), text, 0o600, self.owner)
    }

    /// Returns the credential that an earlier run has stored.
    pub(super) fn current(&self, file: &SupervisorFile<'_>) -> Result<Option<Identity>, EnrollError> {
        let certificate = match files::read_unless_link(&self.path(CERTIFICATE))? {
            Some(text) if file.uses_certificate(&self.path(CERTIFICATE)) => {
                file.configured_uid().and_then(|uid| Identity::of_key(uid, &text))
            }
            _ => None,
        };
        Ok(certificate.or(files::read_unless_link(&self.path(SECRET))?.and_then(|text| Identity::of_secret(&text))))
    }

    pub(super) fn pending(&self) -> Result<Option<Identity>, EnrollError> {
        Ok(files::read_unless_link(&self.path(PENDING))?.and_then(|text| match text.split_once('\n') {
            Some((uid, key)) => Identity::of_key(uid.parse().ok()?, key),
            None => Identity::of_secret(&text),
        }))
    }

    pub(super) fn has_pending(&self) -> bool {
        self.path(PENDING).is_file()
    }

    pub(super) fn store_pending(&self, identity: &Identity) -> Result<(), EnrollError> {
        let text = match &identity.material {
            Some(PrivateCredential::Secret(random)) => AgentSecret { agent: identity.uid, random: *random }.to_text(),
            Some(PrivateCredential::Key(key)) => format!("{}\n{}", identity.uid, key.serialize_pem()),
            None => return Ok(()),
        };
        self.write(PENDING, &text).map(drop)
    }

    /// Removes the pending credential, and the directory if that leaves it empty. A leftover does no harm.
    pub(super) fn discard_pending(&self) {
        drop(fs::remove_file(self.path(PENDING)));
        drop(fs::remove_dir(&self.directory));
    }

    /// Stores an issued credential, and makes `file` refer to it. Returns whether the supervisor has to restart. A new
    /// certificate needs no restart, because the supervisor reloads it.
    pub(super) fn store(
        &self,
        material: Option<&PrivateCredential>,
        issued: &Issued,
        authorities: Option<&Path>,
        file: &mut SupervisorFile<'_>,
    ) -> Result<bool, EnrollError> {
        let mut needs_restart = false;
        if let Some(path) = authorities {
            needs_restart |= self.write(AUTHORITIES, &files::read_certificates(path)?)?;
            file.trust(&self.path(AUTHORITIES));
        }
        match (material, &issued.certificate) {
            (Some(PrivateCredential::Secret(random)), _) => {
                needs_restart |=
                    self.write(SECRET, &AgentSecret { agent: issued.instance_uid, random: *random }.to_text())?;
                file.use_secret(&self.path(SECRET), &self.path(CERTIFICATE));
            }
            (Some(PrivateCredential::Key(key)), Some(certificate)) => {
                self.write(CERTIFICATE, &(key.serialize_pem() + certificate))?;
                file.use_certificate(&self.path(CERTIFICATE));
            }
            (Some(PrivateCredential::Key(_)), None) => {
                return Err(EnrollError::Unavailable("the answer has no certificate".into()));
            }
            (None, _) => {}
        }
        Ok(needs_restart)
    }

    /// Removes the secret if `is_certificate` is set, and otherwise the certificate. The supervisor's file must no
    /// longer refer to the removed credential.
    pub(super) fn remove_replaced(&self, is_certificate: bool) -> Result<(), EnrollError> {
        files::remove(&self.path(if is_certificate { SECRET } else { CERTIFICATE })).map(drop)
    }
}
