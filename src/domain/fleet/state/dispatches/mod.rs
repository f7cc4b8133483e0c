//! Dispatches: the restarts, pushes and custom messages of operators. A dispatch has one *delivery* per agent.

pub(crate) mod cancel_dispatch;
pub(crate) mod create_dispatch;
pub(crate) mod expand_dispatch;
pub(crate) mod expire_deliveries;
pub(crate) mod mark_deliveries;
pub(crate) mod move_dispatch;
mod retire;
