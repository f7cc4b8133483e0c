//! The credentials of a notification: its URL, and the key that signs messages as Standard Webhooks specifies.

use std::ops::RangeInclusive;

use ampora_base::entropy;
use ampora_fleet::records::{Keyring, Notification, Sealed};
use ampora_secrets::{DecryptedSecrets, MissingKey};
use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use url::Url;

/// The maximum length of a URL.
const URL_BYTES_MAX: usize = 2048;

/// The sizes that the specification allows for a signing key.
const SIGNING_KEY_BYTES: RangeInclusive<usize> = 24..=64;

/// A value of a notification that is stored encrypted and never shown.
pub struct Credential {
    field: Field,
    bytes: Vec<u8>,
}

/// The reason why a credential is invalid. The text never contains the credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidCredential(pub(crate) &'static str);

#[derive(Clone, Copy)]
enum Field {
    Url,
    SigningKey,
}

impl Field {
    /// Returns the name to which the ciphertext is bound, so that it cannot be moved to another field or notification.
    fn owner(self, notification: &str) -> String {
        match self {
            Self::Url => format!("notification/{notification}/url"),
            Self::SigningKey => format!("notification/{notification}/signing-key"),
        }
    }
}

impl Credential {
    /// Parses a signing secret.
    ///
    /// # Errors
    /// Fails unless the text is 24 to 64 bytes in Base64, with or without the prefix `whsec_`.
    pub fn signing_secret(text: &str) -> Result<Self, InvalidCredential> {
        let bytes = STANDARD.decode(text.strip_prefix("whsec_").unwrap_or(text)).ok();
        let rule = "the signing secret must be 24 to 64 bytes in Base64, such as from `openssl rand -base64 32`";
        let bytes = bytes.filter(|bytes| SIGNING_KEY_BYTES.contains(&bytes.len())).ok_or(InvalidCredential(rule))?;
        Ok(Self { field: Field::SigningKey, bytes })
    }

    /// Generates a signing secret of 256 bits, and returns it with its text.
    pub fn new_signing_secret() -> (Self, String) {
        let bytes = entropy::bytes::<32>();
        (Self { field: Field::SigningKey, bytes: bytes.into() }, format!("whsec_{}", STANDARD.encode(bytes)))
    }

    pub(crate) fn url(url: &Url) -> Self {
        Self { field: Field::Url, bytes: url.as_str().into() }
    }

    /// Encrypts the credential for the notification `name`. Returns `stored` if that holds the same credential, so that
    /// repeating a request changes nothing.
    ///
    /// # Errors
    /// Fails if this node cannot open the keyring.
    pub fn seal(
        &self,
        contents: &DecryptedSecrets,
        keyring: &Keyring,
        name: &str,
        stored: Option<&Sealed>,
    ) -> Result<Sealed, MissingKey> {
        let owner = self.field.owner(name);
        let same = stored.filter(|stored| contents.open_credential(&owner, stored).as_ref() == Some(&self.bytes));
        same.cloned().map_or_else(|| contents.seal_credential(keyring, &owner, &self.bytes), Ok)
    }
}

pub(crate) fn parse_url(text: &str) -> Result<Url, InvalidCredential> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.filter(|url| url.as_str().len() <= URL_BYTES_MAX);
    url.ok_or(InvalidCredential("the URL must start with https:// or http://, and have at most 2048 bytes"))
}

/// The decrypted credentials of a notification.
pub(crate) struct Receiver {
    pub(crate) url: Url,
    pub(crate) signing_key: Vec<u8>,
}

impl Receiver {
    /// Decrypts the credentials. Returns `None` if this node cannot read one of them.
    pub(crate) fn open(
        contents: &DecryptedSecrets,
        Notification { name, settings, .. }: &Notification,
    ) -> Option<Self> {
        let url = String::from_utf8(contents.open_credential(&Field::Url.owner(name), &settings.url)?).ok()?;
        let signing_key = contents.open_credential(&Field::SigningKey.owner(name), &settings.signing_key)?;
        Some(Self { url: url.parse().ok()?, signing_key })
    }

    /// Returns the value of the header `webhook-signature`.
    pub(crate) fn signature(&self, id: &str, unix_seconds: u64, body: &str) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.signing_key);
        let tag = hmac::sign(&key, format!("{id}.{unix_seconds}.{body}").as_bytes());
        format!("v1,{}", STANDARD.encode(tag))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are the test vector of the specification's own libraries.
    #[test]
    fn a_signature_equals_that_of_the_reference_libraries() {
        let key = Credential::signing_secret("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let receiver = Receiver { url: parse_url("https://chat.example").unwrap(), signing_key: key.bytes };
        let signature = receiver.signature("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, r#"{"test": 2432232314}"#);
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn short_secrets_and_other_schemes_are_refused() {
        let is_valid = |bytes: usize| Credential::signing_secret(&STANDARD.encode(vec![7; bytes])).is_ok();
        assert_eq!([23, 24, 64, 65].map(is_valid), [false, true, true, false]);
        for text in ["file:///etc/passwd", "chat.example/hook", &format!("https://chat.example/{}", "a".repeat(2048))] {
            assert!(parse_url(text).expect_err(text).0.starts_with("the URL must start with"), "{text}");
        }
    }
}
