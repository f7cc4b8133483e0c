//! Finds the *masks* of a configuration: the processors that remove, replace or hash values before data leaves the host.
//!
//! A processor does not say why it deletes an attribute, so every one that may hide something counts.

use std::collections::{BTreeMap, BTreeSet};

use ampora_proto::config::Files;

use super::{Topology, hash, table};
use crate::check::outline::{Id, Outline};
use crate::components::ComponentKind;
use crate::destinations::merge_readable_files;
use crate::tree::YamlNode;

/// Parts of the ID of a processor that is meant to mask. They also match the type `redaction`.
const ID_WORDS: [&str; 4] = ["mask", "pii", "redact", "scrub"];

/// The beginnings of the OTTL functions that remove, replace or hash values, and parts of the texts that stand in for a
/// value. All are in lower case.
const STATEMENT_WORDS: [&str; 14] = [
    "delete_key",
    "delete_matching_keys",
    "keep_keys",
    "keep_matching_keys",
    "replace_all_",
    "replace_match",
    "replace_pattern",
    "md5(",
    "sha1(",
    "sha256(",
    "sha512(",
    "***",
    "masked",
    "redacted",
];

/// The actions of the processors `attributes` and `resource` that remove, replace or hash a value.
const ACTIONS: [&str; 3] = ["delete", "hash", "update"];

/// The masks of one collector: for each pipeline, the IDs of its masks by the digests of their settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Masks(BTreeMap<String, BTreeMap<[u8; 32], String>>);

impl Masks {
    /// Reads the masks of a collector's files. Other files have none. Takes time in proportion to their size.
    #[must_use]
    pub fn of(files: &Files) -> Self {
        merge_readable_files(files).map(|root| Self::of_tree(&root)).unwrap_or_default()
    }

    /// Like [`Self::of`], and also returns the topology of the files, which are merged only once.
    #[must_use]
    pub fn with_topology(files: &Files) -> (Self, Topology) {
        merge_readable_files(files).map(|root| (Self::of_tree(&root), Topology::of(&root))).unwrap_or_default()
    }

    fn of_tree(root: &YamlNode) -> Self {
        let outline = Outline::of(root);
        let mut digests = BTreeMap::new();
        for (key, settings) in root.get(ComponentKind::Processor.section()).map_or(&[][..], YamlNode::entries) {
            let id = Id::of(key).text;
            if is_mask(&id, settings) {
                digests.insert(id, hash(settings, &mut BTreeSet::new()));
            }
        }
        let pipelines = outline.pipelines.iter().map(|pipeline| {
            let ids = pipeline.processors.ids.iter();
            let masks = ids.filter_map(|id| Some((*digests.get(&id.text)?, id.truncated().to_owned())));
            (pipeline.id.truncated().to_owned(), masks.collect())
        });
        Self(pipelines.collect())
    }

    /// Returns `true` if no pipeline has a mask.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.values().all(BTreeMap::is_empty)
    }

    /// Returns `true` if a pipeline has a mask that it lacks in `earlier`, or has with other settings.
    #[must_use]
    pub fn adds_to(&self, earlier: &Self) -> bool {
        self.0.iter().any(|(pipeline, masks)| {
            masks.keys().any(|digest| earlier.0.get(pipeline).is_none_or(|known| !known.contains_key(digest)))
        })
    }

    /// Returns the IDs of the masks of `earlier` that are missing from a pipeline which still exists. A mask that has
    /// kept its ID or its settings is not missing.
    #[must_use]
    pub fn removed_since<'a>(&self, earlier: &'a Self) -> BTreeSet<&'a str> {
        let mut removed = BTreeSet::new();
        for (pipeline, masks) in &self.0 {
            for (digest, id) in earlier.0.get(pipeline).into_iter().flatten() {
                if !masks.contains_key(digest) && masks.values().all(|kept| kept != id) {
                    removed.insert(id.as_str());
                }
            }
        }
        removed
    }
}

fn is_mask(id: &str, settings: &YamlNode) -> bool {
    let has_any = |text: &str, words: &[&str]| {
        let text = text.to_ascii_lowercase();
        words.iter().any(|word| text.contains(word))
    };
    let mut hides_values = has_any(id, &ID_WORDS);
    match &*table::type_of(id) {
        "transform" => settings.for_each_text(&mut |text: &str| hides_values |= has_any(text, &STATEMENT_WORDS)),
        "attributes" | "resource" => {
            let steps = ["actions", "attributes"].into_iter().filter_map(|key| settings.get(key));
            let mut actions = steps.flat_map(YamlNode::items).filter_map(|step| step.get("action")?.text());
            hides_values |= actions.any(|action| ACTIONS.iter().any(|known| action.eq_ignore_ascii_case(known)));
        }
        _ => {}
    }
    hides_values
}

#[cfg(test)]
mod tests {
    use ampora_proto::config::File;

    use super::*;

    const CARDS: &str = r#"{log_statements: ['replace_pattern(log.body, "[0-9]{16}", "[card]")']}"#;

    /// Returns the masks of a configuration that defines one processor, and has it in these pipelines.
    fn masks(id: &str, settings: &str, pipelines: &[&str]) -> Masks {
        let mut text = format!("processors:\n  {id}: {settings}\nservice:\n  pipelines:\n    metrics: {{}}\n");
        for pipeline in pipelines {
            text += &format!("    {pipeline}: {{receivers: [otlp], processors: [{id}], exporters: [debug]}}\n");
        }
        let file = File { name: "c.yaml".into(), content_type: "text/yaml".into(), body: text.into() };
        Masks::of(&Files::new(vec![file]).unwrap())
    }

    #[test]
    fn a_processor_that_may_hide_values_is_a_mask() {
        for (id, settings, expected) in [
            ("redaction", "{allow_all_keys: true}", true),
            ("transform", CARDS, true),
            ("transform", r#"{log_statements: ['set(log.attributes["user"], SHA256(log.body))']}"#, true),
            ("transform", r#"{log_statements: ['set(log.attributes["site"], "eu")']}"#, false),
            ("attributes", "{actions: [{key: user.email, action: hash}]}", true),
            ("attributes", "{actions: [{key: site, value: eu, action: insert}]}", false),
            ("resource", "{attributes: [{key: host.ip, action: delete}]}", true),
            ("custom/pii", "{}", true),
            ("batch", "{}", false),
        ] {
            assert_eq!(!masks(id, settings, &["logs"]).is_empty(), expected, "{id}: {settings}");
        }
        assert!(masks("transform", CARDS, &[]).is_empty(), "no pipeline uses it");
    }

    #[test]
    fn a_mask_is_new_in_another_pipeline_or_with_other_settings() {
        let earlier = masks("transform", CARDS, &["logs"]);
        assert!(earlier.adds_to(&Masks::default()));
        assert!(masks("transform", CARDS, &["logs", "logs/audit"]).adds_to(&earlier));
        assert!(masks("transform", &CARDS.replace("16", "15,16"), &["logs"]).adds_to(&earlier));
        assert!(!masks("transform/renamed", CARDS, &["logs"]).adds_to(&earlier));
        assert!(!Masks::default().adds_to(&earlier));
    }

    #[test]
    fn a_mask_is_removed_only_if_its_pipeline_goes_on_without_it() {
        let earlier = masks("transform", CARDS, &["logs"]);
        assert_eq!(masks("batch", "{}", &["logs"]).removed_since(&earlier), ["transform"].into());
        for later in [
            masks("transform/renamed", CARDS, &["logs"]),
            masks("transform", &CARDS.replace("16", "15,16"), &["logs"]),
            masks("batch", "{}", &[]),
        ] {
            assert!(later.removed_since(&earlier).is_empty(), "{later:?}");
        }
    }
}
