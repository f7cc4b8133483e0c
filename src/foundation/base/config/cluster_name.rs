//! Validates cluster names.

/// The name that an unnamed cluster reports as its `region`.
pub const UNNAMED_CLUSTER: &str = "local";

/// Validates a cluster name. The name must be short and contain no dots, because it is used as a prefix of
/// configuration names.
///
/// # Errors
/// Returns the rule that the name breaks.
pub fn check_cluster_name(name: &str) -> Result<(), &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if !(1..=31).contains(&name.len()) || name.starts_with('-') || !name.bytes().all(is_allowed) {
        Err("the name of a cluster has 1 to 31 characters of a-z, 0-9 and '-', and begins with a letter or digit")
    } else if [UNNAMED_CLUSTER, "all", "invitations"].contains(&name) {
        Err("the names `all`, `invitations` and `local` are reserved")
    } else {
        Ok(())
    }
}
