//! Counts reach any node, and every node shows them by workload, also for the past.

/// The first minute is recorded only after about three.
mod nightly {
    use std::time::Duration;

    use ampora_samples::SampleFile;
    use ampora_test_kit::{Node, eventually, within};
    use serde_json::{Value, json};

    use super::super::flow::{CONFIGURATION, Collector, PROTOBUF, post};
    use crate::AMPORA;
    use crate::cli::assert_contains;

    const POINTS: &str = r#"Ampora-Points: [{"signal":"logs","components":["otlp"],"destinations":["store:443"]}]"#;

    /// Returns an export in which a pod has one record.
    fn counts(namespace: &str, pod: &str) -> Vec<u8> {
        let attributes = [("k8s.namespace.name", namespace), ("k8s.pod.name", pod)]
            .map(|(key, name)| json!({"key": key, "value": {"stringValue": name}}));
        let scope = json!({"metrics": [{"name": "0", "sum": {"dataPoints": [{"asInt": 1}]}}]});
        let request = json!({"resourceMetrics": [{"resource": {"attributes": attributes}, "scopeMetrics": [scope]}]});
        SampleFile::parse(&request.to_string()).unwrap().batches[0].encode()
    }

    fn past(node: &Node) -> Value {
        node.get("/volume?by=workload&since=7d")["items"].clone()
    }

    #[test]
    fn the_history_outlives_any_node_and_says_that_counts_were_dropped() {
        let mut cluster = AMPORA.cluster_of_one(&[]);
        cluster.join_two();
        (1..=3).for_each(|slot| cluster.keep_addresses(slot));
        cluster[1].create_version("edge", CONFIGURATION);
        cluster[1].run(&Vec::from_iter(
            "groups put edge --selector * --config edge --plan all-at-once --observe volume".split(' '),
        ));
        let collector = Collector::connected(&cluster[1]);
        let exports = [
            counts("shop", "cart-7d9c6b5f84-x2k9p"),
            counts("shop", "cart-7d9c6b5f84-zq8wm"),
            counts("data", "kafka-0"),
            vec![0xff],
        ];
        within(Duration::from_secs(300)).until("every node has recorded a minute", || {
            for (export, slot) in exports.iter().zip([1, 2, 3, 3]) {
                post(cluster[slot].opamp_addr, "/v1/volume", &[&collector.authorization, PROTOBUF, POINTS], export);
            }
            (1..=3).all(|slot| past(&cluster[slot])[1].is_object())
        });
        let table = cluster[2].run(&["flow", "--by", "namespace", "--since", "24h"]);
        assert_contains(&table, &["shop", "at least", "not measured", "has dropped some", "of these 1440 minutes"]);
        let has_rows = |node: &Node| {
            let rows = past(node);
            rows[0]["workload"] == "cart"
                && rows[1]["workload"] == "kafka"
                && (rows[0]["share"].as_f64().unwrap() - 0.667).abs() < 0.01
        };

        let file = cluster[3].data_dir().join("flow.volume");
        cluster.stop(3);
        std::fs::remove_file(file).unwrap();
        cluster.start_again(3);
        eventually("the other nodes have filled the gap", || has_rows(&cluster[3]));
        (1..=3).for_each(|slot| cluster.stop(slot));
        cluster.start_together(&[1, 2, 3]);
        eventually("the file has the minute", || has_rows(&cluster[1]));
    }
}
