//! Unix socket listener for the gate.

use std::{fs, io, os::unix::fs::FileTypeExt as _, path::Path, time::Duration};

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use refrain_net::Connection;
use tokio::{
    net::{UnixListener, UnixStream},
    time::sleep,
};

/// Binds a Unix socket at `path`, replacing a stale socket that has no listener. Never removes a
/// live socket or any other type of file.
pub async fn listen(path: &Path) -> io::Result<BoxStream<'static, io::Result<Connection>>> {
    let is_socket =
        fs::symlink_metadata(path).is_ok_and(|metadata| metadata.file_type().is_socket());
    if is_socket
        && UnixStream::connect(path)
            .await
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    {
        fs::remove_file(path)?;
    }
    let incoming = stream::unfold(UnixListener::bind(path)?, |listener| async move {
        let accepted = listener.accept().await;
        if accepted.is_err() {
            // Back off, because errors such as running out of file descriptors tend to persist.
            sleep(Duration::from_millis(50)).await;
        }
        Some((accepted.map(|(stream, _)| Connection::new(stream, None)), listener))
    });
    Ok(incoming.boxed())
}
