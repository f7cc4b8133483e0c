//! Groups N (certificate requests), which is not supported yet, and O (the agents' own telemetry).

use crate::row::{Row, elsewhere, open};

const REQUESTS: &str = "certificate requests are not handled, and 0x40 is not announced (a later step)";

pub(crate) const ROWS: &[Row] = &[
    open!(180, "derived", "The capability 0x40 is announced only if certificate requests are handled.", REQUESTS),
    open!(181, "must", "A settings request without content is acknowledged.", REQUESTS),
    open!(182, "derived", "A settings request without a certificate request is refused or ignored.", REQUESTS),
    open!(183, "SHOULD", "The format, signature, key and names of a certificate request are checked.", REQUESTS),
    open!(184, "SHOULD", "A valid request is answered with a certificate.", REQUESTS),
    open!(185, "must", "No private key is sent in this flow.", REQUESTS),
    open!(186, "MUST", "The response contains the certificate of the authority.", REQUESTS),
    open!(187, "MAY", "The response may contain other settings, and must contain the endpoint.", REQUESTS),
    open!(188, "MUST", "A refused request is answered with BadRequest.", REQUESTS),
    open!(
        189,
        "derived",
        "If the approval takes long, the request is acknowledged first and the certificate offered later.",
        REQUESTS
    ),
    open!(190, "must", "The same flow renews a certificate at any time.", REQUESTS),
    open!(191, "derived", "Repeated requests do not accumulate.", REQUESTS),
    open!(192, "MUST", "The UID in a request must be that of the sender.", REQUESTS),
    open!(193, "must", "A request is not rejected because its UID differs from that in the old certificate.", REQUESTS),
    open!(194, "may", "The old certificate's UID may be checked against the agent's previous UID.", REQUESTS),
    open!(195, "may", "Messages may be checked against the UID of the client certificate.", REQUESTS),
    open!(196, "must", "A bootstrap certificate is validated before approval.", REQUESTS),
    open!(
        197,
        "SHOULD",
        "If there is a telemetry backend, the first message contains the settings for own telemetry.",
        "the offer restarts a collector, so it comes with the release of a group that has telemetry"
    ),
    elsewhere!(
        198,
        "SHOULD",
        "Telemetry settings are sent again when the destination changes.",
        "tests/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_release_and_only_when_it_changes"]
    ),
    elsewhere!(
        199,
        "SHOULD NOT",
        "Telemetry settings are not sent again while unchanged.",
        "tests/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_release_and_only_when_it_changes"]
    ),
    elsewhere!(
        200,
        "MUST",
        "The endpoint is a full OTLP/HTTP URL with its path.",
        "tests/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_release_and_only_when_it_changes"]
    ),
    open!(
        201,
        "SHOULD",
        "The endpoint is https.",
        "the scheme is that of `opamp.public_url`, or the one by which the agent connects"
    ),
    elsewhere!(
        202,
        "derived",
        "Telemetry settings are not sent again after a restart of the server.",
        "proto/src/session/tests/telemetry.rs",
        ["an_offer_is_repeated_only_if_the_agent_may_lack_it"]
    ),
    elsewhere!(
        203,
        "derived",
        "A signal is only switched off explicitly.",
        "tests/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_release_and_only_when_it_changes"]
    ),
    open!(
        204,
        "SHOULD",
        "Telemetry carries the attributes that identify the agent.",
        "a duty of agents; the server identifies the sender by its credential"
    ),
];
