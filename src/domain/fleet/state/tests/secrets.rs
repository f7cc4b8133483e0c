//! Tests how long the fleet keeps the values that no revision uses.

use ampora_ids::{KeyId, ValueId};

use super::*;
use crate::proposal::{Change, PutKeyring, PutSecret, PutTeam};
use crate::records::{EncryptedValue, Sealed};
use crate::state::limits::{DATA_KEYS_MAX, SECRET_VALUES_KEPT};

fn sealed(key: KeyId) -> Sealed {
    Sealed { key, nonce: [0; 12], bytes: Vec::new() }
}

/// Switches to the secrets key with this number, and adds a data key.
fn rotate(log: &mut Log, number: u128) {
    let (keyring, key) = (log.fleet.keyring(), KeyId(number.to_le_bytes()));
    let data_keys = keyring.data_keys.iter().cloned().chain([(key, sealed(key))]).collect();
    log.outcome(PutKeyring { replaces: keyring.key, key, data_keys }.into()).check().unwrap();
}

/// Stores the values with these numbers, one after the other, in a secret of a team.
fn put(log: &mut Log, team: &str, numbers: std::ops::Range<u128>) {
    let sealed = sealed(log.fleet.keyring().newest_data_key().unwrap());
    let edits = numbers.map(|number| {
        let value = EncryptedValue { id: ValueId(number.to_le_bytes()), sealed: sealed.clone(), has_brace: false };
        let (name, team) = ("key".into(), Some(team.into()));
        Edit::PutSecret(PutSecret { name, team, value: Some(value), ..PutSecret::default() })
    });
    log.outcome(Change { edits: edits.collect(), ..Change::default() }.into()).check().unwrap();
}

fn log() -> Log {
    let mut log = Log { is_checked: false, ..Log::with_node() };
    for name in ["busy", "quiet"] {
        log.outcome(PutTeam { name: name.into(), description: None }.into()).check().unwrap();
    }
    rotate(&mut log, 0);
    log
}

#[test]
fn a_busy_team_pushes_out_only_its_own_oldest_values() {
    let mut log = log();
    put(&mut log, "quiet", 0..3);
    (1..=32).for_each(|batch| put(&mut log, "busy", batch * 100..(batch + 1) * 100));
    let is_kept = |number: u128| log.fleet.secret_value(ValueId(number.to_le_bytes())).is_some();
    assert_eq!([0, 1, 100, 302, 303, 3299].map(is_kept), [true, true, false, false, true, true]);
    assert_eq!(log.fleet.secret_values().count(), SECRET_VALUES_KEPT);
}

#[test]
fn earlier_values_do_not_prevent_a_rotation() {
    let mut log = log();
    for number in 1..=DATA_KEYS_MAX as u128 + 20 {
        put(&mut log, "busy", number..number + 1);
        rotate(&mut log, number);
    }
    assert!(log.fleet.secret_values().all(|value| log.fleet.may_offer_value(value.id)));
}
