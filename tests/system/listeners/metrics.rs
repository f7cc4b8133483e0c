//! The separate listener for probes and metrics.

use ampora_test_kit::TIMEOUT;
use reqwest::Client;
use serde_json::Value;

use crate::AMPORA;

#[tokio::test]
async fn probes_and_metrics_move_to_their_own_listener() {
    let node = AMPORA.start(&["metrics.listen=127.0.0.1:0"]);
    let running = std::fs::read(node.data_dir().join("node.json")).unwrap();
    let running: Value = serde_json::from_slice(&running).unwrap();
    let metrics_url = format!("http://{}", running["metrics_address"].as_str().unwrap());
    let client = Client::builder().no_proxy().timeout(TIMEOUT);
    let client = client.build().unwrap();
    let get = async |base: &str, path: &str| {
        let request = client.get(format!("{base}{path}")).bearer_auth(&node.token);
        let response = request.send().await.unwrap();
        (response.status().as_u16(), response.text().await.unwrap())
    };

    for path in ["/metrics", "/health/live", "/health/startup"] {
        assert_eq!(get(&metrics_url, path).await.0, 200, "{path}");
        let (status, body) = get(&node.admin_url(), path).await;
        assert_eq!(status, 404, "{path}");
        assert!(body.contains("metrics.listen"), "{body}");
    }
    // The metrics listener has no TLS, so it must serve neither the API nor the dashboard.
    for path in ["/api/v1/cluster", "/api/docs", "/"] {
        assert_eq!(get(&metrics_url, path).await.0, 404, "{path}");
        assert_eq!(get(&node.admin_url(), path).await.0, 200, "{path}");
    }
    let printed = AMPORA.run(node.home(), &["status", "--data-dir", "data"]).succeeded();
    assert!(!printed.contains("returned no report"), "{printed}");
    let anonymous = client.get(format!("{}/health/ready", node.admin_url()));
    assert_eq!(anonymous.send().await.unwrap().status(), 401);
}
