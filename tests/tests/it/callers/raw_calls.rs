//! Calls of any method over gRPC or gRPC-Web, with any `authorization` header.

use std::{convert::Infallible, net::SocketAddr};

use bytes::{Buf as _, Bytes};
use futures::{Stream, stream};
use http::{HeaderMap, HeaderName, Request, header};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{body::Frame, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use switchyard_tests::harness::wait::within;
use tokio::net::TcpStream;
use tonic::{Code, Status};

/// The flag that lets a service accept these calls over gRPC-Web.
pub(super) const WEB: &str = "--grpc-web-origins=https://deploy.example.com";

#[derive(Debug, Clone, Copy)]
pub(super) enum Protocol {
    Grpc,
    Web,
}

#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) address: SocketAddr,
    pub(super) protocol: Protocol,
    /// `PACKAGE.SERVICE/METHOD`.
    pub(super) method: &'a str,
    pub(super) authorization: Option<&'a str>,
}

impl Call<'_> {
    /// Sends these encoded messages. Returns the bytes of all messages of the response.
    pub(super) async fn send(self, messages: Vec<Vec<u8>>) -> Result<Vec<u8>, Status> {
        let framed =
            |message: Vec<u8>| [&[0], &(message.len() as u32).to_be_bytes()[..], &message].concat();
        let body: Vec<u8> = messages.into_iter().flat_map(framed).collect();
        within(self.with_body(stream::iter([Ok(Frame::data(Bytes::from(body)))]))).await
    }

    /// Sends the headers, and never a body or its end. So a response comes only from a server that
    /// does not wait for it.
    pub(super) async fn begin(self) -> Result<Vec<u8>, Status> {
        within(self.with_body(stream::pending())).await
    }

    async fn with_body(
        self,
        body: impl Stream<Item = Result<Frame<Bytes>, Infallible>> + Send + Unpin + 'static,
    ) -> Result<Vec<u8>, Status> {
        let stream = TcpStream::connect(self.address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let (mut sender, connection) =
            http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        let request = Request::post(format!("http://{}/{}", self.address, self.method));
        let mut request = match self.protocol {
            Protocol::Grpc => request
                .header(header::CONTENT_TYPE, "application/grpc")
                .header(header::TE, "trailers"),
            Protocol::Web => request
                .header(header::CONTENT_TYPE, "application/grpc-web+proto")
                .header(header::ORIGIN, WEB.split_once('=').unwrap().1),
        };
        if let Some(authorization) = self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let response =
            sender.send_request(request.body(StreamBody::new(body)).unwrap()).await.unwrap();
        let (head, body) = response.into_parts();
        let mut headers = head.headers;
        if let Protocol::Web = self.protocol {
            assert!(
                headers.contains_key(header::ACCESS_CONTROL_ALLOW_ORIGIN),
                "a page can read it: {headers:?}"
            );
        }
        let mut messages = Vec::new();
        if !headers.contains_key("grpc-status") {
            let body = body.collect().await.unwrap();
            headers.extend(body.trailers().cloned().unwrap_or_default());
            let mut body = body.to_bytes();
            while !body.is_empty() {
                let flags = body.get_u8();
                let length = body.get_u32();
                let frame = body.split_to(length as usize);
                if flags == 0x80 {
                    headers.extend(web_trailers(&frame))
                } else {
                    messages.extend(frame)
                }
            }
        }
        let status = Status::from_header_map(&headers)
            .unwrap_or_else(|| panic!("no status: {}", head.status));
        if status.code() == Code::Ok { Ok(messages) } else { Err(status) }
    }
}

fn web_trailers(frame: &[u8]) -> HeaderMap {
    let fields = str::from_utf8(frame).unwrap().lines().filter_map(|line| line.split_once(':'));
    fields
        .map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.trim().parse().unwrap()))
        .collect()
}
