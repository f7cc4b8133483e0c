//! Groups L (connection settings), which only own telemetry uses, and M (credentials), which is not supported yet.

use crate::row::{Row, elsewhere, open};

const SETTINGS: &str = "only settings for own telemetry are offered, and without TLS or proxy settings";
const STATUS: &str = "supervisors report no status for own telemetry, so the server remembers its offer instead";
const CREDENTIALS: &str = "credentials are not issued to agents yet (a later step)";

pub(crate) const ROWS: &[Row] = &[
    elsewhere!(
        143,
        "may",
        "Each kind of connection settings is sent only to agents with the matching capability.",
        "proto/src/session/tests/telemetry.rs",
        ["signals_need_their_capabilities"]
    ),
    elsewhere!(
        144,
        "derived",
        "If no kind applies to the agent, connection settings stay unset.",
        "tests/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_release_and_only_when_it_changes"]
    ),
    elsewhere!(
        145,
        "must",
        "The hash is set and covers all settings of the agent, including omitted ones.",
        "tests/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_release_and_only_when_it_changes"]
    ),
    open!(
        146,
        "derived",
        "The hash is the same on every node and after a restart.",
        "the hash is that of the settings, and no test compares it across nodes"
    ),
    elsewhere!(
        147,
        "derived",
        "The hash changes whenever anything in the offer changes.",
        "tests/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_release_and_only_when_it_changes"]
    ),
    open!(148, "MUST", "The settings are offered if the reported hash differs from their hash.", STATUS),
    elsewhere!(
        149,
        "derived",
        "An absent status is unknown, not different, so the server remembers what it has offered.",
        "proto/src/session/tests/telemetry.rs",
        ["an_offer_is_repeated_only_if_the_agent_may_lack_it"]
    ),
    elsewhere!(
        150,
        "SHOULD NOT",
        "Unchanged settings are not repeated.",
        "proto/src/session/tests/telemetry.rs",
        ["an_offer_is_repeated_only_if_the_agent_may_lack_it"]
    ),
    elsewhere!(
        151,
        "derived",
        "An offer carries all settings that apply to the agent.",
        "tests/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_release_and_only_when_it_changes"]
    ),
    open!(152, "derived", "The status is stored for each hash, and a failed hash is not offered again.", STATUS),
    open!(153, "derived", "A status for an older hash does not apply to the newer one.", STATUS),
    elsewhere!(
        154,
        "derived",
        "OffersConnectionSettings is announced while settings are offered.",
        "tests/conformance/rows/g_capabilities.rs",
        ["c_077_announced_is_implemented"]
    ),
    elsewhere!(
        155,
        "derived",
        "Headers may repeat a key; their values are secrets.",
        "tests/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_release_and_only_when_it_changes"]
    ),
    open!(156, "MUST", "Certificates and keys are PEM and complete.", SETTINGS),
    open!(157, "derived", "A certificate in use is repeated when other settings change.", SETTINGS),
    open!(158, "SHOULD", "Omitted TLS and proxy settings do not change those of the agent.", SETTINGS),
    open!(159, "MUST", "Proxy settings have a URL.", SETTINGS),
    open!(160, "derived", "TLS versions and cipher suites are written in the forms that agents read.", SETTINGS),
    open!(161, "derived", "Verification is never switched off by default.", SETTINGS),
    open!(162, "may", "Other connections are offered by name to agents that accept them.", SETTINGS),
    open!(163, "must", "New credentials are stored before they are offered.", CREDENTIALS),
    open!(164, "MUST", "An offer for the OpAMP connection always has a valid endpoint.", CREDENTIALS),
    open!(
        165,
        "derived",
        "An offer for the OpAMP connection is complete, because clients replace their settings with it.",
        CREDENTIALS
    ),
    open!(166, "must", "Old and new credentials both work until the agent has switched.", CREDENTIALS),
    open!(167, "must", "Old credentials are revoked after the new ones were used.", CREDENTIALS),
    open!(168, "derived", "Old credentials stay valid for an agent that does not switch.", CREDENTIALS),
    open!(169, "derived", "Every node knows a credential before it is offered.", CREDENTIALS),
    open!(170, "derived", "An agent keeps its identity when it switches credentials.", CREDENTIALS),
    open!(171, "MAY", "An agent can be sent to another server.", CREDENTIALS),
    open!(172, "may", "A client without credentials can be trusted on first use and approved.", CREDENTIALS),
    open!(
        173,
        "may",
        "A bootstrap credential is exchanged for a credential that is specific to the agent.",
        CREDENTIALS
    ),
    open!(174, "may", "Revoked credentials end the connection and are refused from then on.", CREDENTIALS),
    open!(175, "MUST", "Other destinations are informed of revocations.", CREDENTIALS),
    open!(176, "must", "Issued certificates are trusted by the servers for which they are intended.", CREDENTIALS),
    open!(177, "recommended", "The key of the certificate authority is not stored on the server.", CREDENTIALS),
    open!(
        178,
        "derived",
        "Issued certificates have unique serial numbers, an expiry date, and the key usage for clients.",
        CREDENTIALS
    ),
    open!(179, "derived", "The rate of offers is limited, because each one makes the client reconnect.", CREDENTIALS),
];
