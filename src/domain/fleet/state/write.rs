//! Writes the tables that have indices or effects, and keeps the indices up to date.

use std::sync::Arc;

use ampora_ids::{ConfigHash, DispatchId, InstanceUid};

use super::context::Context;
use super::{Derived, Fleet, first};
use crate::effect::Effect;
use crate::records::{
    AgentRecord, BodyMeta, Configuration, Counts, Delivery, DeliveryState, Dispatch, DispatchAction, DispatchState,
    FleetMeta, Group, IdempotencyRow, Node, Token,
};

impl Fleet {
    /// Returns the fleet's metadata for modification. `apply` detects the change and marks the row as dirty.
    pub(super) fn meta_mut(&mut self) -> &mut FleetMeta {
        self.meta.make_mut()
    }

    pub(super) fn put_node(&mut self, cx: &mut Context<'_>, node: Node) {
        self.nodes.put(cx, node.id, node);
    }

    pub(super) fn put_agent(&mut self, cx: &mut Context<'_>, record: AgentRecord) {
        let (old, record) = self.agents.put(cx, record);
        self.derived.index_agent(old.as_deref(), Some(&record));
        if old.is_none() {
            self.mark_occupied(record.uid);
            self.note_presence(record.uid, true);
        }
    }

    pub(super) fn remove_agent(&mut self, cx: &mut Context<'_>, uid: InstanceUid) {
        let old = self.agents.remove(cx, uid);
        self.derived.index_agent(old.as_deref(), None);
        self.vacate_enrollment(cx, uid);
        if old.is_some() {
            self.note_presence(uid, false);
        }
    }

    pub(super) fn put_configuration(&mut self, cx: &mut Context<'_>, value: Configuration) {
        let name = Arc::clone(&value.name);
        cx.effect(Effect::ConfigurationChanged { name: Arc::clone(&name) });
        self.configurations.put(cx, name, value);
    }

    pub(super) fn remove_configuration(&mut self, cx: &mut Context<'_>, name: &Arc<str>) {
        if self.configurations.remove(cx, name).is_some() {
            cx.effect(Effect::ConfigurationChanged { name: Arc::clone(name) });
        }
    }

    pub(super) fn put_body(&mut self, cx: &mut Context<'_>, hash: ConfigHash, meta: BodyMeta) {
        self.derived.index_body(hash, &meta);
        self.bodies.put(cx, hash, meta);
    }

    pub(super) fn remove_body(&mut self, cx: &mut Context<'_>, hash: ConfigHash) {
        let Some(meta) = self.bodies.remove(cx, &hash) else {
            return;
        };
        self.derived.staged.remove_cow(&(meta.staged_index, hash));
        for part in (0..meta.parts).filter(|part| meta.present >> part & 1 == 1) {
            self.body_parts.remove(cx, (hash, part));
        }
    }

    pub(super) fn put_group_record(&mut self, cx: &mut Context<'_>, group: Group) {
        let group = Arc::new(group);
        let name = Arc::clone(&group.name);
        if let Some(old) = self.groups.get(&name) {
            self.derived.groups.remove(old);
        }
        self.derived.groups.insert(&group);
        cx.effect(Effect::GroupChanged { name: Arc::clone(&name) });
        self.groups.put(cx, name, group);
    }

    pub(super) fn remove_group(&mut self, cx: &mut Context<'_>, name: &Arc<str>) {
        let Some(old) = self.groups.remove(cx, name) else {
            return;
        };
        self.derived.groups.remove(&old);
        self.end_samples(cx, name);
        cx.effect(Effect::GroupChanged { name: Arc::clone(name) });
    }

    /// Stores an API token. If it replaces a token with the same id, the browser sessions of that token end.
    pub(super) fn put_token_record(&mut self, cx: &mut Context<'_>, token: Token) {
        let id = Arc::clone(&token.id);
        if let Some(old) = self.tokens.get(&id) {
            let old = Arc::clone(old);
            self.derived.unindex_token(&old);
            self.browser_sessions.remove(cx, &id);
        }
        self.derived.index_token(&token);
        cx.effect(Effect::TokensChanged);
        self.tokens.put(cx, id, token);
    }

    pub(super) fn put_idempotency_key(&mut self, cx: &mut Context<'_>, key: Arc<str>, row: IdempotencyRow) {
        self.derived.idempotency_order.insert_cow((row.index, Arc::clone(&key)));
        self.idempotency_keys.put(cx, key, row);
    }

    pub(super) fn drop_oldest_idempotency_key(&mut self, cx: &mut Context<'_>) {
        let Some(oldest) = first(&self.derived.idempotency_order) else {
            return;
        };
        self.derived.idempotency_order.remove_cow(&oldest);
        self.idempotency_keys.remove(cx, &oldest.1);
    }

    pub(super) fn put_dispatch(&mut self, cx: &mut Context<'_>, dispatch: Dispatch) {
        cx.dispatch_changed(dispatch.id);
        self.derived.index_dispatch(&dispatch);
        self.dispatches.put(cx, dispatch.id, dispatch);
    }

    /// Changes a dispatch, then marks it as done if it is active and has no queued or sent deliveries left.
    pub(super) fn change_dispatch(&mut self, cx: &mut Context<'_>, id: DispatchId, change: impl FnOnce(&mut Dispatch)) {
        let Some(dispatch) = self.dispatches.get_mut(cx, &id) else {
            return;
        };
        change(dispatch);
        let unfinished = dispatch.counts.queued + dispatch.counts.sent;
        if unfinished == 0 && dispatch.state == DispatchState::Active {
            dispatch.state = DispatchState::Done { finished_at: cx.wall_time, finished_at_fleet: cx.fleet_time };
        }
        self.derived.index_dispatch(dispatch);
        cx.dispatch_changed(id);
    }

    /// Removes a finished dispatch whose deliveries have been removed.
    pub(super) fn remove_dispatch(&mut self, cx: &mut Context<'_>, id: DispatchId) {
        if self.dispatches.remove(cx, &id).is_some() {
            self.derived.finished.remove_cow(&id);
            cx.dispatch_changed(id);
        }
    }

    /// Stores a delivery and updates the counters of its dispatch.
    pub(super) fn put_delivery(&mut self, cx: &mut Context<'_>, delivery: Delivery) {
        let key = (delivery.dispatch, delivery.agent);
        let old = self.deliveries.get(&key).map(|old| old.state.clone());
        let new = delivery.state.clone();
        let is_push = |dispatch: &Arc<Dispatch>| dispatch.action == DispatchAction::PushConfig;
        let is_released = new == DeliveryState::Queued && matches!(old, None | Some(DeliveryState::Held));
        if is_released && self.dispatches.get(&key.0).is_some_and(is_push) {
            self.clear_failed_attempt(cx, key.1);
        }
        self.derived.index_delivery(key, &new);
        self.deliveries.put(cx, key, delivery);
        cx.effect(Effect::DeliveryChanged { dispatch: key.0, agent: key.1 });
        self.change_dispatch(cx, key.0, |dispatch| {
            if let Some(old) = old {
                let count = dispatch.counts.counter_mut(&old);
                *count = count.saturating_sub(1);
            }
            let count = dispatch.counts.counter_mut(&new);
            *count = count.saturating_add(1);
        });
    }

    /// Removes a delivery without changing the counters of its dispatch.
    pub(super) fn take_delivery(
        &mut self,
        cx: &mut Context<'_>,
        key: (DispatchId, InstanceUid),
    ) -> Option<Arc<Delivery>> {
        let delivery = self.deliveries.remove(cx, &key)?;
        self.derived.unindex_delivery(key);
        Some(delivery)
    }

    /// Moves a queued delivery to another uid. The counters of its dispatch do not change.
    pub(super) fn rename_delivery(&mut self, cx: &mut Context<'_>, key: (DispatchId, InstanceUid), to: InstanceUid) {
        let Some(delivery) = self.take_delivery(cx, key) else {
            return;
        };
        let moved = Delivery { agent: to, ..(*delivery).clone() };
        self.derived.index_delivery((key.0, to), &moved.state);
        self.deliveries.put(cx, (key.0, to), moved);
        cx.effect(Effect::DeliveryChanged { dispatch: key.0, agent: to });
    }
}

impl Derived {
    pub(super) fn index_token(&mut self, token: &Token) {
        self.token_hashes.insert_cow((token.hash, Arc::clone(&token.id)));
        if let Some(expires_at) = token.expires_at {
            self.token_expiry.insert_cow((expires_at, Arc::clone(&token.id)));
        }
    }

    pub(super) fn unindex_token(&mut self, token: &Token) {
        self.token_hashes.remove_cow(&(token.hash, Arc::clone(&token.id)));
        if let Some(expires_at) = token.expires_at {
            self.token_expiry.remove_cow(&(expires_at, Arc::clone(&token.id)));
        }
    }

    pub(super) fn index_body(&mut self, hash: ConfigHash, meta: &BodyMeta) {
        if meta.references == 0 {
            self.staged.insert_cow((meta.staged_index, hash));
        } else {
            self.staged.remove_cow(&(meta.staged_index, hash));
        }
    }

    pub(super) fn index_dispatch(&mut self, dispatch: &Dispatch) {
        let deadline = (dispatch.expires_at, dispatch.id);
        let is_expanding = matches!(dispatch.state, DispatchState::Expanding { .. });
        let is_done = matches!(dispatch.state, DispatchState::Done { .. });
        update_index(&mut self.expiry, deadline, dispatch.counts.queued > 0);
        let has_selector = dispatch.target.selector().is_some();
        let is_bulk = dispatch.target.bulk().is_some();
        update_index(&mut self.expanding, dispatch.id, is_expanding && has_selector);
        update_index(&mut self.open_bulk, dispatch.id, is_bulk && !is_done);
        update_index(&mut self.finished, dispatch.id, is_done);
    }

    pub(super) fn index_delivery(&mut self, key: (DispatchId, InstanceUid), state: &DeliveryState) {
        let is_pending = state.is_pending();
        update_index(&mut self.queued, (key.1, key.0), is_pending);
        update_index(&mut self.queued_by_dispatch, key, is_pending);
        update_index(&mut self.sent, key, *state == DeliveryState::Sent);
    }

    fn unindex_delivery(&mut self, key: (DispatchId, InstanceUid)) {
        self.queued.remove_cow(&(key.1, key.0));
        self.queued_by_dispatch.remove_cow(&key);
        self.sent.remove_cow(&key);
    }
}

/// Inserts the key if `is_wanted` is `true`, and removes it otherwise.
fn update_index<K: Ord + Clone>(index: &mut super::Index<K>, key: K, is_wanted: bool) {
    if is_wanted == index.contains(&key) {
        return;
    }
    if is_wanted {
        index.insert_cow(key);
    } else {
        index.remove_cow(&key);
    }
}

impl Counts {
    /// Returns the counter for deliveries in this state.
    pub(super) fn counter_mut(&mut self, state: &DeliveryState) -> &mut u32 {
        match state {
            DeliveryState::Held | DeliveryState::Queued => &mut self.queued,
            DeliveryState::Sent => &mut self.sent,
            DeliveryState::Succeeded => &mut self.succeeded,
            DeliveryState::Failed(_) => &mut self.failed,
            DeliveryState::Expired => &mut self.expired,
            DeliveryState::Cancelled => &mut self.cancelled,
        }
    }
}
