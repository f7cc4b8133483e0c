//! Parses JWTs and the keys of issuers, and checks signatures.

use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::claims::Claims;
use crate::error::{Refusal, quoted};

/// The maximum length of a JWT. An ID token that lists hundreds of groups fits.
const JWT_BYTES_MAX: usize = 48 * 1024;

/// ECDSA on the curve P-521 (RFC 7518, section 3.4), which `jsonwebtoken` lacks.
const ES512: &str = "ES512";

/// A JWT that has not been verified.
pub struct Jwt<'a> {
    /// The header and the claims, as they were signed.
    signed: &'a str,
    signature: &'a str,
    header: Header,
    claims: Claims,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

impl<'a> Jwt<'a> {
    /// Reads the header and the issuer.
    ///
    /// # Errors
    /// Fails if the text is not a JWT of at most 48 KiB with an issuer and an asymmetric algorithm.
    pub fn parse(text: &'a str) -> Result<Self, Refusal> {
        if text.len() > JWT_BYTES_MAX {
            return Err(Refusal::Malformed);
        }
        let read = || {
            let (signed, signature) = text.rsplit_once('.')?;
            let (header, claims) = signed.split_once('.')?;
            Some(Self { signed, signature, header: decode(header)?, claims: Claims::new(decode(claims)?) })
        };
        let jwt = read().ok_or(Refusal::Malformed)?;
        match jwt.header.alg.parse::<Algorithm>() {
            Err(_) if jwt.header.alg != ES512 => Err(Refusal::Malformed),
            _ if jwt.claims.text("iss").is_none() => Err(Refusal::Claim("iss")),
            Ok(algorithm) if algorithm.family() == AlgorithmFamily::Hmac => Err(jwt.wrong_algorithm()),
            _ => Ok(jwt),
        }
    }

    /// Returns the issuer that the JWT names. It serves only to look up whether that issuer is trusted.
    pub fn alleged_issuer(&self) -> &str {
        self.claims.issuer()
    }

    /// Returns `true` if the unverified JWT has a claim with this value. Use it only to tell whom a refusal concerns.
    pub fn alleges(&self, name: &str, value: &str) -> bool {
        self.claims.has(name, value)
    }

    /// Returns the claims if one of the issuer's keys has signed them. Audience and times are not checked.
    pub(crate) fn signed_claims(&self, keys: &[Key]) -> Result<Claims, Refusal> {
        let id = self.header.kid.as_deref();
        let mut candidates = keys.iter().filter(|key| id.is_none() || key.id.as_deref() == id).peekable();
        candidates.peek().ok_or_else(|| Refusal::UnknownKey(quoted(id.unwrap_or_default())))?;
        let mut verdicts = candidates.filter_map(|key| key.has_signed(self)).peekable();
        verdicts.peek().ok_or_else(|| self.wrong_algorithm())?;
        verdicts.any(|has_signed| has_signed).then(|| self.claims.clone()).ok_or(Refusal::Signature)
    }

    fn wrong_algorithm(&self) -> Refusal {
        Refusal::Algorithm(self.header.alg.clone())
    }
}

/// A public key with which an issuer signs.
#[derive(Debug)]
pub(crate) struct Key {
    id: Option<String>,
    /// The only algorithm of the key, if the issuer names one.
    algorithm: Option<String>,
    public: PublicKey,
}

#[derive(Debug)]
enum PublicKey {
    /// An uncompressed point on the curve P-521.
    P521(Vec<u8>),
    Other(DecodingKey),
}

impl Key {
    /// Reads an entry of a key set. Returns `None` for a key of another purpose or an unknown type.
    pub(crate) fn parse(entry: Value) -> Option<Self> {
        let text = |name: &str| entry[name].as_str().map(str::to_owned);
        let id = text("kid");
        let algorithm = text("alg");
        let is_known = |name: &String| name == ES512 || name.parse::<Algorithm>().is_ok();
        if text("use").is_some_and(|purpose| purpose != "sig") || !algorithm.as_ref().is_none_or(is_known) {
            return None;
        }
        let public = if entry["crv"] == "P-521" {
            let [x, y] = ["x", "y"].map(|name| URL_SAFE_NO_PAD.decode(text(name)?).ok());
            PublicKey::P521([vec![4], x?, y?].concat())
        } else {
            PublicKey::Other(DecodingKey::from_jwk(&serde_json::from_value::<Jwk>(entry).ok()?).ok()?)
        };
        Some(Self { id, algorithm, public })
    }

    /// Returns whether the key has signed a JWT; `None` if the key cannot be used with the JWT's algorithm.
    fn has_signed(&self, jwt: &Jwt<'_>) -> Option<bool> {
        let name = Some(&jwt.header.alg).filter(|name| self.algorithm.as_ref().is_none_or(|own| own == *name))?;
        let signed = jwt.signed.as_bytes();
        match &self.public {
            PublicKey::P521(point) => (name == ES512).then(|| {
                let key = UnparsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, point);
                URL_SAFE_NO_PAD.decode(jwt.signature).is_ok_and(|signature| key.verify(signed, &signature).is_ok())
            }),
            PublicKey::Other(key) => {
                let algorithm =
                    name.parse::<Algorithm>().ok().filter(|algorithm| algorithm.family() == key.family())?;
                Some(jsonwebtoken::crypto::verify(jwt.signature, signed, key, algorithm).unwrap_or(false))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
    use serde_json::json;

    use super::*;

    #[test]
    fn es512_is_verified_with_a_key_on_p521() {
        let encode = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let [own, foreign] = [(); 2].map(|()| EcdsaKeyPair::generate(&ECDSA_P521_SHA512_FIXED_SIGNING).unwrap());
        let (x, y) = own.public_key().as_ref()[1..].split_at(66);
        let keys = [Key::parse(json!({"kty": "EC", "crv": "P-521", "x": encode(x), "y": encode(y)})).unwrap()];
        let verify = |algorithm: &str, pair: &EcdsaKeyPair| {
            let parts = [json!({"alg": algorithm}), json!({"iss": "vault"})];
            let signed = parts.map(|part| encode(part.to_string().as_bytes())).join(".");
            let signature = encode(pair.sign(&SystemRandom::new(), signed.as_bytes()).unwrap().as_ref());
            Jwt::parse(&format!("{signed}.{signature}")).unwrap().signed_claims(&keys).err()
        };
        assert_eq!(verify(ES512, &own), None);
        assert_eq!(verify(ES512, &foreign), Some(Refusal::Signature));
        assert_eq!(verify("ES256", &own), Some(Refusal::Algorithm("ES256".to_owned())));
    }
}
