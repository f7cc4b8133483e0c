//! Generates keys and edits of secrets.

use ampora_ids::{KeyId, ValueId};

use super::*;
use crate::proposal::{NoteKeyExport, PutKeyring, PutSecret};
use crate::records::{EncryptedValue, Sealed};

fn key() -> impl Strategy<Value = KeyId> {
    (0..2_u8).prop_map(|number| KeyId([number; 16]))
}

fn sealed() -> impl Strategy<Value = Sealed> {
    (key(), vec(any::<u8>(), 0..2)).prop_map(|(key, bytes)| Sealed { key, nonce: [0; 12], bytes })
}

pub(super) fn proposals() -> impl Strategy<Value = Proposal> {
    let value = (0..6_u8, sealed());
    let value = value.prop_map(|(id, sealed)| EncryptedValue { id: ValueId([id; 16]), sealed, has_brace: false });
    let put = (text(), option::of(value), option::of(vec(text(), 0..2)), any::<bool>())
        .prop_map(|(name, value, hosts, revokes_old)| PutSecret { name, value, hosts, revokes_old, team: None });
    prop_oneof![
        3 => (option::of(key()), key(), vec((key(), sealed()), 1..3))
            .prop_map(|(replaces, key, data_keys)| PutKeyring { replaces, key, data_keys }.into()),
        3 => key().prop_map(|key| NoteKeyExport { key }.into()),
        3 => put.prop_map(|put| Edit::PutSecret(put).into()),
        1 => text().prop_map(|name| Edit::DeleteSecret { name, team: None }.into()),
        1 => (text(), text()).prop_map(|(group, secret)| Edit::RenewSecret { group, secret }.into()),
    ]
}
