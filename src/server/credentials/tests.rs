//! Tests of secrets, certificate requests, authorities, and the certificates that agents present.

use ampora_base::access::secrets;
use ampora_fleet::proposal::{
    CreateEnrollmentToken, EnrollmentGrant, Entry, IssueCredential, Origin, Proposal, PutEnrollmentRule,
};
use ampora_fleet::records::{Attestation, EnrollmentRule, EnrollmentToken, Principal};
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use ampora_secrets::Vault;
use ampora_time::{FleetTime, WallTime};
use rcgen::{BasicConstraints, CertificateParams, DnType, DnValue, IsCa, Issuer, KeyPair, SanType};

use crate::{AgentSecret, AuthorityError, CertificateRefusal, CertificateRequest, RequestError, Signer, certify, x509};

const AGENT: InstanceUid = InstanceUid::from_u128(7);
const NOW: WallTime = WallTime::from_ms(1_800_000_000_000);
const END: WallTime = WallTime::from_ms(1_800_000_060_000);

fn apply(fleet: &mut Fleet, proposal: impl Into<Proposal>) {
    let origin = Origin { actor: "ada".into(), request_id: "".into(), idempotency: None, team: None, trace: None };
    let entry = Entry { fleet_time: FleetTime::ZERO, wall_time: NOW, origin, proposal: proposal.into() };
    fleet.apply(1, &entry).outcome.check().unwrap();
}

fn request_pem(key: &KeyPair, common_name: &str) -> String {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.serialize_request(key).unwrap().pem().unwrap()
}

/// Returns an authority as another system would create it: its certificate in PEM, and its issuer.
fn foreign_authority() -> (String, Issuer<'static, KeyPair>) {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CountryName, DnValue::PrintableString("NO".try_into().unwrap()));
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    (params.self_signed(&key).unwrap().pem(), Issuer::new(params, key))
}

fn rotate(fleet: &mut Fleet, vault: &Vault) -> Signer {
    let proposal = Signer::generate(NOW).unwrap().to_proposal(false, fleet, vault).unwrap();
    apply(fleet, proposal);
    Signer::open(fleet.authorities().next().unwrap(), fleet, vault).unwrap()
}

/// Returns a fleet in which [`AGENT`] has a certificate for `key`, and the authority that has signed it.
fn enrolled(key: &KeyPair, vault: &Vault) -> (Fleet, Signer) {
    let mut fleet = Fleet::default();
    let keyring = vault.new_keyring(&fleet).unwrap();
    apply(&mut fleet, keyring);
    let signer = rotate(&mut fleet, vault);
    let token = EnrollmentToken {
        id: "a".into(),
        name: "a".into(),
        hash: [0; 32],
        max_uses: None,
        exchange_only: true,
        exchanges: 0,
        expires_at: None,
        expires_at_wall: None,
        labels: Vec::new(),
        created_at: NOW,
        created_by: "".into(),
    };
    apply(&mut fleet, CreateEnrollmentToken { token });
    let proof = CertificateRequest::parse(request_pem(key, "web").as_bytes(), AGENT).unwrap().proof();
    let grant = Some(EnrollmentGrant::Token("a".into()));
    apply(&mut fleet, IssueCredential { agent: AGENT, proof, certificate: Some((1, END)), grant, presented: None });
    (fleet, signer)
}

fn agent_of(fleet: &Fleet, certificate: &[u8], now: WallTime) -> Result<InstanceUid, CertificateRefusal> {
    certify(fleet, &[certificate.into()], now).map(|principal| principal.identity().unwrap().agent)
}

#[test]
fn a_secret_is_read_back_and_a_token_is_none() {
    let secret = AgentSecret { agent: AGENT, random: [9; 32] };
    let parsed = AgentSecret::parse(&secret.to_text()).unwrap();
    assert_eq!((parsed.agent, parsed.hash()), (AGENT, secret.hash()));
    assert!(AgentSecret::parse(&secrets::text([9; 32])).is_none());
}

#[test]
fn a_request_needs_a_known_type_of_key_its_signature_and_no_other_uid() {
    let parse = |pem: &str| CertificateRequest::parse(pem.as_bytes(), AGENT).map(drop);
    for algorithm in [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ED25519] {
        assert_eq!(parse(&request_pem(&KeyPair::generate_for(algorithm).unwrap(), &AGENT.to_string())), Ok(()));
    }
    let key = KeyPair::generate().unwrap();
    assert_eq!(parse(&request_pem(&key, &InstanceUid::max().to_string())), Err(RequestError::OtherAgent));
    assert_eq!(parse(&key.serialize_pem()), Err(RequestError::Malformed));
    let other_curve = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512).unwrap();
    assert_eq!(parse(&request_pem(&other_curve, "web")), Err(RequestError::UnsupportedKey));

    let mut der = CertificateParams::default().serialize_request(&key).unwrap().der().to_vec();
    *der.last_mut().unwrap() ^= 1;
    assert_eq!(parse(&x509::to_pem(&der).replace("CERTIFICATE", "CERTIFICATE REQUEST")), Err(RequestError::Signature));
}

#[test]
fn weak_requests_are_refused() {
    let parse = |pem: &str| CertificateRequest::parse(pem.as_bytes(), AGENT).map(drop);
    assert_eq!(parse(include_str!("fixtures/rsa-2048-sha256.csr")), Ok(()));
    assert_eq!(parse(include_str!("fixtures/rsa-2048-sha1.csr")), Err(RequestError::Signature));
    assert_eq!(parse(include_str!("fixtures/rsa-1024-sha256.csr")), Err(RequestError::Signature));
    assert_eq!(parse(include_str!("fixtures/ed25519-small-order.csr")), Err(RequestError::Signature));
}

#[test]
fn a_certificate_counts_only_with_the_enrolled_key_a_trusted_authority_and_in_time() {
    let (key, vault) = (KeyPair::generate().unwrap(), Vault::default());
    let (mut fleet, signer) = enrolled(&key, &vault);
    let certificate = signer.sign(&key, AGENT, NOW, END).unwrap();
    assert_eq!(agent_of(&fleet, &certificate, NOW), Ok(AGENT));
    assert_eq!(agent_of(&fleet, &certificate, END + 1), Err(CertificateRefusal::Expired));

    let of_a_thief = signer.sign(&KeyPair::generate().unwrap(), AGENT, NOW, END).unwrap();
    assert_eq!(agent_of(&fleet, &of_a_thief, NOW), Err(CertificateRefusal::Unknown));
    let home_made = Signer::generate(NOW).unwrap().sign(&key, AGENT, NOW, END).unwrap();
    assert_eq!(agent_of(&fleet, &home_made, NOW), Err(CertificateRefusal::Untrusted));

    let renewed = rotate(&mut fleet, &vault).sign(&key, AGENT, NOW, END).unwrap();
    assert_eq!([&certificate, &renewed].map(|it| agent_of(&fleet, it, NOW)), [Ok(AGENT); 2]);
    let without_key = Signer::open(fleet.authorities().next().unwrap(), &fleet, &Vault::default());
    assert!(matches!(without_key, Err(AuthorityError::Sealed(_))));
}

#[test]
fn certificates_have_their_own_serial_numbers_an_end_and_the_usage_for_clients() {
    let (signer, key) = (Signer::generate(NOW).unwrap(), KeyPair::generate().unwrap());
    let [first, second] = [(); 2].map(|()| signer.sign(&key, AGENT, NOW, END).unwrap());
    let [first, second] = [&first, &second].map(|der| x509::parse(der).unwrap());
    assert_ne!(first.raw_serial(), second.raw_serial());
    assert_eq!(first.validity().not_after.timestamp(), 1_800_000_060);
    let usage = first.extended_key_usage().unwrap().unwrap().value;
    assert!(usage.client_auth && !usage.server_auth && !first.is_ca());
}

#[test]
fn only_a_valid_authority_with_its_key_is_imported() {
    let (pem, issuer) = foreign_authority();
    let (key, other_key) = (issuer.key().serialize_pem(), KeyPair::generate().unwrap());
    Signer::import(&pem, &key, NOW).unwrap();
    assert!(matches!(Signer::import(&pem, &other_key.serialize_pem(), NOW), Err(AuthorityError::Mismatch)));
    assert!(matches!(Signer::import(&pem, "", NOW), Err(AuthorityError::Key)));
    assert!(matches!(Signer::import(&pem, &key, WallTime::ZERO), Err(AuthorityError::Dates)));
    let leaf = CertificateParams::default().self_signed(&other_key).unwrap().pem();
    assert!(matches!(Signer::import(&leaf, &other_key.serialize_pem(), NOW), Err(AuthorityError::Certificate)));
}

#[test]
fn a_rule_gives_each_name_of_its_authority_one_uid_and_its_labels() {
    let ((pem, trusted), (_, stranger)) = (foreign_authority(), foreign_authority());
    let authorities = x509::parse_authorities(&pem).unwrap();
    let attestation = Attestation::Certificate { authorities, pattern: "spiffe://example.org/{node}".into() };
    let labels = vec![("node".into(), "n-{node}".into())];
    let mut fleet = Fleet::default();
    let rule = EnrollmentRule { name: "spire".into(), attestation, labels, created_index: 0, resource_version: 0 };
    apply(&mut fleet, PutEnrollmentRule { rule });
    let present = |issuer: &Issuer<'_, KeyPair>, name: &str| {
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![SanType::URI(name.try_into().unwrap())];
        certify(&fleet, &[params.signed_by(&KeyPair::generate().unwrap(), issuer).unwrap().der().clone()], NOW)
    };

    let [first, renewed, other] =
        ["a", "a", "b"].map(|node| present(&trusted, &format!("spiffe://example.org/{node}")));
    assert_eq!(first, renewed);
    let [Ok(Principal::Agent(first)), Ok(Principal::Agent(other))] = [first, other] else { panic!("refused") };
    assert_ne!(first.agent, other.agent);
    assert_eq!(first.grant.as_ref().unwrap().labels, [("node".into(), "n-a".into())]);
    assert_eq!(present(&stranger, "spiffe://example.org/a"), Err(CertificateRefusal::Untrusted));
    assert_eq!(present(&trusted, "spiffe://example.net/a"), Err(CertificateRefusal::Unknown));
    assert_eq!(
        present(&trusted, &format!("spiffe://example.org/{}", "x".repeat(128))),
        Err(CertificateRefusal::Labels)
    );
}
