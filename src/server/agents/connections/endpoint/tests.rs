//! Tests that both transports slow down a team that is beyond its share of the processors.

use ampora_fleet::records::{AgentIdentity, CredentialSource, Proof, RuleGrant, TEAM_LABEL};
use futures_util::FutureExt;

use super::*;
use crate::testing::{TestNodes, run};

/// Returns a client that a rule has admitted to a team.
fn client(team: &str, rule: &str) -> ClientInfo {
    let grant = RuleGrant { rule: rule.into(), resource_version: 1, labels: vec![(TEAM_LABEL.into(), team.into())] };
    let identity = AgentIdentity {
        agent: InstanceUid::from_u128(1),
        source: CredentialSource::Rule(rule.into()),
        proof: Proof::ForeignCertificate,
        grant: Some(Box::new(grant)),
    };
    let principal = Some(Principal::Agent(Arc::new(identity)));
    ClientInfo {
        client: [127, 0, 0, 1].into(),
        connection: 1,
        principal,
        can_use_certificate: false,
        certificate_expiry: None,
        server_url: None,
    }
}

#[test]
fn the_messages_of_a_team_that_floods_wait_and_those_of_another_do_not() {
    run(async {
        let nodes = TestNodes::start(1).await;
        nodes.freeze_clock();
        let endpoint = AgentEndpoint::new(nodes.node(1).clone());
        endpoint.active_teams().set(100);
        let junk = Bytes::from(vec![0xFF; 1 << 20]);
        let mut flooding = endpoint.connect(client("hostile", "first"));
        assert!((0..100_000).any(|_| flooding.message(junk.clone()).now_or_never().is_none()));
        let is_answered = |team| {
            let on_socket = endpoint.connect(client(team, "second")).message(junk.clone()).now_or_never().is_some();
            [on_socket, endpoint.poll(client(team, "second"), junk.clone()).now_or_never().is_some()]
        };
        assert_eq!(["hostile", "quiet"].map(is_answered), [[false; 2], [true; 2]]);
    });
}
