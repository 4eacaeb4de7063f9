//! Checks that a connection starts with the HTTP/2 preface (RFC 9113, section 3.4), and answers
//! HTTP/1.1 clients with an error.

use std::io::{self, Cursor};

use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, Chain, Join, ReadHalf, WriteHalf, join,
    split,
};

const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Response to an HTTP/1.1 client.
const WRONG_PROTOCOL: &[u8] = b"HTTP/1.1 426 Upgrade Required\r\n\
    upgrade: h2c\r\nconnection: upgrade, close\r\n\
    content-type: text/plain; charset=utf-8\r\ncontent-length: 58\r\n\r\n\
    this is a gRPC service: it speaks HTTP/2 with gRPC only.\r\n";

/// Maximum number of bytes that are read of an HTTP/1.1 request.
const REST: u64 = 64 * 1024;

/// A connection whose first bytes were inspected and will be read again.
pub(crate) type Greeted<IO> = Join<Chain<Cursor<Vec<u8>>, ReadHalf<IO>>, WriteHalf<IO>>;

/// Waits for the HTTP/2 preface. Returns `None` if the peer sends anything else or disconnects.
pub(crate) async fn greet<IO: AsyncRead + AsyncWrite + Unpin>(
    mut io: IO,
) -> io::Result<Option<Greeted<IO>>> {
    let mut first = Vec::with_capacity(PREFACE.len());
    while first.len() < PREFACE.len() {
        let mut rest = (&mut io).take((PREFACE.len() - first.len()) as u64);
        if rest.read_buf(&mut first).await? == 0 {
            return Ok(None);
        }
        if !PREFACE.starts_with(&first) {
            if speaks_http(&first) {
                io.write_all(WRONG_PROTOCOL).await?;
                io.shutdown().await?;
                // Closing a socket with unread data resets the connection, and the peer could lose
                // the response.
                tokio::io::copy(&mut (&mut io).take(REST), &mut tokio::io::sink()).await?;
            }
            return Ok(None);
        }
    }
    let (rest, writer) = split(io);
    Ok(Some(join(Cursor::new(first).chain(rest), writer)))
}

/// Reports whether `first` may be the start of an HTTP/1.1 request line.
fn speaks_http(first: &[u8]) -> bool {
    first.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace())
}
