//! Renders responses for snapshot tests.

use super::output::Renderers;
use super::text::RenderOptions;

/// A time one minute before the one at which [`rendered`] computes ages.
pub(super) const A_MINUTE_AGO: &str = "1970-01-01T00:00:00.000Z";

/// Returns what a command prints for a response: its table, its wide table if that differs, and its names.
pub(super) fn rendered<T>(renderers: Renderers<T>, response: &T) -> String {
    let [narrow, wide] =
        [false, true].map(|is_wide| (renderers.text)(response, &RenderOptions { is_wide, now_ms: 60_000 }));
    let wide = if wide == narrow { String::new() } else { format!("--- wide\n{wide}") };
    format!("{narrow}{wide}--- name\n{}", (renderers.names)(response).join("\n"))
}
