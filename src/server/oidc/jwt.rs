//! Parses JWTs and the keys of issuers, and checks signatures.

use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header, Validation, dangerous};
use serde_json::{Map, Value};

use crate::claims::Claims;
use crate::error::{Refusal, quoted};

/// The maximum length of a JWT. An ID token that lists hundreds of groups fits.
const JWT_BYTES_MAX: usize = 48 * 1024;

/// A JWT that has not been verified.
pub struct Jwt<'a> {
    text: &'a str,
    header: Header,
    issuer: String,
}

impl<'a> Jwt<'a> {
    /// Reads the header and the issuer.
    ///
    /// # Errors
    /// Fails if the text is not a JWT of at most 48 KiB with an issuer and an asymmetric algorithm.
    pub fn parse(text: &'a str) -> Result<Self, Refusal> {
        let decoded = (text.len() <= JWT_BYTES_MAX).then(|| dangerous::insecure_decode::<Value>(text).ok());
        let decoded = decoded.flatten().ok_or(Refusal::Malformed)?;
        let issuer = decoded.claims["iss"].as_str().ok_or(Refusal::Claim("iss"))?.to_owned();
        let jwt = Self { text, header: decoded.header, issuer };
        if jwt.header.alg.family() == AlgorithmFamily::Hmac { Err(jwt.wrong_algorithm()) } else { Ok(jwt) }
    }

    /// Returns the issuer that the JWT names. It serves only to look up whether that issuer is trusted.
    pub fn alleged_issuer(&self) -> &str {
        &self.issuer
    }

    /// Returns the claims if one of the issuer's keys has signed them. It does not check them.
    pub(crate) fn signed_claims(&self, keys: &[Key]) -> Result<Claims, Refusal> {
        let id = self.header.kid.as_deref();
        let mut named = keys.iter().filter(|key| id.is_none() || key.id.as_deref() == id).peekable();
        named.peek().ok_or_else(|| Refusal::UnknownKey(quoted(id.unwrap_or_default())))?;
        let mut suited = named.filter(|key| key.allows(self.header.alg)).peekable();
        suited.peek().ok_or_else(|| self.wrong_algorithm())?;
        // The library would read the system's clock, so this crate checks the claims itself.
        let mut validation = Validation::new(self.header.alg);
        validation.required_spec_claims.clear();
        (validation.validate_exp, validation.validate_aud) = (false, false);
        let decode = |key: &Key| jsonwebtoken::decode::<Map<String, Value>>(self.text, &key.public, &validation).ok();
        suited.find_map(decode).map(|decoded| Claims::new(decoded.claims)).ok_or(Refusal::Signature)
    }

    fn wrong_algorithm(&self) -> Refusal {
        Refusal::Algorithm(format!("{:?}", self.header.alg))
    }
}

/// A public key with which an issuer signs.
#[derive(Debug)]
pub(crate) struct Key {
    id: Option<String>,
    /// The only algorithm of the key, if the issuer names one.
    algorithm: Option<Algorithm>,
    public: DecodingKey,
}

impl Key {
    /// Reads an entry of a key set. Returns `None` for a key of another purpose or an unknown type.
    pub(crate) fn parse(entry: Value) -> Option<Self> {
        let jwk: Jwk = serde_json::from_value(entry).ok()?;
        let public = DecodingKey::from_jwk(&jwk).ok()?;
        let algorithm = jwk.common.key_algorithm.map(Algorithm::try_from).transpose().ok()?;
        let is_for_signatures = jwk.common.public_key_use.is_none_or(|purpose| purpose == PublicKeyUse::Signature);
        is_for_signatures.then_some(Self { id: jwk.common.key_id, algorithm, public })
    }

    fn allows(&self, algorithm: Algorithm) -> bool {
        self.public.family() == algorithm.family() && self.algorithm.is_none_or(|own| own == algorithm)
    }
}
