//! `notifications.*`: where this node may send messages.

use ipnet::IpNet;

use super::listeners::networks;
use crate::config::key::section;

section! {
    /// The limits of notifications.
    NotificationsSection {
        /// Loopback, link-local and metadata addresses that may receive notifications, such as `127.0.0.1`. All other
        /// addresses are allowed. Set it on every node.
        allowed_networks: Vec<IpNet> => networks();
    }
}
