//! Downloads, verifies, unpacks and test-runs one package, in a folder from which no collector is started.

use std::fs::{self, File};
use std::io::{self, ErrorKind, SeekFrom};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::tasks::heavy;
use ampora_packaging::archive::{self, ArchiveError};
use ampora_packaging::{Fault, Manifest, Signature};
use ampora_proto::wire::DownloadableFile;
use ampora_time::{BootTime, Clock as _};
use reqwest::header::RANGE;
use reqwest::{RequestBuilder, StatusCode};
use tokio::io::{AsyncSeekExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use url::Url;

use super::SIGNATURE;
use crate::client::{Credentials, as_http, retry_after};
use crate::machine::Failure;
use crate::process::Process;
use crate::program::{self, Program, VerifiedProgram};
use crate::settings::Settings;

const FILE: &str = ".download";
/// The space that a package must leave free, for the supervisor's state and the collector's log.
const RESERVE_BYTES: u64 = 32 << 20;
/// How long a download may make no progress. Waiting as told by `Retry-After` does not count.
pub(super) const STALL: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(500);
/// The minimum progress and time between two progress reports. Each report is written to the server's replicated log.
const REPORT_PERCENT: u64 = 10;
const REPORT_MS: u64 = 2_000;

pub(super) struct Download {
    pub(super) settings: Arc<Settings>,
    pub(super) source: DownloadableFile,
    pub(super) signature: Signature,
    pub(super) folder: PathBuf,
    pub(super) percent: watch::Sender<u8>,
    pub(super) stall: Duration,
}

/// The reason why a request has not completed the file.
enum DownloadError {
    Transient(String),
    Busy(Duration),
    Permanent(Failure),
}

impl From<io::Error> for DownloadError {
    fn from(error: io::Error) -> Self {
        Self::Permanent(unwritable(error))
    }
}

impl From<reqwest::Error> for DownloadError {
    fn from(error: reqwest::Error) -> Self {
        Self::Transient(format!("{:#}", anyhow::Error::new(error.without_url())))
    }
}

struct Progress {
    /// The largest size that the file has reached, at the time `at`.
    bytes: u64,
    at: BootTime,
    reported_at: BootTime,
}

impl Download {
    /// Leaves the executable and its signatures in the folder. Resumes a partial download from an earlier attempt.
    pub(super) async fn run(self) -> Result<(), Failure> {
        let manifest = self.signature.manifest.clone();
        let path = self.folder.join(FILE);
        let program = self.folder.join(manifest.package.name());
        fs::create_dir_all(&self.folder).map_err(unwritable)?;
        super::remove(&program);
        let bytes = path.metadata().map_or(0, |metadata| metadata.len());
        let disk = rustix::fs::statvfs(&self.folder).map_err(|error| unwritable(error.into()))?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        let needed = manifest.file.size.saturating_sub(bytes) + manifest.program.size + RESERVE_BYTES;
        if free < needed {
            let detail = format!("the package needs {} MiB, and {} MiB are free", needed.div_ceil(1 << 20), free >> 20);
            return Err(Failure(Fault::NoSpace, detail));
        }
        self.fetch(&path, bytes).await?;
        let program = heavy(move || unpack(&manifest, &path, &program)).await.map_err(unwritable)??;
        let exit = Process::run(&self.settings, &program, &["--version"], &[]).await;
        if exit.code != 0 {
            let detail = format!("`--version` has ended with the exit code {}: {}", exit.code, exit.tail);
            return Err(Failure(Fault::NotExecutable, detail));
        }
        ampora_files::replace(&self.folder.join(SIGNATURE), &self.source.signature).map_err(unwritable)
    }

    async fn fetch(&self, path: &Path, bytes: u64) -> Result<(), Failure> {
        let request = self.request().map_err(|error| Failure(Fault::Download, format!("{error:#}")))?;
        let mut progress = Progress { bytes, at: SystemClock.boot_time(), reported_at: SystemClock.boot_time() };
        let mut busy_until = BootTime::ZERO;
        loop {
            let Err(error) = self.continue_file(&request, path, &mut progress).await else { return Ok(()) };
            let reason = match error {
                DownloadError::Permanent(failure) => return Err(failure),
                DownloadError::Busy(pause) => {
                    sleep(pause).await;
                    busy_until = SystemClock.boot_time();
                    continue;
                }
                DownloadError::Transient(reason) => reason,
            };
            let stalled = Duration::from_millis(SystemClock.boot_time().ms_since(progress.at.max(busy_until)));
            if stalled >= self.stall {
                return Err(Failure(Fault::Download, reason));
            }
            sleep(PAUSE.max(stalled / 4)).await;
        }
    }

    fn request(&self) -> anyhow::Result<RequestBuilder> {
        let url = download_url(&self.settings.endpoint, &self.source)?;
        let tls = &self.settings.tls;
        let request = Credentials::read(tls)?.for_download(tls)?.get(url);
        let headers = self.source.headers.iter().flat_map(|headers| &headers.headers);
        Ok(headers.fold(request, |request, header| request.header(&header.key, &header.value)))
    }

    async fn continue_file(
        &self,
        request: &RequestBuilder,
        path: &Path,
        progress: &mut Progress,
    ) -> Result<(), DownloadError> {
        let size = self.signature.manifest.file.size;
        let mut file = tokio::fs::File::options().write(true).create(true).truncate(false).open(path).await?;
        let mut bytes = file.seek(SeekFrom::End(0)).await?;
        if bytes >= size {
            return Ok(());
        }
        let refusal = |detail| DownloadError::Permanent(Failure(Fault::Download, detail));
        let request = request.try_clone().ok_or_else(|| refusal("the URL or a header is invalid".to_owned()))?;
        let request = if bytes == 0 { request } else { request.header(RANGE, format!("bytes={bytes}-")) };
        let silence = |_| DownloadError::Transient(format!("no data has arrived for {:?}", self.stall));
        // Time out after half of `stall`, so that a dead connection is retried before the download is given up.
        let mut response = timeout(self.stall / 2, request.send()).await.map_err(silence)??;
        match response.status() {
            StatusCode::OK => bytes = file.rewind().await?,
            StatusCode::PARTIAL_CONTENT => {}
            // The server's file is shorter than the signed one.
            StatusCode::RANGE_NOT_SATISFIABLE => return Ok(()),
            status if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
                let transient = || DownloadError::Transient(format!("the server answers {status}"));
                return Err(retry_after(response.headers()).map_or_else(transient, DownloadError::Busy));
            }
            status => return Err(refusal(format!("the server answers {status}"))),
        }
        while let Some(chunk) = timeout(self.stall / 2, response.chunk()).await.map_err(silence)?? {
            bytes += chunk.len() as u64;
            if bytes > size {
                return Err(DownloadError::Permanent(Failure(
                    Fault::Checksum,
                    "the file is longer than the signed one".to_owned(),
                )));
            }
            file.write_all(&chunk).await?;
            file.flush().await?;
            self.record_progress(progress, bytes);
        }
        // Without `Content-Length`, a dropped connection looks like the end of the body.
        let is_truncated = bytes < size && !response.headers().contains_key(reqwest::header::CONTENT_LENGTH);
        if is_truncated { Err(DownloadError::Transient("the file has ended early".to_owned())) } else { Ok(()) }
    }

    fn record_progress(&self, progress: &mut Progress, bytes: u64) {
        let now = SystemClock.boot_time();
        if bytes > progress.bytes {
            progress.bytes = bytes;
            progress.at = now;
        }
        let percent = bytes * 100 / self.signature.manifest.file.size;
        if percent >= u64::from(*self.percent.borrow()) + REPORT_PERCENT && now >= progress.reported_at + REPORT_MS {
            progress.reported_at = now;
            self.percent.send_replace(percent.try_into().unwrap_or(100));
        }
    }
}

/// Returns the URL of a file. A node can only guess the scheme and the port by which a host reaches it, so those come
/// from the host's endpoint. Another host name is kept, as an agent behind a gateway needs, unless that would give up
/// TLS. The URL of a mirror, which gets no credential, is always kept.
fn download_url(endpoint: &Url, source: &DownloadableFile) -> anyhow::Result<Url> {
    let mut own = as_http(endpoint)?;
    let offered = own.join(&source.download_url)?;
    let gives_up_tls = own.scheme() == "https" && offered.scheme() != "https";
    if source.headers.is_none() || (offered.host() != own.host() && !gives_up_tls) {
        return Ok(offered);
    }
    own.set_path(offered.path());
    own.set_query(offered.query());
    Ok(own)
}

/// Unpacks the executable from the downloaded file at `path`, and deletes that file. An archive is opened only after
/// its hash has matched the signed one.
fn unpack(manifest: &Manifest, path: &Path, program: &Path) -> Result<VerifiedProgram, Failure> {
    let mismatch = |what| Failure(Fault::Checksum, format!("the {what} is not the one that was signed"));
    if File::open(path).and_then(archive::measure).map_err(unwritable)? != manifest.file {
        return Err(mismatch("downloaded file"));
    }
    let output = File::options().write(true).create_new(true).mode(program::MODE).open(program).map_err(unwritable)?;
    let unpacked = archive::unpack(File::open(path).map_err(unwritable)?, &output).map_err(|error| match error {
        ArchiveError::Io(error) if error.raw_os_error().is_some() => unwritable(error),
        error @ (ArchiveError::Io(_)
        | ArchiveError::TooLarge(_)
        | ArchiveError::NoProgram
        | ArchiveError::SeveralPrograms) => Failure(Fault::Checksum, error.to_string()),
    })?;
    if unpacked.program != manifest.program {
        return Err(mismatch("program in the file"));
    }
    output.sync_all().and_then(|()| fs::remove_file(path)).map_err(unwritable)?;
    Program { path: program.to_owned(), content: Some(manifest.program) }.verify()
}

pub(super) fn unwritable(error: io::Error) -> Failure {
    let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
    let fault = if is_full { Fault::NoSpace } else { Fault::Download };
    Failure(fault, format!("cannot write to the storage directory: {error}"))
}

#[cfg(test)]
mod tests {
    use ampora_packaging::keys::SigningKey;
    use ampora_packaging::{Content, Digest, Platform};

    use super::*;

    #[test]
    fn a_download_with_a_credential_is_as_secure_as_the_endpoint() {
        for (endpoint, offered, has_credential, expected) in [
            ("wss://a:1/v1/opamp", "http://a/file", true, "https://a:1/file"),
            ("wss://a/v1/opamp", "http://b/file", true, "https://a/file"),
            ("https://a/v1/opamp", "/file", true, "https://a/file"),
            ("ws://a/v1/opamp", "https://a/file", true, "http://a/file"),
            ("ws://gateway/v1/opamp", "https://a/file", true, "https://a/file"),
            ("wss://a/v1/opamp", "http://mirror/file", false, "http://mirror/file"),
        ] {
            let headers = has_credential.then(Default::default);
            let source = DownloadableFile { download_url: offered.to_owned(), headers, ..Default::default() };
            assert_eq!(download_url(&endpoint.parse().unwrap(), &source).unwrap().as_str(), expected);
        }
    }

    #[tokio::test]
    async fn a_download_that_stalls_is_given_up() {
        let (silent, folder) = (std::net::TcpListener::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap());
        let (file, platform) = (Content { size: 1, sha256: Digest([0; 32]) }, Platform::of_this_program());
        let manifest = Manifest { package: "a@1.0.0".parse().unwrap(), platform, file, program: file };
        let settings = Settings::parse("server: {endpoint: 'ws://a'}\nagent: {executable: x}", [].into()).unwrap();
        let download_url = format!("http://{}", silent.local_addr().unwrap());
        let download = Download {
            settings: Arc::new(settings),
            source: DownloadableFile { download_url, ..Default::default() },
            signature: SigningKey::from_pem(&SigningKey::new_pem([1; 32])).unwrap().sign(manifest),
            folder: folder.path().to_owned(),
            percent: watch::Sender::new(0),
            stall: Duration::from_millis(100),
        };
        assert_eq!(download.run().await.unwrap_err().message(), "download: no data has arrived for 100ms");
    }
}
