//! `/dispatches`: restarts, pushes and custom messages to agents. A dispatch has one delivery for each agent.

mod request;
mod response;

pub use self::request::*;
pub use self::response::*;
use crate::paging::PageQuery;

endpoints! {
    /// List dispatches, newest first
    LIST_DISPATCHES = GET "/api/v1/dispatches" query(PageQuery) -> DispatchList;
    /// Send a restart, a push or a custom message to agents
    CREATE_DISPATCH = POST "/api/v1/dispatches" query(DispatchQuery) body(NewDispatch) -> Dispatch;
    /// Get a dispatch and its deliveries
    SHOW_DISPATCH = GET "/api/v1/dispatches/{id}" query(PageQuery) -> Dispatch;
    /// Cancel queued deliveries
    CANCEL_DISPATCH = DELETE "/api/v1/dispatches/{id}" -> Dispatch;
}
