//! A local receiver of messages that a test can take down.

use std::sync::{Arc, Mutex};

use ampora_api_types::notifications::{PUT_NOTIFICATION, PutNotification};
use ampora_test_kit::{Node, eventually};
use axum::{Router, routing::post};
use http::{HeaderMap, StatusCode};
use serde_json::Value;
use tokio::runtime::Runtime;

/// The setting that lets nodes reach a receiver.
pub(crate) const ALLOW_RECEIVERS: &str = "notifications.allowed_networks=127.0.0.1";

/// The path of every receiver, which stands for a credential.
pub(super) const PATH: &str = "/hooks/S3CRETx9";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behavior {
    Accept,
    /// Answers with status 503.
    Fail,
    /// Never answers.
    Hang,
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) headers: HeaderMap,
    pub(super) body: String,
    behavior: Behavior,
}

pub(crate) struct Receiver {
    pub(super) url: String,
    behavior: Arc<Mutex<Behavior>>,
    requests: Arc<Mutex<Vec<Request>>>,
    _runtime: Runtime,
}

impl Receiver {
    /// Starts a receiver that accepts messages.
    pub(crate) fn start() -> Self {
        let (behavior, requests) = (Arc::new(Mutex::new(Behavior::Accept)), Arc::<Mutex<Vec<_>>>::default());
        let shared = (Arc::clone(&behavior), Arc::clone(&requests));
        let receive = move |headers, body| async move {
            let behavior = *shared.0.lock().unwrap();
            shared.1.lock().unwrap().push(Request { headers, body, behavior });
            match behavior {
                Behavior::Accept => StatusCode::OK,
                Behavior::Fail => StatusCode::SERVICE_UNAVAILABLE,
                Behavior::Hang => std::future::pending().await,
            }
        };
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("http://{}{PATH}", listener.local_addr().unwrap());
        runtime.spawn(axum::serve(listener, Router::new().route(PATH, post(receive))).into_future());
        Self { url, behavior, requests, _runtime: runtime }
    }

    /// Creates a notification that sends some kinds to this receiver in JSON.
    pub(crate) fn subscribe(&self, node: &Node, name: &str, kinds: &[&str]) {
        let (url, kinds) = (Some(self.url.clone()), Some(kinds.iter().copied().map(Arc::from).collect()));
        node.call(&PUT_NOTIFICATION.at([name]).body(&PutNotification { url, kinds, ..PutNotification::default() }));
    }

    pub(super) fn set(&self, behavior: Behavior) {
        *self.behavior.lock().unwrap() = behavior;
    }

    /// Returns all requests so far, also those that were not accepted.
    pub(super) fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }

    /// Returns the accepted messages, without repetitions.
    pub(crate) fn messages(&self) -> Vec<Value> {
        let accepted = self.requests().into_iter().filter(|request| request.behavior == Behavior::Accept);
        let mut messages: Vec<Value> = accepted.map(|request| serde_json::from_str(&request.body).unwrap()).collect();
        messages.dedup_by_key(|message| (message["id"].clone(), message["text"].clone()));
        messages
    }

    /// Waits until a number of messages have been accepted, and returns them.
    #[track_caller]
    pub(crate) fn until_messages(&self, count: usize) -> Vec<Value> {
        eventually("the messages arrive", || {
            let messages = self.messages();
            if messages.len() >= count { Ok(messages) } else { Err(format!("{messages:#?}")) }
        })
    }
}
