//! Validates parsed YAML without building its values.
//!
//! The rules are those of go-yaml, the collector's parser: keys must be unique, `<<` must merge maps, and top-level
//! keys must be strings.

use std::cell::Cell;
use std::collections::HashSet;
use std::fmt;

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess, VariantAccess, Visitor,
};

/// Maximum number of nodes after alias expansion. A 1 MiB file without aliases has fewer.
const NODES_MAX: usize = 1024 * 1024;

/// A summary of a decoded node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeSummary {
    Null,
    Scalar,
    Sequence {
        is_empty: bool,
        has_only_maps: bool,
    },
    Map {
        is_empty: bool,
        /// Whether any value is neither null nor an empty collection.
        has_values: bool,
    },
}

impl NodeSummary {
    fn has_content(self) -> bool {
        match self {
            Self::Null => false,
            Self::Scalar => true,
            Self::Sequence { is_empty, .. } | Self::Map { is_empty, .. } => !is_empty,
        }
    }

    /// Returns whether the node is valid as the value of the merge key `<<`.
    fn can_be_merged(self) -> bool {
        match self {
            Self::Null | Self::Scalar => false,
            Self::Sequence { has_only_maps, .. } => has_only_maps,
            Self::Map { .. } => true,
        }
    }
}

/// Decodes one node and everything in it.
#[derive(Clone, Copy)]
pub(super) struct NodeDecoder<'a> {
    node_count: &'a Cell<usize>,
    is_root: bool,
}

impl<'a> NodeDecoder<'a> {
    /// Decodes a document. If `is_root` is set, the document must be a map or null.
    ///
    /// # Errors
    ///
    /// Returns the first error and the number of nodes decoded up to it.
    pub(super) fn read(
        document: yaml_serde::Deserializer<'_>,
        is_root: bool,
    ) -> Result<NodeSummary, (yaml_serde::Error, usize)> {
        let node_count = Cell::new(0);
        let node = NodeDecoder { node_count: &node_count, is_root };
        let summary = node.deserialize(document);
        summary.map_err(|error| (error, node_count.get()))
    }

    fn for_child(self) -> NodeDecoder<'a> {
        NodeDecoder { is_root: false, ..self }
    }

    fn count_node<E: Error>(self) -> Result<(), E> {
        self.node_count.set(self.node_count.get() + 1);
        if self.node_count.get() > NODES_MAX {
            return Err(E::custom("aliases make the document too large"));
        }
        Ok(())
    }

    /// Rejects a scalar or a list at the root, and accepts it elsewhere.
    fn reject_at_root<E: Error>(self, summary: NodeSummary) -> Result<NodeSummary, E> {
        if self.is_root {
            return Err(E::custom("a collector's configuration is a map, such as `receivers:`"));
        }
        Ok(summary)
    }
}

impl<'de> DeserializeSeed<'de> for NodeDecoder<'_> {
    type Value = NodeSummary;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<NodeSummary, D::Error> {
        self.count_node()?;
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for NodeDecoder<'_> {
    type Value = NodeSummary;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value")
    }

    fn visit_none<E: Error>(self) -> Result<NodeSummary, E> {
        Ok(NodeSummary::Null)
    }

    fn visit_unit<E: Error>(self) -> Result<NodeSummary, E> {
        Ok(NodeSummary::Null)
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<NodeSummary, E> {
        self.reject_at_root(NodeSummary::Scalar)
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<NodeSummary, E> {
        self.reject_at_root(NodeSummary::Scalar)
    }

    fn visit_i128<E: Error>(self, _: i128) -> Result<NodeSummary, E> {
        self.reject_at_root(NodeSummary::Scalar)
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<NodeSummary, E> {
        self.reject_at_root(NodeSummary::Scalar)
    }

    fn visit_u128<E: Error>(self, _: u128) -> Result<NodeSummary, E> {
        self.reject_at_root(NodeSummary::Scalar)
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<NodeSummary, E> {
        self.reject_at_root(NodeSummary::Scalar)
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<NodeSummary, E> {
        self.reject_at_root(NodeSummary::Scalar)
    }

    /// Decodes a node with a custom tag, such as `!env`.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<NodeSummary, A::Error> {
        let (IgnoredAny, node) = tagged.variant()?;
        node.newtype_variant_seed(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<NodeSummary, A::Error> {
        let mut is_empty = true;
        let mut has_only_maps = true;
        while let Some(item) = items.next_element_seed(self.for_child())? {
            is_empty = false;
            has_only_maps &= matches!(item, NodeSummary::Map { .. });
        }
        self.reject_at_root(NodeSummary::Sequence { is_empty, has_only_maps })
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<NodeSummary, A::Error> {
        let mut keys = HashSet::new();
        let mut has_values = false;
        loop {
            let seen_keys = &keys;
            let key = KeyDecoder { seen_keys, map: self };
            let Some(key) = entries.next_key_seed(key)? else {
                break;
            };
            let value = entries.next_value_seed(self.for_child())?;
            if key == "<<" && !value.can_be_merged() {
                return Err(A::Error::custom("`<<` needs a map or a list of maps"));
            }
            has_values |= value.has_content();
            keys.insert(key);
        }
        Ok(NodeSummary::Map { is_empty: keys.is_empty(), has_values })
    }
}

/// Decodes a map key, which must be a unique scalar.
struct KeyDecoder<'a> {
    seen_keys: &'a HashSet<String>,
    /// The decoder of the map that contains the key.
    map: NodeDecoder<'a>,
}

impl KeyDecoder<'_> {
    /// Counts a key as a node, and rejects it if the map already has it.
    fn accept_key<E: Error>(&self, key: String) -> Result<String, E> {
        self.map.count_node()?;
        if self.seen_keys.contains(&key) {
            return Err(E::custom(format_args!("the key {key:?} is defined twice")));
        }
        Ok(key)
    }

    /// Rejects a non-string key in the root map, and accepts it elsewhere.
    fn reject_at_root<E: Error>(&self, key: impl fmt::Display) -> Result<String, E> {
        if self.map.is_root {
            return Err(E::custom("a top-level key is not a string: put it in quotes"));
        }
        self.accept_key(key.to_string())
    }
}

impl<'de> DeserializeSeed<'de> for KeyDecoder<'_> {
    type Value = String;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<String, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for KeyDecoder<'_> {
    type Value = String;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("text as a key")
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<String, E> {
        self.accept_key(key.to_owned())
    }

    fn visit_unit<E: Error>(self) -> Result<String, E> {
        self.reject_at_root("null")
    }

    fn visit_bool<E: Error>(self, key: bool) -> Result<String, E> {
        self.reject_at_root(key)
    }

    fn visit_i64<E: Error>(self, key: i64) -> Result<String, E> {
        self.reject_at_root(key)
    }

    fn visit_i128<E: Error>(self, key: i128) -> Result<String, E> {
        self.reject_at_root(key)
    }

    fn visit_u64<E: Error>(self, key: u64) -> Result<String, E> {
        self.reject_at_root(key)
    }

    fn visit_u128<E: Error>(self, key: u128) -> Result<String, E> {
        self.reject_at_root(key)
    }

    fn visit_f64<E: Error>(self, key: f64) -> Result<String, E> {
        self.reject_at_root(key)
    }

    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<String, A::Error> {
        let (IgnoredAny, key) = tagged.variant()?;
        let seen_keys = self.seen_keys;
        let map = self.map.for_child();
        let key = key.newtype_variant_seed(KeyDecoder { seen_keys, map })?;
        self.reject_at_root(key)
    }
}
