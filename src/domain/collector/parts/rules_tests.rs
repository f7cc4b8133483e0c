//! Tests of the rules of a merge: order, removal, spellings and remarks.

use proptest::prelude::*;

use super::combine::is_same;
use super::ids::{entries_mut, id, lists_for};
use super::tests::{files, merged as merged_into, text, tree};
use super::*;
use crate::components::ComponentKind;
use crate::tree::YamlValue;

const BASE: &str = "\
receivers: {otlp: {protocols: {grpc: , http: }}}
processors: {filter: , batch: }
exporters: {otlphttp: {endpoint: a, timeout: 1s}, otlp/b: }
connectors: {count: }
extensions: {headers_setter: }
service:
  extensions: [headers_setter]
  pipelines:
    logs: {receivers: [otlp], processors: [filter, batch], exporters: [otlphttp, otlp/b, count]}
    metrics: {receivers: [count, otlp], exporters: [otlphttp]}
";

/// Configurations that real collectors run.
const REAL_FILES: [&str; 7] = [
    include_str!("../../../../tests/interop/yaml/connectors.yaml"),
    include_str!("../../../../tests/interop/yaml/gateway.yaml"),
    include_str!("../../../../tests/interop/yaml/logs.yaml"),
    include_str!("../../../../tests/interop/adoption/everyday.yaml"),
    include_str!("../../../interfaces/cli/client/demo/gateway.yaml"),
    include_str!("../../../interfaces/cli/client/demo/node-agent.yaml"),
    include_str!("../../../interfaces/cli/client/demo/payments.yaml"),
];

fn merged(parts: &[&str]) -> Result<Merged, MergeError> {
    merged_into(BASE, parts)
}

/// Returns the items or keys at a path such as `service::extensions`.
fn names(merged: &Merged, path: &str) -> String {
    let root = tree(&text(merged));
    let Some(node) = root.at(&path.split("::").collect::<Vec<_>>()) else { return "absent".to_owned() };
    node.items().iter().chain(node.entries().iter().map(|(key, _)| key)).map(id).collect::<Vec<_>>().join(", ")
}

fn remarks(merged: &Merged) -> Vec<(RemarkKind, usize)> {
    merged.remarks.iter().map(|(kind, origin)| (*kind, origin.line)).collect()
}

#[test]
fn a_stated_order_of_processors_holds_or_is_a_conflict() {
    const PATH: &str = "service::pipelines::logs::processors";
    for (mark, stated, expected) in [
        ("", "memory_limiter, transform, filter, batch", "memory_limiter, transform, filter, batch"),
        ("#!", "memory_limiter, transform, filter, batch", "memory_limiter, transform, filter, batch"),
        ("", "a, filter, b, b", "a, filter, b, batch"),
        ("", "batch, a", "filter, batch, a"),
        ("#!", "batch, a, filter", "batch, a, filter"),
    ] {
        let result = merged(&[&format!("{mark}\n{PATH}: [{stated}]")]).unwrap();
        assert_eq!((&*names(&result, PATH), remarks(&result)), (expected, vec![]));
    }
    let error = merged(&[&format!("{PATH}: [batch, filter]")]).unwrap_err().to_string();
    assert_eq!(error, format!("{PATH} has one order on line 9 in base and another on line 1 of p in 0"));
    let unstated = merged(&[&format!("{PATH}: [a]")]).unwrap();
    assert_eq!(
        (&*names(&unstated, PATH), remarks(&unstated)),
        ("filter, a, batch", vec![(RemarkKind::UnstatedOrder, 1)])
    );
    // The order of exporters means nothing.
    merged(&["service::pipelines::logs::exporters: [count, otlphttp]"]).unwrap();
}

#[test]
fn a_part_with_override_removes_what_it_sets_to_null() {
    let part = "#!
exporters: {otlphttp: null, new: null}
connectors: {count: null}
extensions: {headers_setter: null}
receivers::otlp::protocols::grpc: null
service::pipelines: {metrics: null, logs: {exporters: [otlp/b, new]}}
";
    let result = merged(&[part]).unwrap();
    for (path, expected) in [
        ("exporters", "otlp/b, new"),
        ("receivers::otlp::protocols", "http"),
        ("service::extensions", ""),
        ("service::pipelines", "logs"),
        ("service::pipelines::logs::exporters", "otlp/b, new"),
    ] {
        assert_eq!(names(&result, path), expected, "{path}");
    }
    assert_eq!(remarks(&result), []);
    let added = merged(&["#!\nreceivers: {otlp/2: {protocols: {grpc: null}}}"]).unwrap();
    assert_eq!(names(&added, "receivers::otlp/2::protocols"), "grpc");
}

#[test]
fn a_tilde_removes_like_null_and_a_missing_value_does_not() {
    let settings = |value: &str| {
        let part = format!("#!\nexporters:\n  otlphttp:{value}");
        names(&merged(&[&part]).unwrap(), "exporters::otlphttp")
    };
    for value in [" {endpoint: b, timeout: ~}", "\n    timeout: ~ # a\n    endpoint: b", "\n    timeout:\n      ~"] {
        assert_eq!(settings(value), "endpoint", "{value}");
    }
    let in_flow = ["timeout", "timeout: ", "timeout: , endpoint: b", "timeout, endpoint: b", "timeout: &a "];
    let in_block =
        ["timeout:", "timeout: # ~\n", "timeout:  \n    endpoint: b", "? timeout\nservice:", "timeout: &a\n"];
    for value in in_flow.map(|it| format!(" {{{it}}}")).into_iter().chain(in_block.map(|it| format!("\n    {it}"))) {
        assert_eq!(settings(&value), "endpoint, timeout", "{value}");
    }
}

#[test]
fn a_lenient_merge_removes_nothing_without_override() {
    let part = files(&[("", "exporters: {otlp/b: null, otlphttp: {endpoint: b}}")]);
    let part = Part { name: "", files: &part, overrides: false };
    assert_eq!(names(&merge_leniently("", &files(&[("", BASE)]), &[part]).unwrap(), "exporters"), "otlphttp, otlp/b");
}

#[test]
fn a_tag_replaces_a_list_or_a_map() {
    let part = "exporters::otlphttp: !override {endpoint: b}\nservice::pipelines::logs::exporters: !override [count]";
    let result = merged(&[&format!("#!\n{part}")]).unwrap();
    assert_eq!(names(&result, "exporters::otlphttp"), "endpoint");
    assert_eq!(names(&result, "service::pipelines::logs::exporters"), "count");
    assert!(!text(&result).contains('!'));
    assert!(matches!(merged(&[part]), Err(MergeError::Conflict { .. })));
}

#[test]
fn two_spellings_of_a_type_are_one_component() {
    let part = "#!
exporters: {otlp_http: {endpoint: b, auth: {authenticator: headerssetter}}, otlp_grpc/b: null, otlp_grpc: }
service::pipelines::metrics::exporters: [otlp_http, otlp_grpc]
";
    let result = merged(&[part]).unwrap();
    assert_eq!(names(&result, "exporters"), "otlphttp, otlp_grpc");
    assert_eq!(names(&result, "service::pipelines::metrics::exporters"), "otlphttp, otlp_grpc");
    assert!(["endpoint: b", "authenticator: headers_setter"].iter().all(|line| text(&result).contains(line)));
    assert!(matches!(merged(&["exporters: {otlp_http: {endpoint: b}}"]), Err(MergeError::Conflict { .. })));
    let swapped = merged(&["#!\nexporters: {otlphttp: null, otlp_http: {endpoint: b}}"]).unwrap();
    assert_eq!(names(&swapped, "exporters"), "otlp/b, otlp_http");
}

#[test]
fn lines_without_effect_are_named() {
    for (part, expected) in [
        ("exporters:\n  otlphttp: null", vec![(RemarkKind::NoValue, 2)]),
        ("#!\nexporters:\n  otlphttp:", vec![(RemarkKind::NoValue, 3)]),
        ("#!\nexporters: {otlphttp: , otlp/b: }", vec![(RemarkKind::NoValue, 2); 2]),
        ("#!\nexporters::otlphttp:\n  endpoint: b\n  timeout:", vec![(RemarkKind::NoValue, 4)]),
        ("exporters::otlphttp:\n  encoding: json\n  timeout: ~", vec![(RemarkKind::NoValue, 3)]),
        ("exporters::otlphttp::timeout: null", vec![(RemarkKind::NoValue, 1)]),
        ("#!\nexporters: null", vec![(RemarkKind::NoValue, 2)]),
        ("#!\nexporters:\n  kafka: null", vec![(RemarkKind::NothingToRemove, 3)]),
        ("\nexporters: {otlphttp: {endpoint: a}}", vec![(RemarkKind::NothingNew, 2)]),
        ("#!\nservice::pipelines::logs::processors: [batch]", vec![(RemarkKind::JoinedList, 2)]),
        ("exporters: {otlphttp: }\nservice::pipelines::traces::exporters: [otlphttp]", vec![]),
    ] {
        assert_eq!(remarks(&merged(&[part]).unwrap()), expected, "{part}");
    }
}

/// Moves a component out of `base`, and returns the part that has it. Each list of the part has the component and
/// `reach` items on either side of it.
fn split_off(base: &mut YamlNode, kind: ComponentKind, component: &str, reach: usize) -> YamlNode {
    let mut part = base.clone();
    for (root, keeps) in [(&mut *base, false), (&mut part, true)] {
        for (section, value) in entries_mut(root).iter_mut().filter(|(section, _)| id(section) != "service") {
            if let YamlValue::Map(entries) = &mut value.value {
                entries.retain(|(key, _)| (id(section) == kind.section() && id(key) == component) == keeps);
            }
        }
    }
    for list in lists_for(kind, base) {
        list.retain(|item| id(item) != component);
    }
    for list in lists_for(kind, &mut part) {
        if let Some(index) = list.iter().position(|item| id(item) == component) {
            list.truncate(index + reach + 1);
            list.drain(..index.saturating_sub(reach));
        }
    }
    part
}

/// Sorts the lists whose order means nothing.
fn sorted(mut root: YamlNode) -> YamlNode {
    for kind in [ComponentKind::Connector, ComponentKind::Extension] {
        lists_for(kind, &mut root).into_iter().for_each(|list| list.sort_by_key(id));
    }
    root
}

/// Splits components off a file, one after the other, and asserts that the merge gives the file back. If the parts name
/// no neighbor of a processor, a remark may say instead that its place is not stated.
fn assert_returns(file: &str, components: &[(ComponentKind, String)], reach: usize, mark: &str) {
    let (mut base, written) = (tree(file), |root: &YamlNode| write::write(root).unwrap().0);
    let parts = components.iter().map(|(kind, id)| split_off(&mut base, *kind, id, reach));
    let mut parts: Vec<_> = parts.map(|part| format!("{mark}\n{}", written(&part))).collect();
    parts.reverse();
    let parts: Vec<_> = parts.iter().map(String::as_str).collect();
    let result = merged_into(&written(&base), &parts);
    let is_told = result.as_ref().map_or(true, |it| it.remarks.iter().any(|it| it.0 == RemarkKind::UnstatedOrder));
    if reach > 0 || !is_told {
        let result = text(&result.unwrap());
        assert!(is_same(&sorted(tree(&result)), &sorted(tree(file))), "{components:?} {reach}\n{result}");
    }
}

fn components(file: &str) -> Vec<(ComponentKind, String)> {
    let root = tree(file);
    let defined = |kind: ComponentKind| root.get(kind.section()).map(YamlNode::entries).unwrap_or_default();
    ComponentKind::ALL.into_iter().flat_map(|kind| defined(kind).iter().map(move |(key, _)| (kind, id(key)))).collect()
}

#[test]
fn a_real_file_that_is_split_at_any_component_comes_back() {
    for file in REAL_FILES {
        assert!(components(file).len() > 2);
        for component in components(file) {
            (0..3).for_each(|reach| assert_returns(file, std::slice::from_ref(&component), reach, ""));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_real_file_that_is_split_into_several_parts_comes_back(
        (file, moved) in prop::sample::select(&REAL_FILES[..]).prop_flat_map(|file| {
            (Just(file), prop::sample::subsequence(components(file), 1..=3).prop_shuffle())
        }),
        reach in prop::sample::select(&[0, 1, 100][..]),
        mark in prop::sample::select(&["", "#!"][..]),
    ) {
        assert_returns(file, &moved, reach, mark);
    }
}
