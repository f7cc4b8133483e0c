//! Selects which of an agent's attributes become labels when its record has no room for all of them.
//!
//! Identifying attributes come first, then short ones, which selectors typically use. Arrays and maps come last,
//! because selectors ignore them. The keys of dropped attributes are stored, so that operators can see which labels are
//! missing.

use std::collections::BTreeSet;

use ampora_fleet::records::LabelFields;
use ampora_fleet::state::sizes::label_bytes;
use ampora_proto::attributes::Attribute;
use ampora_proto::wire;

/// The maximum total size of the labels of a record: 64 attributes of 64 bytes, with their framing.
pub const LABELS_BYTES_MAX: usize = 4_416;

/// The maximum size of a label value.
const VALUE_BYTES_MAX: usize = 512;

/// The maximum total size of the keys kept for dropped labels.
pub const DROPPED_KEYS_BYTES_MAX: usize = 256;

/// The labels that fit into the record of an agent.
pub struct SelectedLabels<'a> {
    /// Sorted by key.
    pub labels: Vec<LabelFields<'a>>,
    /// Whether any attributes were dropped.
    pub has_dropped: bool,
}

/// Selects the labels that fit.
///
/// While there is room for its key, a dropped attribute is included as a label without a value.
pub fn select_within_limits<'a>(
    attributes: Vec<Attribute<'a>>,
    reported: &wire::AgentDescription,
) -> SelectedLabels<'a> {
    let identifying = reported.identifying_attributes.iter();
    let identifying: BTreeSet<&str> = identifying.map(|pair| pair.key.as_str()).collect();
    let mut ranked: Vec<_> = attributes
        .into_iter()
        .map(|attribute| {
            let bytes = label_bytes(attribute.key, &attribute.text);
            let is_identifying = identifying.contains(attribute.key);
            ((!is_identifying, !attribute.scalar, bytes), attribute)
        })
        .collect();
    // The sort is stable, so ties stay in key order.
    ranked.sort_by_key(|(rank, _)| *rank);
    let mut labels = Vec::new();
    let mut bytes_left = LABELS_BYTES_MAX;
    let mut key_bytes_left = DROPPED_KEYS_BYTES_MAX;
    let mut has_dropped = false;
    for ((_, _, bytes), attribute) in ranked {
        let key = attribute.key;
        if attribute.text.len() <= VALUE_BYTES_MAX && bytes <= bytes_left {
            bytes_left -= bytes;
            labels.push(LabelFields { key: key.into(), value: attribute.text, scalar: attribute.scalar });
            continue;
        }
        has_dropped = true;
        let no_value = "";
        let bytes = label_bytes(key, no_value);
        if bytes <= key_bytes_left {
            key_bytes_left -= bytes;
            labels.push(LabelFields::cut(key.into()));
        }
    }
    labels.sort_by(|a, b| a.key.cmp(&b.key));
    SelectedLabels { labels, has_dropped }
}

#[cfg(test)]
mod tests {
    use ampora_proto::attributes::merged;
    use ampora_proto::wire::any_value::Value;

    use super::*;

    fn attribute(key: &str, value: &str) -> wire::KeyValue {
        wire::KeyValue {
            key: key.to_owned(),
            value: Some(wire::AnyValue { value: Some(Value::StringValue(value.to_owned())) }),
        }
    }

    /// Returns the keys of the kept and of the dropped labels.
    fn split(description: &wire::AgentDescription) -> (Vec<String>, Vec<String>) {
        let SelectedLabels { labels, has_dropped } = select_within_limits(merged(description), description);
        assert!(labels.is_sorted_by(|a, b| a.key < b.key));
        let (cut, kept): (Vec<_>, Vec<_>) = labels.into_iter().partition(|label| !label.scalar);
        assert!(has_dropped || cut.is_empty());
        let keys = |labels: Vec<LabelFields<'_>>| labels.iter().map(|label| label.key.to_string()).collect();
        (keys(kept), keys(cut))
    }

    #[test]
    fn up_to_64_attributes_with_4_kib_in_total_are_kept() {
        let short = |n: usize| attribute(&format!("{n:016}"), &"v".repeat(48));
        let long = |n: usize| attribute(&format!("{n:016}"), &"v".repeat(496));
        // Both 64 attributes of 64 bytes and 8 attributes of 512 bytes add up to 4 KiB.
        for (count, make_attribute) in [(64, &short as &dyn Fn(usize) -> _), (8, &long)] {
            let description = wire::AgentDescription {
                non_identifying_attributes: (0..count).map(make_attribute).collect(),
                ..Default::default()
            };
            let (kept_keys, cut) = split(&description);
            assert_eq!((kept_keys.len(), cut.len()), (count, 0));
        }
    }

    /// Agents on ECS report long resource names whose keys sort before `env`.
    #[test]
    fn identifying_and_short_attributes_are_kept() {
        let arn = |n: usize| attribute(&format!("aws.ecs.resource.{n}"), &"a".repeat(400));
        let mut others: Vec<_> = (0..40).map(arn).collect();
        others.extend([attribute("env", "prod"), attribute("zone", "eu-1a")]);
        others.push(attribute("a.document", &"d".repeat(VALUE_BYTES_MAX + 1)));
        let description = wire::AgentDescription {
            identifying_attributes: vec![attribute("service.name", &"s".repeat(300))],
            non_identifying_attributes: others,
        };
        let (kept_keys, cut) = split(&description);
        for key in ["env", "service.name", "zone"] {
            assert!(kept_keys.iter().any(|found| found == key), "{key}: {kept_keys:?}");
        }
        assert!(kept_keys.len() > 10 && cut.len() > 5, "{kept_keys:?} {cut:?}");
    }
}
