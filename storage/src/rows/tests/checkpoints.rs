//! Tests of the journal: checkpoints between segments, crashes, and its size.

use ampora_fleet::proposal::{DeleteTeam, PutTeam};
use ampora_ids::NodeId;

use super::*;
use crate::rows::keys::position_key;

/// Returns a fixture that writes only on request, and never flushes.
fn manual_fixture(kv: &CrashKv) -> Fixture {
    fixture_on(kv, None)
}

fn fixture_on(kv: &CrashKv, disk: Option<Disk>) -> Fixture {
    let kv: Arc<dyn Kv> = Arc::new(kv.clone());
    let rows = Rows::manual(kv.clone(), Flusher::manual(kv).0, disk, Arc::new(|error| panic!("{error}"))).unwrap();
    let loaded = rows.load().unwrap();
    Fixture { index: loaded.state.index(), fleet: Fleet::load(loaded.rows.into_iter()).unwrap(), rows }
}

impl Fixture {
    /// Writes or deletes a team, in a segment of its own. A few teams are never touched again, so that after a while
    /// only checkpoints have them.
    fn change_team(&mut self) {
        let name = format!("team-{}", if self.index < 5 { 100 + self.index } else { self.index % 17 }).into();
        let Applied { dirty, puts, .. } = self.apply(match self.index % 6 {
            5 => Proposal::DeleteTeam(DeleteTeam { name }),
            _ => Proposal::PutTeam(PutTeam { name, description: Some(format!("{:400}", self.index).into()) }),
        });
        let state = AppliedState::founded(NodeId(1), self.index);
        self.rows.stage(EntryChanges { state, fleet: self.fleet.clone(), dirty, puts });
        self.rows.shared.pending.lock().segments.back_mut().unwrap().ops = BATCH_OPS;
    }

    fn header(&self) -> RowsHeader {
        self.rows.shared.journal.lock().header.clone()
    }
}

#[test]
fn a_crash_after_any_write_leaves_the_fleet_of_the_recorded_entry() {
    let kv = CrashKv::default();
    let (mut fixture, mut fleets) = (manual_fixture(&kv), vec![Fleet::default()]);
    for _ in 0..40 {
        for _ in 0..3 {
            fixture.change_team();
            fleets.push(fixture.fleet.clone());
        }
        fixture.rows.write_once();
    }
    assert!(fixture.header().first > 60, "there should be several checkpoints");
    for kept_batches in 0..=kv.unflushed() {
        let disk = kv.after_crash(kept_batches);
        let mut restarted = manual_fixture(&disk);
        assert_eq!(restarted.fleet, fleets[usize::try_from(restarted.index).unwrap()], "{kept_batches}");
        for _ in 0..2 {
            restarted.change_team();
            restarted.rows.write_once();
        }
        assert_eq!(manual_fixture(&disk).fleet, restarted.fleet, "{kept_batches}");
    }
}

#[test]
fn the_journal_stays_small_although_the_node_keeps_restarting() {
    let kv = CrashKv::default();
    for _ in 0..100 {
        let mut fixture = manual_fixture(&kv);
        for _ in 0..3 {
            fixture.change_team();
            fixture.rows.write_once();
        }
        assert!(kv.range(&[ROWS_PREFIX], &[ROWS_PREFIX + 1], 1_000).unwrap().len() < 80);
    }
}

#[test]
fn a_missing_position_is_an_error() {
    let kv = CrashKv::default();
    let mut fixture = manual_fixture(&kv);
    (0..3).for_each(|_| fixture.change_team());
    fixture.rows.write_once();
    generations::remove_some(&kv, &position_key(0, 2), &position_key(0, 3)).unwrap();
    assert_eq!(fixture.rows.load().unwrap_err().to_string(), "position 2 of the rows is missing");
}

#[test]
fn a_checkpoint_waits_while_the_disk_is_full_and_ends_with_a_snapshot() {
    let (kv, dir) = (CrashKv::default(), tempfile::tempdir().unwrap());
    let mut fixture = fixture_on(&kv, Some(Disk::new(dir.path(), Some(u64::MAX))));
    for _ in 0..100 {
        fixture.change_team();
        fixture.rows.write_once();
    }
    assert_eq!(fixture.header().first, 0);
    fixture.rows.replace_all(&fixture.header().applied, fixture.fleet.rows().map(Ok)).unwrap();
    while fixture.rows.shared.journal.lock().compact(&kv, || true).unwrap() {}
    assert_eq!(manual_fixture(&kv).fleet, fixture.fleet);
}
