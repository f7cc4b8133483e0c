//! Finds components that lose data at every restart, and exporters whose counters hide a loss.

use super::findings::{Findings, shorten};
use super::outline::Outline;
use crate::components::ComponentKind;
use crate::topology::table;

/// Checks the components that a collector starts, which are those in a pipeline.
pub(super) fn check(outline: &Outline<'_>, findings: &mut Findings) {
    for kind in [ComponentKind::Receiver, ComponentKind::Processor, ComponentKind::Exporter] {
        for (id, settings) in outline.started(kind) {
            let at = settings.location;
            let path = [kind.section(), id];
            if let Some(cost) = table::restart_cost(kind, id, settings) {
                let message = format!("at each restart, {} {}", shorten(id), cost.text);
                let add = if cost.is_avoidable { Findings::warning } else { Findings::info };
                add(findings, "restart_cost", at, &path, message);
            }
            if kind == ComponentKind::Exporter
                && let Some(reason) = table::why_delivery_unconfirmed(id, settings)
            {
                let message = format!("flow and the data gate cannot judge {}, which {reason}", shorten(id));
                findings.info("unconfirmed_delivery", at, &path, message);
            }
        }
    }
}
