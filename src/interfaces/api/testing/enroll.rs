//! Enrolls test agents.

use ampora_fleet::outcome::OpOutcome;
use ampora_fleet::proposal::{CreateEnrollmentToken, Proposal, SessionOp};
use ampora_fleet::records::EnrollmentToken;
use ampora_ids::InstanceUid;

use super::{TestApp, WALL_TIME};

impl TestApp {
    /// Enrolls an agent with a new token that assigns `labels` to it. The labels must be sorted by key.
    pub(crate) fn enroll(&self, uid: InstanceUid, labels: &[(&str, &str)]) {
        let labels = labels.iter();
        let token = EnrollmentToken {
            id: "edge".into(),
            name: "edge".into(),
            hash: [9; 32],
            max_uses: None,
            expires_at: None,
            exchange_only: false,
            exchanges: 0,
            expires_at_wall: None,
            labels: labels.map(|(key, value)| ((*key).into(), (*value).into())).collect(),
            created_at: WALL_TIME,
            created_by: "".into(),
        };
        self.apply(Proposal::CreateEnrollmentToken(CreateEnrollmentToken { token }));
        let enrolled = self.batch(SessionOp::Enroll { uid, principal: "edge".into(), per_token_max: None });
        assert_eq!(enrolled, OpOutcome::Done);
    }
}
