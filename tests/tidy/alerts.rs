//! Checks that Prometheus rules and the Grafana dashboard use existing metrics. An alert on an unknown metric would
//! never fire.

use super::tree::Tree;

/// The file that declares the names of metrics.
const NAMES_FILE: &str = "src/foundation/base/observability/names.rs";

/// The directories of the rules and of the dashboard.
const QUERY_DIRS: [&str; 2] = ["deploy/prometheus/", "deploy/grafana/"];

/// Returns the words in rules and dashboards that look like a metric of Ampora but are not declared.
///
/// Series from recording rules are skipped, because their names have a colon after `ampora`.
pub(crate) fn on_unknown_metrics(tree: &Tree) -> Vec<String> {
    let names: String = tree.texts(|path| path == NAMES_FILE).map(|(_, text)| text).collect();
    let mut found = Vec::new();
    for (path, text) in tree.texts(|path| QUERY_DIRS.iter().any(|dir| path.starts_with(dir))) {
        let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let metrics = words.filter(|word| word.starts_with("ampora_")).map(|word| word.trim_end_matches("_bucket"));
        found.extend(metrics.filter(|it| !names.contains(&format!("\"{it}\""))).map(|it| format!("{path}: {it}")));
    }
    found
}

#[test]
fn an_alert_on_an_unknown_metric_is_found() {
    let tree = Tree::of(&[
        (NAMES_FILE, "const A: &str = \"ampora_agents\";"),
        ("deploy/prometheus/a.yml", "expr: max(ampora_agents) > ampora_agent"),
        ("deploy/grafana/a.json", "rate(ampora_time_bucket[1m])"),
    ]);
    assert_eq!(
        on_unknown_metrics(&tree),
        ["deploy/prometheus/a.yml: ampora_agent", "deploy/grafana/a.json: ampora_time"]
    );
}
