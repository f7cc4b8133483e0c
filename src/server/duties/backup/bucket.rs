//! Stores backups in a bucket of an S3-compatible object store.
//!
//! Requests carry their signature in the URL, so errors must never include the URL.

use std::time::Duration;

use ampora_base::config::S3Section;
use ampora_time::Clock;
use anyhow::{Context, anyhow, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::TryStreamExt;
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::Frame;
use reqwest::{Body, Client, RequestBuilder, header, redirect};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Credentials, S3Action, UrlStyle};
use tokio_util::io::ReaderStream;
use url::Url;

use super::{Destination, PreparedBackup};

/// The time limit of a request without a body.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The lowest expected upload rate. An upload gets enough additional time to finish at this rate.
const BYTES_PER_SECOND_MIN: u64 = 256 * 1024;

/// The time for which a signature is valid. It allows for clock skew between this node and the store.
const SIGNATURE_LIFETIME: Duration = Duration::from_mins(15);

/// The size of the chunks in which a backup is sent.
const CHUNK_BYTES: usize = 256 * 1024;

/// The maximum size of a response, enough for a page of 1 000 objects.
const RESPONSE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The header that carries an upload's checksum, which the store verifies.
const CHECKSUM_HEADER: &str = "x-amz-checksum-sha256";

pub(super) struct Bucket<'a> {
    bucket: rusty_s3::Bucket,
    credentials: Credentials,
    prefix: &'a str,
    client: Client,
    clock: &'a dyn Clock,
}

impl<'a> Bucket<'a> {
    pub(super) fn new(settings: &'a S3Section, clock: &'a dyn Clock) -> anyhow::Result<Self> {
        let S3Section {
            endpoint: Some(endpoint),
            bucket: Some(name),
            access_key_id: Some(id),
            secret_access_key: Some(secret),
            region,
            ..
        } = settings.clone()
        else {
            bail!("`backup.s3` is incomplete");
        };
        let style = if settings.virtual_hosted { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let client = Client::builder().redirect(redirect::Policy::none()).connect_timeout(TIMEOUT).timeout(TIMEOUT);
        Ok(Self {
            bucket: rusty_s3::Bucket::new(endpoint, style, name, region)?,
            credentials: Credentials::new(id, secret.expose()),
            prefix: settings.prefix.as_deref().unwrap_or_default(),
            client: client.build()?,
            clock,
        })
    }

    /// Returns the object key of the backup called `name`.
    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn sign<'b>(&self, action: &impl S3Action<'b>) -> anyhow::Result<Url> {
        let now = jiff::Timestamp::from_millisecond(self.clock.wall_time().as_ms().try_into()?)?;
        Ok(action.sign_with_time(SIGNATURE_LIFETIME, &now))
    }
}

impl Destination for Bucket<'_> {
    async fn put(&self, name: &str, backup: PreparedBackup) -> anyhow::Result<()> {
        let key = self.key(name);
        let checksum = BASE64_STANDARD.encode(backup.sha256);
        let mut action = self.bucket.put_object(Some(&self.credentials), &key);
        action.headers_mut().insert(CHECKSUM_HEADER, &checksum);
        let chunks = ReaderStream::with_capacity(tokio::fs::File::from_std(backup.file), CHUNK_BYTES);
        let request = self
            .client
            .put(self.sign(&action)?)
            .header(CHECKSUM_HEADER, &checksum)
            .header(header::CONTENT_LENGTH, backup.bytes)
            .timeout(TIMEOUT + Duration::from_secs(backup.bytes / BYTES_PER_SECOND_MIN))
            .body(Body::wrap(StreamBody::new(chunks.map_ok(Frame::data))));
        let sent = send(request).await.map(drop);
        sent.with_context(|| format!("cannot upload to {}", self.bucket.base_url()))
    }

    /// Lists only the first page. Its 1 000 names are the oldest ones, and more than `backup.keep` can retain.
    async fn list(&self, prefix: &str) -> anyhow::Result<Vec<String>> {
        let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
        action.with_prefix(self.key(prefix));
        let page = send(self.client.get(self.sign(&action)?)).await?;
        let objects = ListObjectsV2::parse_response(&page)?.contents;
        let names = objects.iter().filter_map(|object| object.key.strip_prefix(self.prefix));
        Ok(names.filter(|name| name.starts_with(prefix)).map(str::to_owned).collect())
    }

    async fn delete(&self, name: &str) -> anyhow::Result<()> {
        let key = self.key(name);
        let action = self.bucket.delete_object(Some(&self.credentials), &key);
        send(self.client.delete(self.sign(&action)?)).await.map(drop)
    }
}

/// Sends a request, and returns the body of the response if its status indicates success.
async fn send(request: RequestBuilder) -> anyhow::Result<String> {
    let response = request.send().await.map_err(reqwest::Error::without_url)?;
    let status = response.status();
    let body = Limited::new(Body::from(response), RESPONSE_BYTES_MAX).collect().await;
    let body = body.map_err(|_| anyhow!("the response with {status} is incomplete or too large"))?;
    let text = String::from_utf8_lossy(&body.to_bytes()).into_owned();
    // Report only the error code, because the rest of an error document can contain the signature.
    let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split('<').next());
    ensure!(status.is_success(), "{status} {:.64}", code.unwrap_or_default());
    Ok(text)
}
