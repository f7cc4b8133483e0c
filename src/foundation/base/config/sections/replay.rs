//! `replay.*`: the collectors in which this node replays samples.

use crate::config::key::section;
use crate::config::syntax::list;

/// The maximum number of collectors.
const COLLECTORS_MAX: usize = 8;

section! {
    /// The programs for replays.
    ReplaySection {
        /// The paths of collectors, such as `/usr/bin/otelcol-contrib`. A replay uses the one with the version of the
        /// sample's agents, or else the first. It runs in a sandbox, which needs Linux with Landlock. If the list is
        /// empty, the node looks for `otelcol-contrib`, `otelcol-k8s` or `otelcol` in its `PATH`.
        collectors: Vec<String> => list("paths", COLLECTORS_MAX, |raw| Ok(raw.path()?.display().to_string()));
    }
}
