//! Encodes the fields of row keys as bytes that sort like the values.

use std::sync::Arc;

use ampora_ids::{ChangeRequestId, ConfigHash, DispatchId, InstanceUid, NodeId, RevisionSpecId, RolloutId, ValueId};

/// A field of a row key.
pub(super) trait Key: Sized {
    /// Appends the encoding to `bytes`.
    fn encode(&self, bytes: &mut Vec<u8>);

    /// Takes a value from the start of `bytes`. Returns `None` if they do not start with one.
    fn decode(bytes: &mut &[u8]) -> Option<Self>;
}

/// A name has no length prefix and takes all remaining bytes, so it must be the last field of a key.
impl Key for Arc<str> {
    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend(self.as_bytes());
    }

    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        std::str::from_utf8(std::mem::take(bytes)).ok().map(Arc::from)
    }
}

/// Implements [`Key`] for types of a fixed size, given their conversions to and from an array of bytes.
macro_rules! fixed_size {
    ($($key:ty: $to_array:expr, $from_array:expr;)+) => {
        $(impl Key for $key {
            fn encode(&self, bytes: &mut Vec<u8>) {
                bytes.extend($to_array(*self));
            }

            fn decode(bytes: &mut &[u8]) -> Option<Self> {
                let (array, rest) = bytes.split_first_chunk()?;
                *bytes = rest;
                Some(*array).map($from_array)
            }
        })+
    };
}

fixed_size! {
    u16: u16::to_be_bytes, u16::from_be_bytes;
    u64: u64::to_be_bytes, u64::from_be_bytes;
    u128: u128::to_be_bytes, u128::from_be_bytes;
    RevisionSpecId: |Self(id)| id, Self;
    ValueId: |Self(id)| id, Self;
    InstanceUid: InstanceUid::into_bytes, InstanceUid::from_bytes;
    ConfigHash: |Self(hash)| hash, Self;
    NodeId: |Self(id)| id.to_be_bytes(), |array| Self(u64::from_be_bytes(array));
    DispatchId: |Self(id)| id.to_be_bytes(), |array| Self(u64::from_be_bytes(array));
    ChangeRequestId: |Self(id)| id.to_be_bytes(), |array| Self(u64::from_be_bytes(array));
    RolloutId: |Self(id)| id.to_be_bytes(), |array| Self(u64::from_be_bytes(array));
}
