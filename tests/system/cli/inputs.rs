//! Tests that files are read whatever their editor has done to them, and that no input is ignored without a word.

use std::fs;

use ampora_test_kit::Node;

use super::{assert_contains, json, run_line};
use crate::AMPORA;

const CONFIG: &str = "receivers: {nop: {}}\nexporters: {nop: {}}\n\
                      service: {pipelines: {logs: {receivers: [nop], exporters: [nop]}}}\n";

fn write(node: &Node, name: &str, bytes: impl AsRef<[u8]>) {
    let path = node.home().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
}

#[test]
fn every_kind_of_file_may_have_a_byte_order_mark() {
    let node = AMPORA.start(&[]);
    let token = json(&node, "admin tokens create reader --role viewer")["token"].clone();
    let encodings: [fn(&str) -> Vec<u8>; 2] =
        [|text| text.into(), |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect()];
    for encode in encodings {
        for (name, text) in [
            ("fleet/configurations/edge.yaml", CONFIG),
            ("fleet/content-types.yaml", "# types\nconfigurations/edge.yaml: application/yaml\n"),
            ("fleet/groups/prod.yaml", "selector: env=prod\nconfiguration: {name: edge}\n"),
            ("plan.yaml", "stages: [{percent: 100}]\non_gate: pause\n"),
            ("node.yaml", "log: {level: debug}\nnode: {name: a}\n"),
            ("token", token.as_str().unwrap()),
        ] {
            write(&node, name, encode(&format!("\u{feff}{text}")));
        }
        run_line(&node, "apply -f fleet").ok();
        run_line(&node, "groups put prod --plan plan.yaml").ok();
        let run = |words: &[&str]| AMPORA.run(node.home(), words).ok();
        assert_contains(&run(&["serve", "--check", "--config=node.yaml"]), &["debug"]);
        assert_contains(&run(&["login", &node.admin_url(), "--token-file=token"]), &["reader (viewer)"]);
    }
}

#[test]
fn an_input_without_effect_is_named() {
    let node = AMPORA.start(&[]);
    write(&node, "fleet/configurations/edge.yaml", CONFIG);
    let group = "selector: env=prod\nconfiguration: {name: edge}\nplan: {stages: [{percent: 100}]}\n";
    write(&node, "fleet/groups/prod.yaml", group);
    write(&node, "fleet/group/dev.yaml", "selector: env=dev\n");
    write(&node, "fleet/docs/README.md", "");
    write(&node, "plan.yaml", "stages: [{percent: 100}]\nallow_missing: true\n");
    for (line, inputs) in [
        ("apply -f fleet", &["fleet/group"][..]),
        ("groups put prod --priority 1", &[]),
        ("groups put prod --unset var.a", &["--unset var.a"]),
        ("groups put prod --var a=1 --var a=2", &["--var a", "the variable a"]),
        ("groups put dev --selector a=b --skip-plan why --expect-drop logs=5", &["--skip-plan", "--expect-drop"]),
        ("groups put dev --priority 2 --replaces 999", &["--replaces 999"]),
        ("groups put prod --once --config edge --plan plan.yaml --dry-run", &["`allow_missing` in plan.yaml"]),
        ("status --ca-file ca.pem", &["--ca-file"]),
    ] {
        let printed = run_line(&node, line).printed();
        assert_eq!(printed.matches(" has no effect").count(), inputs.len(), "{line}: {printed}");
        for input in inputs {
            assert_contains(&printed, &[&format!("{input} has no effect")]);
        }
    }
}
