//! API tokens of operators. Only their hashes are stored.

use std::sync::Arc;

use ampora_ids::NodeId;
use ampora_time::{DeadlineTime, WallTime};
use serde::{Deserialize, Serialize};

use super::PersonName;

/// The id of a token that a node creates itself starts with this prefix. Other ids are random hexadecimal numbers.
const NODE_PREFIX: &str = "admin-";

/// The permissions of a caller. Each role includes the previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    /// Can read.
    Viewer,
    /// Can also change the fleet.
    Operator,
    /// Can also change the cluster and manage access.
    Admin,
}

impl Token {
    /// Returns the id of the token that a node creates itself and stores in `admin.token`.
    pub fn id_of_node(node: NodeId) -> Arc<str> {
        format!("{NODE_PREFIX}{node}").into()
    }

    /// Returns the node that created this token itself; `None` for tokens created by operators.
    pub fn node(&self) -> Option<NodeId> {
        let id = self.id.strip_prefix(NODE_PREFIX)?;
        id.parse().ok().map(NodeId)
    }
}

/// A bearer token for the REST API, with the role that it grants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The id. It is not secret.
    pub id: Arc<str>,
    /// The name. It is displayed, and recorded as the actor of changes if the token has no owner.
    pub name: Arc<str>,
    pub role: Role,
    /// The team to which the permissions are confined; `None` for the whole cluster.
    pub team: Option<Arc<str>>,
    /// SHA-256 of the secret.
    pub hash: [u8; 32],
    /// Wall time of the creation, for display.
    pub created_at: WallTime,
    /// Deadline time at which the token expires; `None` for never.
    pub expires_at: Option<DeadlineTime>,
    /// The same deadline as wall time, for display.
    pub expires_at_wall: Option<WallTime>,
    /// The actor that created the token; set by `apply`. It is `None` for tokens that nodes create themselves.
    pub created_by: Option<Arc<str>>,
    /// The person on whose behalf the token acts; `None` for the token of a program.
    pub owner: Option<PersonName>,
    /// The person who created the token, directly or with other tokens, and so may know its secret.
    pub creator: Option<PersonName>,
}
