//! Writes rows that have a key of their own: audit records and finished deliveries.
//!
//! One statement inserts a batch and skips existing rows. The cursor moves in the same transaction, and nothing is
//! written if a newer holder of the lease has already written.

use std::borrow::Cow;

use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, ToSql, Type};

use super::lease::{self, LeaseFence};
use super::storable::{escaped, storable};
use super::{Error, PooledConnection, Purpose, cursor};

/// A parameter with its type.
pub(super) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

/// Returns a column of a row.
pub(super) fn get<'a, T: FromSql<'a>>(row: &'a Row, column: usize) -> Result<T, Error> {
    let name = "row";
    row.try_get(column).map_err(|source| Error::TypeMismatch { name, source })
}

/// The rows of a table as arrays, one for each column. The arrays own their data, because with borrowed data the
/// future that writes them could not be spawned.
pub(super) trait Columns: Sized + Send + Sync {
    /// The value from which a row is built.
    type Row: Sync;

    /// The name of the query.
    const NAME: &'static str;

    /// Inserts the arrays with `ON CONFLICT DO NOTHING`.
    const INSERT: &'static str;

    /// Converts rows to columns.
    fn from_rows(rows: &[Self::Row], encoding: TextEncoding) -> Result<Self, Error>;

    /// Returns the arrays.
    fn parameters(&self) -> Vec<Parameter<'_>>;
}

/// How texts are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TextEncoding {
    /// Unchanged, except for characters that Postgres cannot store.
    Plain,
    /// In ASCII, because the server rejected the plain text.
    Ascii,
}

impl TextEncoding {
    /// Encodes a text for a `text` column, which stores everything except NUL.
    pub(super) fn text(self, text: &str) -> Cow<'_, str> {
        let is_storable = |c: char| match self {
            Self::Plain => c != '\0',
            Self::Ascii => matches!(c, ' '..='~'),
        };
        if text.chars().all(is_storable) {
            return Cow::Borrowed(text);
        }
        let mut escaped = String::with_capacity(text.len() + 16);
        for c in text.chars() {
            if is_storable(c) {
                escaped.push(c);
            } else {
                escaped.extend(c.escape_unicode());
            }
        }
        Cow::Owned(escaped)
    }

    /// Encodes JSON for a `jsonb` column.
    pub(super) fn json(self, json: &str) -> Cow<'_, str> {
        match self {
            Self::Plain => storable(json),
            Self::Ascii => Cow::Owned(escaped(json, None)),
        }
    }
}

/// The expected and the new position of a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CursorMove {
    /// The position that the cursor must already have reached.
    pub from: u64,
    /// The new position.
    pub upto: u64,
}

/// Writes rows and moves the cursor. If the server rejects the batch, retries row by row and escapes rejected rows.
pub(super) async fn put<C: Columns>(
    connection: &mut PooledConnection,
    lease_fence: LeaseFence,
    key: &str,
    cursor_move: CursorMove,
    rows: &[C::Row],
) -> Result<(), Error> {
    // single rows leave the cursor in place; a final insert without rows moves it
    let unmoved = CursorMove { upto: cursor_move.from, ..cursor_move };
    match insert::<C>(connection, lease_fence, key, cursor_move, rows, TextEncoding::Plain).await {
        Err(error) if error.is_data_error() => {}
        result => return result,
    }
    for row in rows.chunks(1) {
        match insert::<C>(connection, lease_fence, key, unmoved, row, TextEncoding::Plain).await {
            Err(error) if error.is_data_error() => {
                insert::<C>(connection, lease_fence, key, unmoved, row, TextEncoding::Ascii).await?;
            }
            result => result?,
        }
    }
    insert::<C>(connection, lease_fence, key, cursor_move, &[], TextEncoding::Plain).await
}

async fn insert<C: Columns>(
    connection: &mut PooledConnection,
    lease_fence: LeaseFence,
    key: &str,
    cursor_move: CursorMove,
    rows: &[C::Row],
    encoding: TextEncoding,
) -> Result<(), Error> {
    let columns = C::from_rows(rows, encoding)?;
    let tx = connection.begin(Purpose::Write).await?;
    lease::record_fence(&tx, lease_fence).await?;
    let position = cursor::lock(&tx, key).await?;
    if position < cursor_move.from {
        return Err(Error::CursorMovedBack { cursor: key.to_owned(), known: cursor_move.from, found: position });
    }
    if !rows.is_empty() {
        let parameters = columns.parameters();
        tx.execute(C::NAME, C::INSERT, &parameters).await?;
    }
    cursor::advance(&tx, key, cursor_move.upto, None).await?;
    tx.commit().await
}

#[cfg(test)]
mod tests {
    use super::TextEncoding;

    #[test]
    fn characters_that_a_column_cannot_store_are_escaped() {
        assert_eq!(TextEncoding::Plain.text("é\n"), "é\n");
        assert_eq!(TextEncoding::Plain.text("a\0b"), "a\\u{0}b");
        assert_eq!(TextEncoding::Ascii.text("aé"), "a\\u{e9}");
    }
}
