//! The lowest layer of the client: whatever opens a connection to an API server. It is TCP with
//! TLS, unless a test replaces it.

use http::Uri;
use hyper::rt::{Read, Write};
use hyper_util::client::legacy::connect::{Connected, Connection};
use tower::{BoxError, util::BoxCloneSyncService};

/// Opens a connection to the server at a URL, ready for HTTP.
pub type Connector = BoxCloneSyncService<Uri, Box<dyn Stream>, BoxError>;

/// An open connection.
pub trait Stream: Read + Write + Connection + Send + Unpin {}

impl<S: Read + Write + Connection + Send + Unpin> Stream for S {}

impl Connection for Box<dyn Stream> {
    fn connected(&self) -> Connected {
        (**self).connected()
    }
}
