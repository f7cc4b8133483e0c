//! A client of the REST API with the admin token.

use reqwest::{Client, Method};
use serde_json::{Value, json};

/// Sends requests to one node.
#[derive(Clone, Debug)]
pub(crate) struct Rest {
    admin: String,
    base: String,
    token: String,
    http: Client,
}

/// A status and a body.
#[derive(Debug)]
pub(crate) struct ApiResponse {
    status: u16,
    body: Value,
}

impl ApiResponse {
    /// Returns the body. The response must have this status.
    pub(crate) fn expect_status(self, status: u16) -> Value {
        assert_eq!(self.status, status, "{:#}", self.body);
        self.body
    }

    /// Like [`Self::expect_status`], but returns an error for any other status, so that the caller can retry.
    pub(crate) fn try_status(self, status: u16) -> Result<Value, String> {
        if self.status == status { Ok(self.body) } else { Err(format!("{} {:#}", self.status, self.body)) }
    }

    /// Checks the status and the code of an error.
    pub(crate) fn assert_problem(self, status: u16, code: &str) {
        assert_eq!((self.status, self.body["code"].as_str()), (status, Some(code)), "{:#}", self.body);
    }
}

impl Rest {
    pub(crate) fn new(admin: &str, token: &str) -> Self {
        Self {
            admin: admin.to_owned(),
            base: format!("http://{admin}/api/v1"),
            token: token.to_owned(),
            http: Client::builder().no_proxy().build().unwrap(),
        }
    }

    /// Returns the URL and the token, for programs that send their own requests.
    pub(crate) fn url_and_token(&self) -> (String, String) {
        (format!("http://{}", self.admin), self.token.clone())
    }

    pub(crate) async fn get(&self, path: &str) -> ApiResponse {
        self.send(Method::GET, path, None).await
    }

    pub(crate) async fn put(&self, path: &str, body: &Value) -> ApiResponse {
        self.send(Method::PUT, path, Some(("application/json", body.to_string()))).await
    }

    pub(crate) async fn post(&self, path: &str, body: &Value) -> ApiResponse {
        self.send(Method::POST, path, Some(("application/json", body.to_string()))).await
    }

    pub(crate) async fn delete(&self, path: &str) -> ApiResponse {
        self.send(Method::DELETE, path, None).await
    }

    /// Creates a version of a configuration from YAML and returns its number.
    pub(crate) async fn create_version(&self, name: &str, yaml: &str) -> u64 {
        let path = format!("/configurations/{name}/versions");
        let body = Some(("text/yaml", yaml.to_owned()));
        let response = self.send(Method::POST, &path, body).await.expect_status(201);
        response["version"].as_u64().unwrap()
    }

    /// Assigns the newest version of a configuration to all agents.
    pub(crate) async fn assign(&self, name: &str) -> Value {
        let group =
            json!({"selector": "*", "configuration": {"name": name}, "pace": "all-at-once", "allow_missing": true});
        let response = self.put("/groups/everyone", &group).await;
        assert!(matches!(response.status, 200 | 201), "{:#}", response.body);
        response.body
    }

    pub(crate) async fn agents(&self) -> Vec<Value> {
        let list = self.get("/agents").await.expect_status(200);
        list["items"].as_array().unwrap().clone()
    }

    pub(crate) async fn agent(&self, uid: &str) -> Value {
        self.get(&format!("/agents/{uid}")).await.expect_status(200)
    }

    /// Returns the samples of a metric with their labels.
    pub(crate) async fn metric(&self, name: &str) -> Vec<(String, f64)> {
        let url = format!("http://{}/metrics", self.admin);
        let text = self.http.get(url).send().await.unwrap();
        let text = text.text().await.unwrap();
        let samples = text.lines().filter_map(|line| {
            let (labels, value) = line.strip_prefix(name)?.rsplit_once(' ')?;
            let name_matches = labels.is_empty() || labels.starts_with('{');
            name_matches.then(|| (labels.to_owned(), value.parse().unwrap()))
        });
        samples.collect()
    }

    /// Returns two counts of rejected messages: those with any reason except `overload`, and those with `overload`.
    pub(crate) async fn rejection_counts(&self) -> (f64, f64) {
        let counts = self.metric("ampora_opamp_frames_rejected_total").await;
        let overload = |labels: &str| labels.contains("\"overload\"");
        let sum = |is_overload: bool| {
            let matching = counts.iter().filter(|(labels, _)| overload(labels) == is_overload);
            matching.map(|(_, count)| count).sum()
        };
        (sum(false), sum(true))
    }

    async fn send(&self, method: Method, path: &str, body: Option<(&str, String)>) -> ApiResponse {
        let mut request = self.http.request(method, format!("{}{path}", self.base)).bearer_auth(&self.token);
        if let Some((content_type, body)) = body {
            request = request.header("content-type", content_type).body(body);
        }
        let response = request.send().await.unwrap();
        let status = response.status().as_u16();
        let text = response.text().await.unwrap();
        let body = serde_json::from_str(&text).unwrap_or(Value::String(text));
        ApiResponse { status, body }
    }
}
