//! The authority that signs the certificates of agents.

use std::time::Duration;

use ampora_base::entropy;
use ampora_fleet::proposal::PutAuthority;
use ampora_fleet::records::Authority;
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use ampora_secrets::{MissingKey, Vault};
use ampora_time::WallTime;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyIdMethod, KeyPair, KeyUsagePurpose, PublicKeyData, SanType, SerialNumber,
};
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{ParsedExtension, X509Certificate};

use crate::x509;

/// The lifetime of a generated authority: ten years.
const LIFETIME_MS: u64 = 3_650 * 86_400_000;

/// A certificate is valid from this long before it is signed, because the clocks of nodes differ.
const BACKDATE_MS: u64 = 3_600_000;

/// An authority with its private key.
#[derive(Debug)]
pub struct Signer {
    certificate: Vec<u8>,
    issuer: Issuer<'static, KeyPair>,
    has_key_id: bool,
    expires_at: WallTime,
}

/// The reason why an authority cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// The text is not one certificate of an authority.
    #[error("the certificate must be exactly one in PEM, of an authority that may sign certificates")]
    Certificate,
    /// The certificate has expired, or is not valid yet.
    #[error("the certificate is not valid now")]
    Dates,
    /// The key cannot be read.
    #[error("the key must be P-256, P-384, Ed25519 or RSA of at least 2048 bits, in PEM and without a password")]
    Key,
    /// The key is not that of the certificate.
    #[error("the key does not belong to the certificate")]
    Mismatch,
    /// A trial certificate does not verify.
    #[error(
        "the authority cannot sign certificates for agents: its subject repeats an attribute, or it has constraints"
    )]
    Unusable,
    /// This node cannot decrypt the key.
    #[error(transparent)]
    Sealed(#[from] MissingKey),
    /// `rcgen` failed to create a key or a certificate.
    #[error("the certificate cannot be created")]
    Library(#[from] rcgen::Error),
}

impl Signer {
    /// Creates an authority with a new P-256 key.
    ///
    /// # Errors
    /// Fails if the system gives no random numbers.
    pub fn generate(now: WallTime) -> Result<Self, AuthorityError> {
        // Each authority has its own name, so that a verifier need not try the keys of the others.
        let name = format!("Ampora agents {}", hex::encode(entropy::bytes::<4>()));
        let mut params = params(name, now, now + LIFETIME_MS);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let key = KeyPair::generate()?;
        Self::new(params.self_signed(&key)?.der().to_vec(), key)
    }

    /// Imports an administrator's certificate authority, which may be an intermediate one. Both texts are PEM.
    ///
    /// # Errors
    /// Fails unless a certificate that it signs at the time `now` verifies.
    pub fn import(certificate: &str, key: &str, now: WallTime) -> Result<Self, AuthorityError> {
        let certificates = x509::parse_authorities(certificate).ok_or(AuthorityError::Certificate)?;
        let [certificate] = <[_; 1]>::try_from(certificates).map_err(|_| AuthorityError::Certificate)?;
        let parsed = x509::parse(&certificate).ok_or(AuthorityError::Certificate)?;
        if parsed.key_usage().ok().flatten().is_some_and(|usage| !usage.value.key_cert_sign()) {
            return Err(AuthorityError::Certificate);
        }
        let dates = parsed.validity();
        if !(wall_time(dates.not_before.timestamp())..wall_time(dates.not_after.timestamp())).contains(&now) {
            return Err(AuthorityError::Dates);
        }
        let signer = Self::new(certificate, KeyPair::from_pem(key).map_err(|_| AuthorityError::Key)?)?;
        let trial = signer.sign(&KeyPair::generate()?, InstanceUid::nil(), now, signer.expires_at)?;
        let verified = x509::verify(&trial.into(), &[], [&signer.certificate].into_iter(), now);
        verified.map(|()| signer).map_err(|_| AuthorityError::Unusable)
    }

    /// Decrypts the key of an authority.
    ///
    /// # Errors
    /// Fails if this node lacks the secrets key, or if the authority was replaced or has lost its key.
    pub fn open(authority: &Authority, fleet: &Fleet, vault: &Vault) -> Result<Self, AuthorityError> {
        let open = |sealed| vault.contents(fleet).open_credential(&owner(&authority.certificate), sealed);
        let key = authority.key.as_ref().and_then(open).ok_or(MissingKey)?;
        Self::new(authority.certificate.clone(), KeyPair::from_pem(&String::from_utf8_lossy(&key))?)
    }

    fn new(certificate: Vec<u8>, key: KeyPair) -> Result<Self, AuthorityError> {
        let parsed = x509::parse(&certificate).ok_or(AuthorityError::Certificate)?;
        if parsed.public_key().subject_public_key.data != key.der_bytes() {
            return Err(AuthorityError::Mismatch);
        }
        let mut params = CertificateParams::default();
        params.distinguished_name = subject_of(&parsed).ok_or(AuthorityError::Unusable)?;
        let key_id = parsed.extensions().iter().find_map(|extension| {
            if let ParsedExtension::SubjectKeyIdentifier(id) = extension.parsed_extension() { Some(id.0) } else { None }
        });
        params.key_identifier_method = KeyIdMethod::PreSpecified(key_id.unwrap_or_default().to_vec());
        let has_key_id = key_id.is_some();
        let expires_at = wall_time(parsed.validity().not_after.timestamp());
        Ok(Self { certificate, issuer: Issuer::new(params, key), has_key_id, expires_at })
    }

    /// Returns the proposal that makes this authority the one that signs.
    ///
    /// # Errors
    /// Fails if this node cannot open the keyring.
    pub fn to_proposal(&self, is_imported: bool, fleet: &Fleet, vault: &Vault) -> Result<PutAuthority, MissingKey> {
        let owner = owner(&self.certificate);
        let key = self.issuer.key().serialize_pem();
        Ok(PutAuthority {
            replaces: fleet.authorities().next().map(|authority| authority.number),
            certificate: self.certificate.clone(),
            key: vault.contents(fleet).seal_credential(fleet.keyring(), &owner, key.as_bytes())?,
            is_imported,
            expires_at: self.expires_at,
        })
    }

    /// Signs a client certificate for an agent's key, and returns it in DER.
    ///
    /// # Errors
    /// Fails if the library cannot sign.
    pub fn sign(
        &self,
        key: &impl PublicKeyData,
        agent: InstanceUid,
        valid_from: WallTime,
        expires_at: WallTime,
    ) -> Result<Vec<u8>, AuthorityError> {
        let mut params = params(agent.to_string(), valid_from, expires_at);
        params.subject_alt_names = vec![SanType::URI(agent.urn().to_string().try_into()?)];
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = self.has_key_id;
        Ok(params.signed_by(key, &self.issuer)?.der().to_vec())
    }
}

/// Returns the parameters of a certificate with a random serial number.
fn params(common_name: String, now: WallTime, expires_at: WallTime) -> CertificateParams {
    let date = |time: WallTime| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(time.as_ms() / 1_000);
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.serial_number = Some(SerialNumber::from_slice(&entropy::bytes::<16>()));
    params.not_before = date(now - BACKDATE_MS);
    params.not_after = date(expires_at);
    params
}

/// Returns the subject of a certificate with the same encoding, because verifiers compare names byte by byte.
fn subject_of(certificate: &X509Certificate<'_>) -> Option<DistinguishedName> {
    let mut name = DistinguishedName::new();
    for attribute in certificate.subject().iter_attributes() {
        let kind = attribute.attr_type().iter()?.collect::<Vec<_>>();
        let text = attribute.as_str().ok()?;
        let value = match attribute.attr_value().tag() {
            Tag::PrintableString => DnValue::PrintableString(text.try_into().ok()?),
            Tag::Ia5String => DnValue::Ia5String(text.try_into().ok()?),
            _ => DnValue::Utf8String(text.to_owned()),
        };
        name.push(DnType::from_oid(&kind), value);
    }
    Some(name)
}

/// Returns the name under which the key is encrypted, which binds the key to its certificate.
fn owner(certificate: &[u8]) -> String {
    format!("authority {}", x509::fingerprint(certificate))
}

pub(crate) fn wall_time(unix_seconds: i64) -> WallTime {
    WallTime::from_ms(u64::try_from(unix_seconds).unwrap_or_default().saturating_mul(1_000))
}
