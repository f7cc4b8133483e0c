//! The facts about a collector's configuration without which its counters would be misread.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    export::Kind,
    signal::{PerSignal, Signal},
};

/// The ID under which [`decode_metrics`](crate::decode_metrics) reports tail samplers, whose counters have no ID.
pub const TAIL_SAMPLER: &str = "tail_sampling";

/// The meaning of one configuration's counters. By default, every counter means what it says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CounterSemantics {
    /// The receivers that feed several pipelines, each with the number of further copies that it makes of an item.
    pub copies: PerSignal<BTreeMap<Arc<str>, u32>>,
    /// The exporters that count items as sent without having delivered them, each with the reason and the remedy.
    pub unconfirmed: BTreeMap<Arc<str>, &'static str>,
    /// The load-balancing exporters that have a queue for each gateway, each with the requests that such a queue holds.
    pub gateway_queues: BTreeMap<Arc<str>, u32>,
    /// The components whose counters are not known. A connector is listed as an exporter.
    pub unknown: PerSignal<BTreeSet<(Kind, Arc<str>)>>,
    /// The connectors. Some, such as `failover`, count like exporters, but what they pass on is not delivered.
    pub connectors: BTreeSet<Arc<str>>,
    /// The ID of the first tail sampler.
    pub tail_sampler: Option<Arc<str>>,
}

impl CounterSemantics {
    /// Returns `true` if the exporter's count of sent items says nothing about their delivery.
    pub(crate) fn is_unconfirmed(&self, exporter: &str) -> bool {
        self.unconfirmed.contains_key(exporter)
    }

    /// Adds the facts about another configuration, such as one with other parts.
    pub fn merge(&mut self, other: &Self) {
        self.unconfirmed.extend(other.unconfirmed.clone());
        self.gateway_queues.extend(other.gateway_queues.clone());
        for signal in Signal::ALL {
            self.copies[signal].extend(other.copies[signal].clone());
            self.unknown[signal].extend(other.unknown[signal].iter().cloned());
        }
    }
}
