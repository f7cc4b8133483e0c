//! The node's initial admin token. It is stored in a file with mode 0600, and a new token is
//! generated if the file is missing. The fleet stores only the token's hash.

use std::io;
use std::path::Path;

use ampora_base::access::secrets::{PREFIX, hash, text};
use ampora_base::config::admin_token_path;
use ampora_fleet::records::{Role, Token};
use ampora_fleet::state::Fleet;
use ampora_ids::NodeId;
use ampora_time::WallTime;

/// The maximum size of the file.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Ensures that the token file exists. Returns the token to propose, or `None` if the fleet already has it.
///
/// The proposal invalidates the node's previous token.
///
/// If the fleet does not know the token in the file, that token is accepted only at the node's first start. Later
/// starts replace it, so a revoked token never becomes valid again.
///
/// # Errors
/// Fails if the file cannot be read or written.
pub(super) fn renew(
    data_dir: &Path,
    node: NodeId,
    fleet: &Fleet,
    wall_time: WallTime,
    random: [u8; 32],
) -> io::Result<Option<Token>> {
    let path = admin_token_path(data_dir);
    let stored = match std::fs::File::open(&path).and_then(|file| ampora_files::read_text(file, FILE_BYTES_MAX)) {
        Ok(stored) => Some(stored.trim_end().to_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error),
    };
    let is_first_start = fleet.node(node).is_none_or(|node| node.epoch.0 <= 1);
    let secret = match stored {
        Some(stored) if fleet.token(&hash(&stored)).is_some() => return Ok(None),
        // The file was provisioned in advance, or written just before a crash.
        Some(stored) if is_first_start && stored.starts_with(PREFIX) && stored.len() == text([0; 32]).len() => stored,
        Some(_) | None => {
            let fresh = text(random);
            ampora_files::replace(&path, format!("{fresh}\n").as_bytes())?;
            fresh
        }
    };
    Ok(Some(Token {
        id: Token::id_of_node(node),
        name: "admin".into(),
        role: Role::Admin,
        hash: hash(&secret),
        created_at: wall_time,
        expires_at: None,
        expires_at_wall: None,
        created_by: None,
        team: None,
        owner: None,
        creator: None,
    }))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn first_start_writes_a_token_that_only_its_owner_can_read() {
        let dir = tempfile::tempdir().unwrap();
        let token = renew(dir.path(), NodeId(1), &Fleet::default(), WallTime::from_ms(5), [7; 32]).unwrap().unwrap();
        let stored = std::fs::read_to_string(admin_token_path(dir.path())).unwrap();
        assert_eq!(stored, format!("{}\n", text([7; 32])));
        assert_eq!(token.hash, hash(stored.trim_end()));
        let mode = std::fs::metadata(admin_token_path(dir.path())).unwrap().permissions();
        assert_eq!(mode.mode() & 0o777, 0o600);
    }

    #[test]
    fn a_token_that_was_written_but_not_proposed_is_proposed_again() {
        let dir = tempfile::tempdir().unwrap();
        let fleet = Fleet::default();
        let first = renew(dir.path(), NodeId(1), &fleet, WallTime::from_ms(5), [7; 32]).unwrap();
        let second = renew(dir.path(), NodeId(1), &fleet, WallTime::from_ms(5), [8; 32]).unwrap();
        assert_eq!(first, second);
    }
}
