//! Selects the attributes that become labels when not all of them fit into a record.
//!
//! Identifying attributes come first, then short ones, which selectors typically use. Arrays and
//! maps come last, because selectors ignore them. The keys of dropped attributes are kept to show
//! what is missing.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_proto::attributes::Attribute;
use ampora_proto::wire;
use ampora_raft::fleet::sizes::label_bytes;
use ampora_raft::records::Label;

/// The maximum total size of the labels of a record: 64 attributes of 64 bytes, with their framing.
pub const LABELS_BYTES_MAX: usize = 4_416;

/// The maximum size of a label value.
const VALUE_BYTES_MAX: usize = 512;

/// The total size of the keys kept for dropped labels.
pub const DROPPED_KEYS_BYTES_MAX: usize = 256;

/// Returns the labels that fit, sorted by key, and whether any were dropped.
pub fn fitting(
    attributes: Vec<Attribute>,
    reported: &wire::AgentDescription,
) -> (Vec<Label>, bool) {
    let identifying = reported.identifying_attributes.iter();
    let identifying: BTreeSet<&str> = identifying.map(|pair| pair.key.as_str()).collect();
    let mut ranked: Vec<_> = attributes
        .into_iter()
        .map(|attribute| {
            let bytes = label_bytes(&attribute.key, &attribute.text);
            let is_identifying = identifying.contains(attribute.key.as_str());
            ((!is_identifying, !attribute.scalar, bytes), attribute)
        })
        .collect();
    // The sort is stable, so ties stay in key order.
    ranked.sort_by_key(|(rank, _)| *rank);
    let (mut labels, mut space, mut key_space) =
        (Vec::new(), LABELS_BYTES_MAX, DROPPED_KEYS_BYTES_MAX);
    let mut is_cut = false;
    for ((_, _, bytes), attribute) in ranked {
        let key: Arc<str> = attribute.key.into();
        if attribute.text.len() <= VALUE_BYTES_MAX && bytes <= space {
            space -= bytes;
            labels.push(Label {
                key,
                value: attribute.text.into(),
                scalar: attribute.scalar,
            });
            continue;
        }
        is_cut = true;
        let bytes = label_bytes(&key, "");
        if bytes <= key_space {
            key_space -= bytes;
            labels.push(Label::cut(key));
        }
    }
    labels.sort_by(|a, b| a.key.cmp(&b.key));
    (labels, is_cut)
}

#[cfg(test)]
mod tests {
    use ampora_proto::attributes::merged;
    use ampora_proto::wire::any_value::Value;

    use super::*;

    fn text(key: &str, value: &str) -> wire::KeyValue {
        wire::KeyValue {
            key: key.to_owned(),
            value: Some(wire::AnyValue {
                value: Some(Value::StringValue(value.to_owned())),
            }),
        }
    }

    /// Returns the keys of the kept and of the dropped labels.
    fn split(description: &wire::AgentDescription) -> (Vec<String>, Vec<String>) {
        let (labels, is_cut) = fitting(merged(description), description);
        assert!(labels.is_sorted_by(|a, b| a.key < b.key));
        let (cut, whole): (Vec<_>, Vec<_>) = labels.into_iter().partition(Label::is_cut);
        assert!(is_cut || cut.is_empty());
        let keys = |labels: Vec<Label>| labels.iter().map(|label| label.key.to_string()).collect();
        (keys(whole), keys(cut))
    }

    #[test]
    fn sixty_four_attributes_and_four_kib_stay() {
        let even = |n: usize| text(&format!("{n:016}"), &"v".repeat(48));
        let long = |n: usize| text(&format!("{n:016}"), &"v".repeat(496));
        for (count, attribute) in [(64, &even as &dyn Fn(usize) -> _), (8, &long)] {
            let description = wire::AgentDescription {
                non_identifying_attributes: (0..count).map(attribute).collect(),
                ..Default::default()
            };
            let (whole, cut) = split(&description);
            assert_eq!((whole.len(), cut.len()), (count, 0));
        }
    }

    /// Agents on ECS report long resource names whose keys sort before `env`.
    #[test]
    fn identifying_and_short_attributes_stay() {
        let arn = |n: usize| text(&format!("aws.ecs.resource.{n}"), &"a".repeat(400));
        let mut others: Vec<_> = (0..40).map(arn).collect();
        others.extend([text("env", "prod"), text("zone", "eu-1a")]);
        others.push(text("a.document", &"d".repeat(VALUE_BYTES_MAX + 1)));
        let description = wire::AgentDescription {
            identifying_attributes: vec![text("service.name", &"s".repeat(300))],
            non_identifying_attributes: others,
        };
        let (whole, cut) = split(&description);
        for key in ["env", "service.name", "zone"] {
            assert!(whole.iter().any(|found| found == key), "{key}: {whole:?}");
        }
        assert!(whole.len() > 10 && cut.len() > 5, "{whole:?} {cut:?}");
    }
}
