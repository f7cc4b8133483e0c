//! Queries over the index of agents: filters, sorted pages, counts and suggestions.
//!
//! Each query takes at most one pass over the index, which lasts tens of milliseconds for 100 000 agents. Callers run
//! queries on a blocking thread.

mod column;
mod counts;
mod filter;
mod sort;
mod suggestions;

pub use column::Column;
pub use counts::count;
pub use filter::AgentFilter;
pub use sort::{Order, SortKey};
pub use suggestions::suggest;

/// Returns `true` if `text` contains `part`, which must be in lower case.
pub fn contains_ignoring_case(text: &str, part: &str) -> bool {
    if text.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
        text.contains(part)
    } else {
        text.to_lowercase().contains(part)
    }
}
