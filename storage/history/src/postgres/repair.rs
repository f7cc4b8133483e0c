//! Handles event bodies that Postgres rejects although they passed the client's checks.
//!
//! A database may have another encoding, another version or limits of its own. The rejected body is located by
//! bisection and escaped, so that the batch is still written with all its rows.

use std::borrow::Cow;

use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;
use tokio_postgres::types::Type;

use super::jsonb::Jsonb;
use super::storable::{escaped, storable, with_time};
use super::{Error, PooledConnection, Purpose};
use crate::event::SpooledEvent;

/// Maximum number of rejected bodies per batch that are searched for individually. After that, all bodies are escaped.
const LOCATED_BODIES_MAX: usize = 8;

/// The events of a batch, and which of their bodies must be escaped.
pub(super) struct BatchBodies<'a> {
    events: &'a [SpooledEvent],
    must_escape: Vec<bool>,
    rejections: usize,
}

impl<'a> BatchBodies<'a> {
    pub(super) fn of(events: &'a [SpooledEvent]) -> Self {
        Self { events, must_escape: vec![false; events.len()], rejections: 0 }
    }

    /// Returns the body of an event for its row. If the row has another time than the event in order to fit a
    /// partition, the event's time is added to the body.
    pub(super) fn body(&self, index: usize, row_time: WallTime) -> Cow<'a, str> {
        let event = &self.events[index].event;
        let has_other_row_time = row_time != event.at;
        match (self.must_escape[index], has_other_row_time) {
            (false, false) => storable(&event.body),
            (false, true) => Cow::Owned(with_time(&event.body, event.at)),
            (true, false) => Cow::Owned(escaped(&event.body, None)),
            (true, true) => Cow::Owned(escaped(&event.body, Some(&rfc3339(event.at)))),
        }
    }

    fn body_at_event_time(&self, index: usize) -> Cow<'a, str> {
        self.body(index, self.events[index].event.at)
    }

    /// Prepares a retry after a failed write: finds the rejected body and marks it to be escaped, or else marks all
    /// bodies.
    ///
    /// Returns `error` if it was not caused by invalid data, or if all bodies are already escaped.
    pub(super) async fn repair(&mut self, connection: &mut PooledConnection, error: Error) -> Result<(), Error> {
        if !error.is_data_error() || self.must_escape.iter().all(|must_escape| *must_escape) {
            return Err(error);
        }
        self.rejections += 1;
        match self.find_rejected_body(connection).await? {
            Some(index) if self.rejections <= LOCATED_BODIES_MAX => self.must_escape[index] = true,
            Some(_) | None => self.must_escape.fill(true),
        }
        Ok(())
    }

    /// Returns the index of a body that the server rejects.
    async fn find_rejected_body(&self, connection: &mut PooledConnection) -> Result<Option<usize>, Error> {
        let mut from = 0;
        let mut to = self.events.len();
        if self.server_accepts(connection, from, to).await? {
            return Ok(None);
        }
        while to - from > 1 {
            let middle = from.midpoint(to);
            if self.server_accepts(connection, from, middle).await? {
                from = middle;
            } else {
                to = middle;
            }
        }
        Ok(Some(from))
    }

    async fn server_accepts(&self, connection: &mut PooledConnection, from: usize, to: usize) -> Result<bool, Error> {
        let bodies: Vec<_> = (from..to).map(|index| Jsonb(self.body_at_event_time(index))).collect();
        let tx = connection.begin(Purpose::Write).await?;
        let sql = "SELECT cardinality($1)";
        let parameter = (&bodies as _, Type::JSONB_ARRAY);
        match tx.query("probe", sql, &[parameter]).await {
            Ok(_) => Ok(true),
            Err(error) if error.is_data_error() => Ok(false),
            Err(error) => Err(error),
        }
    }
}
