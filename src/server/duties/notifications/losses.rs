//! Compares the losses of data on the board with those that have been announced, and proposes the difference once it
//! has lasted. From feature level 2 on, incidents announce new losses, and this module only ends the earlier ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ampora_agents::flow::Flow;
use ampora_fleet::proposal::NoteLosses;
use ampora_fleet::records::GroupLoss;
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::{ADDRESS_BYTES_MAX, LOSS_DESTINATIONS_MAX, LOSSES_STEP};
use ampora_index::flow::{Board, Figures};
use ampora_time::FleetTime;

use crate::leases::LeaseGuard;

/// The interval between two comparisons.
const INTERVAL: Duration = Duration::from_secs(2);

/// How long a loss must last. One failed export, such as during a restart, causes no message.
const LOSS_MS: u64 = 30_000;

/// How long a group must be without a loss. It is longer, so that a loss that comes and goes causes one message.
const RECOVERY_MS: u64 = 120_000;

/// The groups whose state differs from the announced one, each with whether it loses data and since when.
#[derive(Debug, Default)]
struct Differences(BTreeMap<(Arc<str>, bool), FleetTime>);

/// Announces losses and their ends while the lease is held.
pub(super) async fn watch(lease: &LeaseGuard, flow: &Flow) {
    let (node, mut differences) = (lease.node(), Differences::default());
    loop {
        tokio::time::sleep(INTERVAL).await;
        let (board, now) = (flow.board(), node.consensus.fleet_time());
        let due = differences.update(&node.consensus.view().fleet, &board, now);
        for groups in due.chunks(LOSSES_STEP) {
            match lease.propose(NoteLosses { groups: groups.to_vec() }).await {
                Ok(Ok(())) => {}
                Ok(Err(rejection)) => tracing::error!(%rejection, "the losses of data were rejected"),
                Err(error) => {
                    tracing::debug!(%error, "cannot announce losses of data");
                    break;
                }
            }
        }
    }
}

impl Differences {
    /// Returns the changes that are due.
    fn update(&mut self, fleet: &Fleet, board: &Board, now: FleetTime) -> Vec<(Arc<str>, Option<GroupLoss>)> {
        let announced: BTreeMap<_, _> = fleet.announced_losses().collect();
        // Without a notification nothing is announced, so that the first one learns of the losses that go on.
        let has_notifications = fleet.notifications(None).next().is_some();
        let losses = if has_notifications { losses_by_group(fleet, &board.figures) } else { BTreeMap::new() };
        // The agents of a missing node may still lose data.
        let ended = announced.keys().filter(|group| board.missing.is_empty() && !losses.contains_key(**group));
        let mut changes: Vec<_> = ended.map(|group| (Arc::clone(group), None)).collect();
        for (group, loss) in losses.into_iter().filter(|_| !fleet.has_level_2()) {
            // Another team may have taken the name of the group.
            let known = announced.get(&group).filter(|known| known.team == loss.team);
            let news = known.map_or(Some(loss.clone()), |known| widened(known, loss));
            changes.extend(news.map(|loss| (group, Some(loss))));
        }
        let before = std::mem::take(&mut self.0);
        changes.retain(|(group, loss)| {
            let key = (Arc::clone(group), loss.is_some());
            let since = before.get(&key).copied().unwrap_or(now);
            self.0.insert(key, since);
            now.ms_since(since) >= if loss.is_some() { LOSS_MS } else { RECOVERY_MS }
        });
        changes
    }
}

fn losses_by_group(fleet: &Fleet, figures: &Figures) -> BTreeMap<Arc<str>, GroupLoss> {
    let mut losses = BTreeMap::<_, GroupLoss>::new();
    for (place, shared) in &figures.losses {
        let loss = losses.entry(Arc::clone(&place.group)).or_default();
        loss.agents = loss.agents.max(u32::try_from(shared.agents).unwrap_or(u32::MAX));
        loss.team = fleet.group(&place.group).and_then(|group| group.team.clone());
        loss.signals.insert(place.signal);
        if let Some(name) = place.destination.as_ref().filter(|_| loss.destinations.len() < LOSS_DESTINATIONS_MAX) {
            loss.destinations.insert(name[..name.floor_char_boundary(ADDRESS_BYTES_MAX)].into());
        }
    }
    losses
}

/// Returns the announced loss together with the current one, if that adds a signal or a destination. An announced loss
/// only grows until it ends, so the number of its messages is limited.
fn widened(known: &GroupLoss, current: GroupLoss) -> Option<GroupLoss> {
    let mut both = known.clone();
    both.signals.extend(current.signals);
    let room = LOSS_DESTINATIONS_MAX.saturating_sub(known.destinations.len());
    both.destinations.extend(current.destinations.difference(&known.destinations).take(room).cloned());
    (both != *known).then_some(GroupLoss { agents: current.agents, ..both })
}

#[cfg(test)]
mod tests {
    use ampora_cluster::origin;
    use ampora_fleet::proposal::{Entry, Proposal, PutNotification};
    use ampora_fleet::records::{MessageFormat, NotificationSettings};
    use ampora_flow::Signal;
    use ampora_ids::NodeId;
    use ampora_index::flow::{FlowKey, SharedLoss};
    use ampora_secrets::Vault;
    use ampora_time::WallTime;

    use super::*;

    #[derive(Default)]
    struct Site {
        fleet: Fleet,
        board: Board,
        differences: Differences,
        now: FleetTime,
    }

    impl Site {
        fn new() -> Self {
            let (mut site, vault) = (Self::default(), Vault::default());
            site.apply(vault.new_keyring(&site.fleet).unwrap());
            let url = vault.contents(&site.fleet).seal_credential(site.fleet.keyring(), "", b"").unwrap();
            let (format, kinds) = (MessageFormat::Json, vec!["*".into()]);
            let settings =
                NotificationSettings { signing_key: url.clone(), url, format, kinds, group: None, team: None };
            site.apply(PutNotification { name: "chat".into(), replaces: None, settings });
            site
        }

        fn apply(&mut self, proposal: impl Into<Proposal>) {
            let (origin, proposal) = (origin::of_node(NodeId(1)), proposal.into());
            let entry = Entry { fleet_time: self.now, wall_time: WallTime::ZERO, origin, proposal };
            self.fleet.apply(1, &entry).outcome.check().unwrap();
        }

        /// Loses logs on the way to some destinations for a time. Returns the kinds of the new notices.
        fn lose(&mut self, destinations: &[&str], seconds: u32) -> Vec<&'static str> {
            let place =
                |to: &&str| FlowKey { destination: Some((*to).into()), signal: Signal::Logs, group: "prod".into() };
            let loss = SharedLoss { agents: 2, since: WallTime::ZERO };
            self.board.figures.losses = destinations.iter().map(|to| (place(to), loss)).collect();
            let before = self.fleet.outbox().last;
            for _ in 0..seconds {
                let groups = self.differences.update(&self.fleet, &self.board, self.now);
                self.apply(NoteLosses { groups });
                self.now += 1000;
            }
            self.fleet.notices(before).map(|notice| notice.kind.as_str()).collect()
        }
    }

    #[test]
    fn a_loss_is_announced_once_it_has_lasted_and_again_only_if_it_spreads() {
        let mut site = Site::new();
        assert!([site.lose(&["a"], 25), site.lose(&[], 1), site.lose(&["a"], 25)].concat().is_empty());
        assert_eq!(site.lose(&["a"], 600), ["data_loss"]);
        assert_eq!(site.lose(&["b"], 40), ["data_loss"]);
        assert!([site.lose(&[], 110), site.lose(&["a"], 60), site.lose(&[], 110)].concat().is_empty());
        assert_eq!(site.lose(&[], 600), ["data_loss.ended"]);
    }

    #[test]
    fn the_next_holder_repeats_no_loss_and_ends_none_while_a_node_is_missing() {
        let mut site = Site::new();
        assert_eq!(site.lose(&["a"], 40), ["data_loss"]);
        site.differences = Differences::default();
        site.board.missing.push(NodeId(2));
        assert!([site.lose(&["a"], 60), site.lose(&[], 600)].concat().is_empty());
        site.board.missing.clear();
        assert_eq!(site.lose(&[], 130), ["data_loss.ended"]);
    }
}
