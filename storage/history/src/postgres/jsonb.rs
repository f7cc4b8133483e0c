//! JSON text in the binary format of JSONB: a version number, then the text.
//!
//! The client does not parse it.

use std::error::Error;

use bytes::{BufMut, BytesMut};
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, to_sql_checked};

/// The only version of the format.
const VERSION: u8 = 1;

/// JSON text as a column value or a parameter.
#[derive(Debug)]
pub(super) struct Jsonb<T>(pub(super) T);

impl<T: AsRef<str> + std::fmt::Debug> ToSql for Jsonb<T> {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        out.put_u8(VERSION);
        out.put_slice(self.0.as_ref().as_bytes());
        Ok(IsNull::No)
    }

    fn accepts(type_: &Type) -> bool {
        *type_ == Type::JSONB
    }

    to_sql_checked!();
}

impl FromSql<'_> for Jsonb<String> {
    fn from_sql(_: &Type, raw: &[u8]) -> Result<Self, Box<dyn Error + Sync + Send>> {
        match raw.split_first() {
            Some((&VERSION, text)) => Ok(Self(std::str::from_utf8(text)?.to_owned())),
            Some(_) | None => Err("unknown version of the JSONB format".into()),
        }
    }

    fn accepts(type_: &Type) -> bool {
        *type_ == Type::JSONB
    }
}
