//! Sample proposals and rows of secrets and their keys.

use std::sync::Arc;

use ampora_fleet::outcome::{Outcome, Rejection};
use ampora_fleet::proposal::{Change, Edit, NoteKeyExport, Proposal, PutKeyring, PutSecret};
use ampora_fleet::records::{EncryptedValue, IdempotencyRow, Keyring, Sealed, Secret, SecretValue};
use ampora_fleet::rows::Row;
use ampora_ids::{KeyId, ValueId};
use ampora_time::{FleetTime, WallTime};

pub(crate) const VALUE: ValueId = ValueId([1; 16]);
const KEY: KeyId = KeyId([2; 16]);
const DATA_KEY: KeyId = KeyId([3; 16]);

fn sealed(key: KeyId) -> Sealed {
    Sealed { key, nonce: [4; 12], bytes: vec![5, 6] }
}

pub(crate) fn proposals() -> [Proposal; 3] {
    let put = PutSecret {
        name: "token".into(),
        value: Some(EncryptedValue { id: VALUE, sealed: sealed(DATA_KEY), has_brace: true }),
        hosts: Some(vec!["otlp.example".into()]),
        revokes_old: true,
        team: None,
    };
    let edits = vec![
        Edit::PutSecret(put),
        Edit::RenewSecret { group: "edge".into(), secret: "token".into() },
        Edit::DeleteSecret { name: "old".into(), team: None },
    ];
    [
        Change { edits, ..Change::default() }.into(),
        PutKeyring { replaces: Some(KeyId([7; 16])), key: KEY, data_keys: vec![(DATA_KEY, sealed(KEY))] }.into(),
        NoteKeyExport { key: KEY }.into(),
    ]
}

pub(crate) fn rows() -> Vec<Row> {
    let (name, [created_at, changed_at]) = (Arc::<str>::from("token"), [8, 9].map(WallTime::from_ms));
    let secret = Secret {
        name: Arc::clone(&name),
        value: VALUE,
        created_at,
        changed_at,
        changed_by: "admin".into(),
        team: None,
    };
    let value = SecretValue {
        id: VALUE,
        secret: Arc::clone(&name),
        version: 300,
        sealed: sealed(DATA_KEY),
        has_brace: true,
        hosts: vec!["otlp.example".into()],
        is_revoked: false,
        is_replaced_by_hand: false,
        team: None,
    };
    let data_keys = vec![(DATA_KEY, sealed(KEY))];
    let keyring = Keyring { key: Some(KEY), data_keys, since: created_at, is_exported: true, resource_version: 10 };
    let rejections = [
        Rejection::UnknownSecret(Arc::clone(&name)),
        Rejection::SecretInUse { secret: name, group: "edge".into() },
        Rejection::SecretRevoked("edge".into()),
    ];
    let rejections = rejections.map(|rejection| {
        let outcome = Outcome::Rejected(rejection);
        Row::Idempotency(Arc::new(IdempotencyRow { digest: [1; 32], outcome, index: 2, at: FleetTime::from_ms(3) }))
    });
    let rows = [Row::Secret(secret.into()), Row::SecretValue(value.into()), Row::Keyring(keyring.into())];
    [rows, rejections].concat()
}
