//! Finds components that lose data or throttle it, and exporters whose counters hide a loss.

use super::findings::{Findings, shorten};
use super::outline::Outline;
use crate::components::ComponentKind;
use crate::pipelines::type_of;
use crate::topology::table;
use crate::tree::YamlNode;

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
            if kind == ComponentKind::Processor && type_of(id) == "queuebatch" && !settings.has(&["queue_size"]) {
                let message = format!(
                    "{} admits only ten small requests for each batch, which slows its senders: set queue_size",
                    shorten(id)
                );
                findings.warning("small_queue", at, &path, message);
            }
            let is_serial = settings.get("max_batch_request_parallelism").and_then(YamlNode::text) == Some("1");
            if type_of(id) == "prometheusremotewrite" && settings.has(&["wal"]) && !is_serial {
                let message = format!(
                    "{} sends its `wal` out of order, and Prometheus refuses the older samples: \
                     set max_batch_request_parallelism to 1",
                    shorten(id)
                );
                findings.warning("unordered_writes", at, &path, message);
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
