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
    let file_at = |path: &str| tree.files.iter().find(|file| file.path == path);
    let names = file_at(NAMES_FILE).and_then(|file| file.text.as_deref());
    let Some(names) = names else {
        return Vec::new();
    };
    let rules = tree.files.iter();
    let rules = rules.filter(|file| QUERY_DIRS.iter().any(|dir| file.path.starts_with(dir)));
    rules
        .flat_map(|file| {
            let words = file.text.as_deref().unwrap_or_default();
            let words = words.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
            words
                .filter(|word| word.starts_with("ampora_"))
                .map(|word| word.strip_suffix("_bucket").unwrap_or(word))
                .filter(|word| !names.contains(&format!("\"{word}\"")))
                .map(|word| format!("{}: {word}", file.path))
        })
        .collect()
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
