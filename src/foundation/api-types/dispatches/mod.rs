//! `/dispatches`: instructions to agents. A dispatch is one instruction, and has one delivery for each agent.

mod request;
mod response;

pub use self::request::*;
pub use self::response::*;
use crate::paging::PageQuery;

endpoints! {
    /// List dispatches, newest first
    LIST_DISPATCHES = GET "/api/v1/dispatches" query(PageQuery) -> DispatchList;
    /// Send an instruction to agents
    CREATE_DISPATCH = POST "/api/v1/dispatches" query(DispatchQuery) body(NewDispatch) -> Dispatch;
    /// Get a dispatch and its deliveries
    SHOW_DISPATCH = GET "/api/v1/dispatches/{id}" query(PageQuery) -> Dispatch;
    /// Cancel queued deliveries
    CANCEL_DISPATCH = DELETE "/api/v1/dispatches/{id}" -> Dispatch;
}
