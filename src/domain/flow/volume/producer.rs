//! The *producer* of records: its service, and on Kubernetes its namespace and its workload.

use std::borrow::Borrow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::OTHER;
use crate::MAX_NAME_BYTES;

/// Stands for a name that the resource of the records does not have.
const NONE: &str = "(none)";

/// Separates the names in a [`Producer`]. No name has a control character.
const SEPARATOR: u8 = 0;

/// The characters of the five that Kubernetes appends to the name of a pod.
const RANDOM_CHARACTERS: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";

/// The characters of the hash that a Deployment appends to the names of its replica sets.
const HASH_CHARACTERS: &[u8] = b"bcdf456789";

/// The names of a producer. They are joined in one key, so that counting looks them up without an allocation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Producer(Arc<[u8]>);

impl Producer {
    /// Returns the producer under which all those beyond a limit count.
    pub fn other() -> Self {
        Self([OTHER.as_bytes(); 3].join(&SEPARATOR).into())
    }

    /// Returns `service.name`, `(none)` or `(other)`.
    pub fn service(&self) -> &str {
        self.name(0)
    }

    /// Returns `k8s.namespace.name`, `(none)` or `(other)`.
    pub fn namespace(&self) -> &str {
        self.name(1)
    }

    /// Returns the name of the Deployment or other owner of the pod, `(none)` or `(other)`.
    pub fn workload(&self) -> &str {
        self.name(2)
    }

    fn name(&self, position: usize) -> &str {
        match self.0.split(|byte| *byte == SEPARATOR).nth(position) {
            None | Some([]) => NONE,
            Some(name) => str::from_utf8(name).unwrap_or(OTHER),
        }
    }
}

impl Borrow<[u8]> for Producer {
    fn borrow(&self) -> &[u8] {
        &self.0
    }
}

/// The attributes of a resource that name its producer. A missing one is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResourceNames<'a> {
    service: &'a [u8],
    namespace: &'a [u8],
    /// The name of the workload, if a processor such as `k8s_attributes` has looked it up.
    owner: &'a [u8],
    pod: &'a [u8],
}

impl<'a> ResourceNames<'a> {
    /// Picks the names from the keys and texts of a resource's attributes.
    pub fn of<'k>(attributes: impl IntoIterator<Item = (&'k str, &'a str)>) -> Self {
        let mut names = Self::default();
        for (key, text) in attributes {
            names.add(key.as_bytes(), text.as_bytes());
        }
        names
    }

    pub(crate) fn add(&mut self, key: &[u8], text: &'a [u8]) {
        match key {
            b"service.name" => self.service = text,
            b"k8s.namespace.name" => self.namespace = text,
            // Jobs and replica sets are left out, because their names change with each run or version.
            b"k8s.deployment.name" | b"k8s.statefulset.name" | b"k8s.daemonset.name" | b"k8s.cronjob.name" => {
                self.owner = text;
            }
            b"k8s.pod.name" => self.pod = text,
            _ => {}
        }
    }

    /// Replaces each name for which `must_hide` returns `true` with `(other)`.
    pub fn hide(&mut self, must_hide: impl Fn(&[u8]) -> bool) {
        for name in [&mut self.service, &mut self.namespace, &mut self.owner, &mut self.pod] {
            if !name.is_empty() && must_hide(name) {
                *name = OTHER.as_bytes();
            }
        }
    }

    /// Returns the producer. A name that is too long, is not UTF-8 or has a control character becomes `(other)`.
    pub fn to_producer(self) -> Producer {
        let is_printable = |name| str::from_utf8(name).is_ok_and(|name| !name.contains(char::is_control));
        let checked =
            |name: &'a [u8]| if name.len() <= MAX_NAME_BYTES && is_printable(name) { name } else { OTHER.as_bytes() };
        Producer(self.in_order().map(checked).join(&SEPARATOR).into())
    }

    /// Replaces `key` with the joined names. Names that [`Self::to_producer`] would replace match no producer.
    pub(super) fn write_key(self, key: &mut Vec<u8>) {
        key.clear();
        for name in self.in_order() {
            key.extend_from_slice(name);
            key.push(SEPARATOR);
        }
        key.pop();
    }

    fn in_order(self) -> [&'a [u8]; 3] {
        [self.service, self.namespace, if self.owner.is_empty() { workload_of(self.pod) } else { self.owner }]
    }
}

/// Returns the name of a pod without the endings that its controllers have added.
fn workload_of(pod: &[u8]) -> &[u8] {
    let is_made_of = |ending: &[u8], characters: &[u8]| ending.iter().all(|byte| characters.contains(byte));
    let is_number = |ending: &[u8]| ending.iter().all(u8::is_ascii_digit);
    let Some(owner) = without_ending(pod, |ending| ending.len() == 5 && is_made_of(ending, RANDOM_CHARACTERS)) else {
        // A StatefulSet numbers its pods.
        return without_ending(pod, is_number).unwrap_or(pod);
    };
    let is_hash = |ending: &[u8]| (6..=10).contains(&ending.len()) && is_made_of(ending, HASH_CHARACTERS);
    // A CronJob names each job after the minute for which it was scheduled.
    let is_minute = |ending: &[u8]| ending.len() == 8 && is_number(ending);
    without_ending(owner, |ending| is_hash(ending) || is_minute(ending)).unwrap_or(owner)
}

/// Returns the part of a name before its last dash, if `is_generated` accepts the rest.
fn without_ending(name: &[u8], is_generated: impl Fn(&[u8]) -> bool) -> Option<&[u8]> {
    let dash = name.iter().rposition(|byte| *byte == b'-')?;
    is_generated(&name[dash + 1..]).then(|| &name[..dash])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_workload_is_the_owner_of_the_pod_or_else_follows_from_its_name() {
        for (pod, expected) in [
            ("cart-api-7d9c6b5f84-x2k9p", "cart-api"),
            ("node-exporter-zq8wm", "node-exporter"),
            ("kafka-12", "kafka"),
            ("backup-29981245-7hjkl", "backup"),
            ("debug-shell", "debug-shell"),
            ("", "(none)"),
        ] {
            assert_eq!(ResourceNames::of([("k8s.pod.name", pod)]).to_producer().workload(), expected);
        }
        let names = ResourceNames::of([("k8s.statefulset.name", "shard-1"), ("k8s.pod.name", "x-0")]);
        assert_eq!(names.to_producer().workload(), "shard-1");
    }

    #[test]
    fn an_odd_name_spoils_no_other_name() {
        let producer = ResourceNames::of([("service.name", "a\0b"), ("k8s.namespace.name", "shop")]).to_producer();
        assert_eq!([producer.service(), producer.namespace(), producer.workload()], ["(other)", "shop", "(none)"]);
    }
}
