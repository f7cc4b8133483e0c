//! Losses that a collector's counters show directly, without a comparison with other agents.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    export::Kind,
    process::{Component, IntervalCounts, Process},
    signal::Signal,
};

/// An agent counts as losing data if more than this percentage of a component's items is refused or fails.
pub(crate) const SUFFERING_PERCENT: u64 = 1;

/// The way in which items are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// An exporter gives up on items, or cannot queue them.
    Failing,
    /// An exporter holds a queue and has sent nothing for a whole interval.
    Stuck,
    /// A receiver refuses items.
    Refusing,
    /// An exporter falls behind steady traffic.
    Backlog,
    /// A processor drops far more than before.
    Filtered,
    /// Far fewer items reach an exporter than before, and no counter says why.
    Missing,
    /// A receiver that had steady traffic receives nothing.
    Silent,
    /// A receiver that had steady traffic receives less than half of it.
    Fallen,
    /// An exporter gets almost none of the items that connectors made for it.
    Unmade,
}

impl Cause {
    /// Returns the kind of component whose input has decreased; `None` if items are lost after they have arrived.
    ///
    /// Less input may have a reason outside the collector, such as senders that have moved to other agents.
    pub(crate) fn source(self) -> Option<Kind> {
        match self {
            Self::Silent | Self::Fallen => Some(Kind::Receiver),
            Self::Unmade => Some(Kind::Exporter),
            Self::Failing | Self::Stuck | Self::Refusing | Self::Backlog | Self::Filtered | Self::Missing => None,
        }
    }

    /// Returns `true` if the configuration itself may drop the items, so that the loss is accepted if the change has
    /// declared an expected drop.
    pub fn may_be_intended(self) -> bool {
        matches!(self, Self::Filtered | Self::Missing) || self.source().is_some()
    }
}

/// A loss and its place. It displays as a clause, such as "exporter `otlp` fails to send logs to `example.com:443`".
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Loss {
    /// The signal whose items are lost.
    pub signal: Signal,
    /// The way in which they are lost.
    pub cause: Cause,
    /// The ID of the component; `None` if no single component is known.
    pub component: Option<Arc<str>>,
    /// The exporter's destination, if it is known.
    pub destination: Option<Arc<str>>,
}

impl Loss {
    /// Returns the place where an operator should look first. `declared` is the percentage that may be dropped.
    pub fn advice(&self, declared: u8) -> String {
        let advice = match self.cause {
            Cause::Failing => "Check the exporter's credentials, path and queue size.",
            Cause::Stuck => "Check the exporter's endpoint and TLS settings.",
            Cause::Refusing => "Check the memory limiter and the exporters' queue sizes.",
            Cause::Backlog => "Check the exporter's batch size and number of consumers.",
            _ if self.cause.may_be_intended() && declared > 0 => {
                return format!("That is more than the expected drop of {declared} %.");
            }
            Cause::Filtered | Cause::Missing => "If that is intended, declare it as an expected drop.",
            Cause::Silent => "Check the receiver's endpoint and its pipelines.",
            Cause::Fallen => {
                "Check the receiver's targets and parsers. If that is intended, declare it as an expected drop."
            }
            Cause::Unmade => {
                "Check the connectors and their input. If that is intended, declare it as an expected drop."
            }
        };
        advice.to_owned()
    }

    /// Returns `true` if both losses have the same signal, cause and component.
    pub fn is_like(&self, other: &Self) -> bool {
        (self.signal, self.cause, &self.component) == (other.signal, other.cause, &other.component)
    }

    pub(crate) fn at(component: &Component, cause: Cause) -> Self {
        let Component { signal, id, destination, .. } = component;
        Self { signal: *signal, cause, component: Some(Arc::clone(id)), destination: destination.clone() }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let signal = self.signal;
        let Some(id) = &self.component else {
            return write!(f, "most of the accepted {signal} reach no exporter");
        };
        let to = self.destination.as_ref().map(|destination| format!(" to `{destination}`")).unwrap_or_default();
        match self.cause {
            Cause::Failing => write!(f, "exporter `{id}` fails to send {signal}{to}"),
            Cause::Stuck => write!(f, "exporter `{id}` queues {signal} and sends none{to}"),
            Cause::Refusing => write!(f, "receiver `{id}` refuses {signal}"),
            Cause::Backlog => write!(f, "exporter `{id}` sends {signal}{to} more slowly than they arrive"),
            Cause::Filtered => write!(f, "processor `{id}` drops far more {signal} than before"),
            Cause::Missing => write!(f, "exporter `{id}` sends far fewer {signal}{to} than before"),
            Cause::Silent => write!(f, "receiver `{id}` no longer receives {signal}"),
            Cause::Fallen => write!(f, "receiver `{id}` receives less than half of the {signal} that it did before"),
            Cause::Unmade => write!(f, "connectors make far fewer {signal} for exporter `{id}` than before"),
        }
    }
}

impl Process {
    /// Returns the signal's loss in an interval. Exporters come first, because their trouble makes receivers refuse.
    pub(crate) fn loss(&self, signal: Signal, interval: usize, percent: u64) -> Option<Loss> {
        let mut components = self.of(Kind::Exporter, signal).chain(self.of(Kind::Receiver, signal));
        components.find_map(|component| Some(Loss::at(component, component.cause(interval, percent)?)))
    }
}

impl Component {
    /// Returns how this component loses items in an interval. Up to `percent` of its items may be refused or fail.
    pub(crate) fn cause(&self, interval: usize, percent: u64) -> Option<Cause> {
        let IntervalCounts { passed, dropped, queue } = self.steps[interval];
        let drops = u64::from(dropped) * 100 > (u64::from(passed) + u64::from(dropped)) * percent;
        let queue_before = self.steps.get(interval + 1).map_or(0, |earlier| earlier.queue);
        match self.kind {
            Kind::Receiver => drops.then_some(Cause::Refusing),
            Kind::Processor => None,
            Kind::Exporter if drops => Some(Cause::Failing),
            Kind::Exporter => (passed == 0 && queue_before > 0 && queue >= queue_before).then_some(Cause::Stuck),
        }
    }
}
