//! The groups and agents of the demo. Node agents and the agents of a payment service send to gateways, which send to
//! three backends. The payment service sends its logs straight to a fourth. Two groups share a part.

use ampora_simulate::Profile;

/// A configuration's name and its first version.
pub(super) type Configuration = (&'static str, &'static str);

const NODE_AGENT: Configuration = ("node-agent", include_str!("node-agent.yaml"));
const GATEWAY: Configuration = ("gateway", include_str!("gateway.yaml"));
const PAYMENT_AGENT: Configuration = ("payments", include_str!("payments.yaml"));
const LONG_RETRY: Configuration = ("long-retry", include_str!("long-retry.yaml"));

pub(super) const CONFIGURATIONS: [Configuration; 4] = [NODE_AGENT, GATEWAY, PAYMENT_AGENT, LONG_RETRY];

const NEW: &str = "0.162.0";
const OLDER: &str = "0.158.0";
const OLDEST: &str = "0.149.0";

/// A group, with the agents that it selects.
pub(super) struct Group {
    pub(super) name: &'static str,
    /// The labels `env` and `role` of its agents.
    pub(super) env: &'static str,
    pub(super) role: &'static str,
    pub(super) configuration: Configuration,
    pub(super) parts: &'static [Configuration],
    pub(super) addresses: &'static [&'static str],
    /// The spans, metric points and log records that each agent receives per second. `None` leaves flow off.
    pub(super) traffic: Option<[u32; 3]>,
    /// The sets of agents. Each has the value of the label `region`, the number of agents, the collector version, and
    /// the behavior.
    pub(super) agents: &'static [(&'static str, usize, &'static str, Profile)],
}

pub(super) const PROD_NODES: Group = Group {
    name: "prod-nodes",
    env: "prod",
    role: "node",
    configuration: NODE_AGENT,
    parts: &[],
    addresses: &[],
    traffic: Some([310, 840, 190]),
    agents: &[
        ("eu-west", 52, NEW, Profile::Idle),
        ("us-east", 40, OLDER, Profile::Idle),
        ("ap-south", 8, OLDEST, Profile::Idle),
    ],
};

/// This group has samples and volume switched on. Its configuration masks card numbers, but misses those with spaces,
/// which a sample reveals.
pub(super) const PAYMENTS: Group = Group {
    name: "payments",
    env: "prod",
    role: "payments",
    configuration: PAYMENT_AGENT,
    parts: &[LONG_RETRY],
    addresses: &[],
    traffic: Some([730, 240, 410]),
    agents: &[("eu-west", 20, OLDER, Profile::SupportsSampling)],
};

pub(super) const PROD_GATEWAYS: Group = Group {
    name: "prod-gateways",
    env: "prod",
    role: "gateway",
    configuration: GATEWAY,
    parts: &[],
    addresses: &["gateway.example.com"],
    // Together, the gateways receive what the two groups above send them.
    traffic: Some([1_900, 3_700, 792]),
    agents: &[("eu-west", 12, NEW, Profile::Refusing), ("us-east", 12, NEW, Profile::Refusing)],
};

const STAGING: Group = Group {
    name: "staging",
    env: "staging",
    role: "node",
    configuration: NODE_AGENT,
    parts: &[LONG_RETRY],
    addresses: &[],
    traffic: None,
    agents: &[
        ("eu-west", 21, NEW, Profile::Idle),
        ("us-east", 2, NEW, Profile::CrashLooping),
        ("us-west", 1, NEW, Profile::Degraded),
    ],
};

/// The demo stops this group's agents after a while, to cause an incident about a silent group.
pub(super) const WAREHOUSE: Group = Group {
    name: "warehouse",
    env: "prod",
    role: "warehouse",
    configuration: NODE_AGENT,
    parts: &[],
    addresses: &[],
    traffic: Some([5, 20, 30]),
    agents: &[("us-east", 4, OLDER, Profile::Idle)],
};

/// `WAREHOUSE` must stay last, because `fall_silent` stops the last set of agents.
pub(super) const GROUPS: [Group; 5] = [PROD_NODES, PAYMENTS, PROD_GATEWAYS, STAGING, WAREHOUSE];

impl Group {
    pub(super) fn size(&self) -> usize {
        self.agents.iter().map(|(_, count, ..)| count).sum()
    }
}
