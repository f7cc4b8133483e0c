//! The spans of a traced proposal: one on the node that proposes it, and one on each node that applies its entry.

use std::sync::Arc;

use ampora_base::observability::traces;
use ampora_fleet::effect::Effect;
use ampora_fleet::proposal::{Entry, Origin, Proposal};
use ampora_raft::{Committed, Consensus, EffectSink, ProposeError};
use tracing::{Span, field, info_span};

/// Submits a proposal. If its origin is traced, a span covers the wait, and the entry carries that span's context.
pub(super) async fn submit(
    consensus: &Consensus,
    origin: Origin,
    proposal: Proposal,
) -> Result<Committed, ProposeError> {
    let kind = proposal.inner().name();
    let span = traces::child_span(origin.trace, || info_span!("propose", proposal = kind, log.index = field::Empty));
    let result = consensus.submit(Origin { trace: traces::context_of(&span), ..origin }, proposal).await;
    if let Ok(committed) = &result {
        span.record("log.index", committed.index);
    }
    if !result.as_ref().is_ok_and(|committed| committed.outcome.check().is_ok()) {
        traces::mark_failed(&span);
    }
    result
}

/// Returns a sink that starts the spans of applied entries, and passes effects to `next`.
pub(super) fn chain(next: Arc<dyn EffectSink>) -> Arc<dyn EffectSink> {
    Arc::new(TracingSink(next))
}

struct TracingSink(Arc<dyn EffectSink>);

impl EffectSink for TracingSink {
    fn publish(&self, index: u64, effects: Vec<Effect>) {
        self.0.publish(index, effects);
    }

    fn fleet_replaced(&self, index: u64) {
        self.0.fleet_replaced(index);
    }

    fn apply_span(&self, index: u64, entry: &Entry) -> Span {
        let kind = entry.proposal.inner().name();
        traces::child_span(entry.origin.trace, || info_span!("apply", proposal = kind, log.index = index))
    }
}
