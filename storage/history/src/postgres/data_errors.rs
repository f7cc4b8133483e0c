//! Distinguishes errors that are caused by the written data from all others.

use tokio_postgres::error::SqlState;

use super::Error;

impl Error {
    /// Returns the SQLSTATE if the server rejected a query.
    pub(super) fn code(&self) -> Option<&SqlState> {
        if let Self::Query { code, .. } = self { Some(code) } else { None }
    }

    /// Returns whether the server rejected the data as invalid or too large (SQLSTATE classes 22 and 54). It would
    /// reject the same data again.
    pub(super) fn is_data_error(&self) -> bool {
        let code = self.code().map(SqlState::code);
        code.is_some_and(|code| code.starts_with("22") || code.starts_with("54"))
    }
}

/// Converts a number for a `bigint` column.
pub(super) fn bigint(number: u64) -> Result<i64, Error> {
    i64::try_from(number).map_err(|_| Error::Number(number))
}
