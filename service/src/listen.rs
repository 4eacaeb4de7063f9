//! Opens the port, and writes its address to the port file.

use std::{
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use tokio::net::TcpListener;

use crate::config::{self, ServeArgs};

/// Reason why the port could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The flags do not permit the address.
    #[error(transparent)]
    Refused(#[from] config::Error),
    /// The operating system refused the address.
    #[error("could not listen on {address}")]
    Bind {
        /// The requested address.
        address: SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// The port file could not be written.
    #[error("could not write the port file {}", path.display())]
    PortFile {
        /// The path from `--port-file`.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

/// Opens the port from `args` and writes the actual address to the port file, if one is set.
///
/// # Errors
///
/// If the address is not permitted or is in use, or if the port file cannot be written.
pub async fn bind(args: &ServeArgs) -> Result<TcpListener, Error> {
    args.check()?;
    let bind_error = |source| Error::Bind { address: args.listen, source };
    let listener = TcpListener::bind(args.listen).await.map_err(bind_error)?;
    let address = listener.local_addr().map_err(bind_error)?;
    if let Some(path) = &args.port_file {
        write_whole(path, &format!("{address}\n"))
            .map_err(|source| Error::PortFile { path: path.clone(), source })?;
    }
    Ok(listener)
}

/// Writes a file atomically: under a temporary name first, then renamed.
fn write_whole(path: &Path, text: &str) -> io::Result<()> {
    let mut draft = path.as_os_str().to_owned();
    draft.push(format!(".{}", std::process::id()));
    fs::write(&draft, text)?;
    fs::rename(&draft, path)
}
