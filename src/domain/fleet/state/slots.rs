//! A persistent array, which holds one value for each agent.
//!
//! Each agent has a dense number, its *slot*. Agents that arrive together get neighboring slots, and they also tend to
//! change together, so a Raft log entry copies few nodes of the array. A pass over all slots reads memory in order.

use std::iter::from_fn;
use std::sync::Arc;

/// The index of an agent in this node's copy of the fleet. Other nodes may give the same agent another slot, so no
/// result of `apply` may depend on a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot(pub(super) u32);

/// The bits of a slot that one level of the tree resolves.
const BITS: u32 = 4;
const WIDTH: usize = 1 << BITS;

/// Values by slot. Clones share the nodes that neither has changed, so cloning takes constant time.
#[derive(Clone, Debug)]
pub struct Slots<T>(Node<T>);

#[derive(Clone, Debug)]
enum Node<T> {
    Empty,
    Branch(Arc<[Node<T>; WIDTH]>),
    Leaf(Arc<[Option<T>; WIDTH]>),
}

impl<T> Default for Slots<T> {
    fn default() -> Self {
        Self(Node::Empty)
    }
}

/// Returns the position of a slot in a node that has this many bits below it.
fn position(slot: Slot, shift: u32) -> usize {
    (slot.0 >> shift) as usize % WIDTH
}

impl<T: Clone> Slots<T> {
    /// Returns the value in a slot.
    pub fn get(&self, slot: Slot) -> Option<&T> {
        let mut node = &self.0;
        let mut shift = u32::BITS;
        while let Node::Branch(children) = node {
            shift -= BITS;
            node = &children[position(slot, shift)];
        }
        node.value(position(slot, 0))
    }

    /// Fills or empties a slot, and returns its previous value.
    pub fn replace(&mut self, slot: Slot, value: Option<T>) -> Option<T> {
        let mut node = &mut self.0;
        let mut shift = u32::BITS - BITS;
        loop {
            match node {
                Node::Empty if shift == 0 => *node = Node::Leaf(Arc::new([const { None }; WIDTH])),
                Node::Empty => *node = Node::Branch(Arc::new([const { Node::Empty }; WIDTH])),
                Node::Branch(children) => {
                    node = &mut Arc::make_mut(children)[position(slot, shift)];
                    shift -= BITS;
                }
                Node::Leaf(values) => return std::mem::replace(&mut Arc::make_mut(values)[position(slot, 0)], value),
            }
        }
    }

    /// Iterates over the values in the order of their slots.
    pub fn iter(&self) -> impl Iterator<Item = (Slot, &T)> {
        let mut stack = vec![(0, &self.0)];
        let leaves = from_fn(move || {
            loop {
                match stack.pop()? {
                    (_, Node::Empty) => {}
                    (path, Node::Branch(children)) => stack.extend(paths_below(path).zip(&**children).rev()),
                    (path, Node::Leaf(values)) => return Some(paths_below(path).zip(&**values)),
                }
            }
        });
        leaves.flatten().filter_map(|(slot, value)| Some((Slot(slot), value.as_ref()?)))
    }

    /// Calls `visit` with the old and the new value of each slot that may differ from `old`, in order. Shared nodes are
    /// skipped, so the cost depends on the number of changes.
    pub fn compare<'a>(&'a self, old: &'a Self, mut visit: impl FnMut(Slot, Option<&'a T>, Option<&'a T>)) {
        let mut stack = vec![(0, &old.0, &self.0)];
        while let Some((path, old, new)) = stack.pop() {
            let below = (0..WIDTH).zip(paths_below(path));
            match (old, new) {
                (Node::Empty, Node::Empty) => {}
                (Node::Branch(old), Node::Branch(new)) if Arc::ptr_eq(old, new) => {}
                (Node::Leaf(old), Node::Leaf(new)) if Arc::ptr_eq(old, new) => {}
                (Node::Branch(_), _) | (_, Node::Branch(_)) => {
                    stack.extend(below.rev().map(|(at, path)| (path, old.child(at), new.child(at))));
                }
                (Node::Leaf(_), _) | (_, Node::Leaf(_)) => {
                    below.for_each(|(at, slot)| visit(Slot(slot), old.value(at), new.value(at)));
                }
            }
        }
    }

    /// Returns `true` if one array is an unchanged clone of the other.
    pub fn is_same(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Node::Branch(own), Node::Branch(other)) => Arc::ptr_eq(own, other),
            roots => matches!(roots, (Node::Empty, Node::Empty)),
        }
    }
}

/// Returns the paths of the children of a node. The path of a value is its slot.
fn paths_below(path: u32) -> impl DoubleEndedIterator<Item = u32> + ExactSizeIterator {
    (0..1 << BITS).map(move |at: u32| path << BITS | at)
}

impl<T> Node<T> {
    fn child(&self, at: usize) -> &Self {
        if let Self::Branch(children) = self { &children[at] } else { self }
    }

    fn value(&self, at: usize) -> Option<&T> {
        if let Self::Leaf(values) = self { values[at].as_ref() } else { None }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn changes() -> impl Strategy<Value = Vec<(u32, Option<u8>)>> {
        prop::collection::vec((prop_oneof![0..600_u32, any::<u32>(), Just(u32::MAX)], any::<Option<u8>>()), 0..200)
    }

    fn change(slots: &mut Slots<u8>, model: &mut BTreeMap<Slot, u8>, changes: Vec<(u32, Option<u8>)>) {
        for (slot, value) in changes.into_iter().map(|(slot, value)| (Slot(slot), value)) {
            assert_eq!(slots.replace(slot, value), model.remove(&slot));
            model.extend(value.map(|value| (slot, value)));
            assert_eq!(slots.get(slot), value.as_ref());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn the_array_and_its_clones_behave_like_maps(first in changes(), second in changes()) {
            let (mut old, mut old_model) = (Slots::default(), BTreeMap::new());
            change(&mut old, &mut old_model, first);
            let (mut new, mut new_model) = (old.clone(), old_model.clone());
            prop_assert!(new.is_same(&old));
            let count = second.len();
            change(&mut new, &mut new_model, second);
            prop_assert_eq!(new.is_same(&old), count == 0);
            for (slots, model) in [(&old, &old_model), (&new, &new_model)] {
                prop_assert!(slots.iter().eq(model.iter().map(|(slot, value)| (*slot, value))));
            }
            let mut visits = 0;
            new.compare(&old, |slot, before, after| {
                visits += 1;
                assert_eq!(old_model.remove(&slot).as_ref(), before);
                old_model.extend(after.map(|value| (slot, *value)));
            });
            prop_assert_eq!(old_model, new_model);
            prop_assert!(visits <= count * WIDTH);
        }
    }
}
