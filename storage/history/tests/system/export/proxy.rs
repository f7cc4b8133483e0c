//! A proxy that drops the response to `COMMIT`: the transaction is committed, but the client does not know it.

use std::path::{Path, PathBuf};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

/// Forwards connections until it has dropped the response to a commit. Serves one connection at a time.
pub(crate) async fn drop_commit_response(listener: UnixListener, server: PathBuf) {
    loop {
        let (client, _) = listener.accept().await.unwrap();
        if serve(client, &server).await {
            return;
        }
    }
}

/// Forwards one connection. Returns `true` if it dropped the response to a commit.
async fn serve(client: UnixStream, server: &Path) -> bool {
    let server = UnixStream::connect(server).await.unwrap();
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let (mut request, mut response) = (vec![0; 65536], vec![0; 65536]);
    let mut has_seen_commit = false;
    loop {
        tokio::select! {
            count = from_client.read(&mut request) => {
                let count = count.unwrap_or(0);
                if count == 0 {
                    return false;
                }
                has_seen_commit |= request[..count].windows(7).any(|part| part == b"COMMIT\0");
                to_server.write_all(&request[..count]).await.unwrap();
            }
            count = from_server.read(&mut response) => {
                let count = count.unwrap_or(0);
                if has_seen_commit || count == 0 {
                    return has_seen_commit;
                }
                to_client.write_all(&response[..count]).await.unwrap();
            }
        }
    }
}
