//! Layer that admits only authenticated calls. It decides by the headers, and does not read the
//! body of a request.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::SystemTime,
};

use futures::future::{BoxFuture, Either};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use tonic::{Status, body::Body};
use tower::{Service, ServiceExt as _};
use tracing::Span;

use super::{Auth, Identity, certificate::ClientCertificate, log_denial, token::Token};
use crate::{
    attributes,
    connection::{HEADERS, after},
    guard::{GuardState, late},
    peers::OtherUser,
    rpc,
    status::{self, ErrorReason, Refusal, capped, refusal},
    tls::PeerCertificate,
    trace::Unparented,
};

/// The only service that needs no identity: probes cannot send one.
const HEALTH: &str = tonic_health::pb::health_server::SERVICE_NAME;

/// Without an [`Auth`], the layer refuses only the calls of an [`OtherUser`].
#[derive(Clone)]
pub(crate) struct Authenticate<S> {
    pub(crate) inner: S,
    pub(crate) auth: Option<Arc<Auth>>,
    pub(crate) watch: Arc<GuardState>,
}

impl<S> Service<Request<Body>> for Authenticate<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<Self::Response, Self::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let path = rpc::split_path(request.uri().path());
        let is_health_check = path.is_some_and(|(service, _)| service == HEALTH);
        if let Some(other_user) = request.extensions().get::<OtherUser>()
            && !is_health_check
        {
            let text = format!(
                "{other_user}; call it as that user, or start it with --auth-cluster or \
                 --insecure-listen"
            );
            let refusal = refusal(ErrorReason::PermissionDenied, text);
            let response = deny(&span_of(&request), None, refusal);
            return Either::Right(Box::pin(std::future::ready(Ok(response))));
        }

        let Some(auth) = self.auth.clone() else { return Either::Left(self.inner.call(request)) };

        let token = Token::take(request.headers_mut());
        // The connection accepts larger headers only for the sake of the token.
        if size(request.headers())
            + request.uri().path_and_query().map_or(0, |path| path.as_str().len())
            > HEADERS as usize
        {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
            return Either::Right(Box::pin(std::future::ready(Ok(response))));
        }

        if is_health_check {
            return Either::Left(self.inner.call(request));
        }

        let certificate = request.extensions_mut().remove::<PeerCertificate>();
        let certificate =
            certificate.and_then(|certificate| ClientCertificate::read(&certificate.0));
        let span = span_of(&request);
        let timeout = rpc::timeout(request.headers());
        let inner = self.inner.clone();
        let watch = Arc::clone(&self.watch);

        Either::Right(Box::pin(async move {
            let credential = Credential { auth, token, certificate };
            let caller = tokio::select! {
                biased;
                caller = credential.authenticate() => caller,
                () = watch.closing.cancelled() => {
                    return Ok(status::shutting_down().into_status().into_http());
                }
                () = after(timeout) => return Ok(late().into_http()),
            };
            let caller = match caller {
                Ok(caller) => caller,
                Err(refusal) => return Ok(deny(&span, None, refusal)),
            };
            span.record(attributes::CALLER, caller.name.as_str());

            if watch.lacks_rule(request.uri().path()) {
                let text =
                    format!("no caller is permitted to call {}", capped(request.uri().path(), 128));
                return Ok(deny(
                    &span,
                    Some(&caller),
                    refusal(ErrorReason::PermissionDenied, text),
                ));
            }

            request.extensions_mut().insert(caller);
            request.extensions_mut().insert(credential);
            inner.oneshot(request).await
        }))
    }
}

/// The token or certificate that a call was authenticated with. It can expire or be revoked while a
/// stream is open.
#[derive(Clone)]
pub struct Credential {
    auth: Arc<Auth>,
    token: Result<Option<Token>, &'static str>,
    certificate: Option<ClientCertificate>,
}

impl Credential {
    /// Checks that the credential is still valid, and logs a denial.
    ///
    /// # Errors
    ///
    /// If it has expired or been revoked, or the auth cluster does not respond.
    pub async fn check(&self, caller: &Identity) -> Result<(), Status> {
        self.authenticate().await.map(drop).map_err(|refusal| {
            log_denial(Some(caller), refusal.reason().as_str(), &refusal.message());
            refusal.into_status()
        })
    }

    /// Returns the header with the caller's token, for a call to the planner on its behalf; `None`
    /// if the caller has only a certificate.
    pub fn authorization(&self) -> Option<HeaderValue> {
        let token = self.token.as_ref().ok()?.as_ref()?;
        HeaderValue::try_from(format!("Bearer {}", token.expose())).ok()
    }

    /// Returns the caller. The certificate counts only if the call has no `authorization` header:
    /// the certificate may be a proxy's, and a caller with an invalid token must not get the
    /// proxy's rights.
    async fn authenticate(&self) -> Result<Arc<Identity>, Refusal> {
        let now = SystemTime::now();
        match (self.token.clone().map_err(unauthenticated)?, self.certificate.clone()) {
            // Expiry is checked before the cache, whose entries would otherwise outlive the token.
            (Some(token), _) if token.has_expired(now) => {
                Err(unauthenticated("the token has expired; get a new one"))
            }
            (Some(token), _) => {
                self.auth.identify(token).await.map_err(|error| error.refusal())?.ok_or_else(|| {
                    unauthenticated(
                        "the token is not valid; get one from the auth cluster, for the audience \
                         of this server",
                    )
                })
            }
            (None, Some(certificate)) => certificate.caller(now).map_err(unauthenticated),
            (None, None) => Err(unauthenticated(
                "this server requires a token; send the header `authorization: Bearer TOKEN`",
            )),
        }
    }
}

fn span_of(request: &Request<Body>) -> Span {
    request.extensions().get::<Unparented>().map_or_else(Span::current, |span| span.0.clone())
}

fn unauthenticated(text: &'static str) -> Refusal {
    refusal(ErrorReason::Unauthenticated, text)
}

fn deny(span: &Span, caller: Option<&Identity>, refusal: Refusal) -> Response<Body> {
    span.in_scope(|| log_denial(caller, refusal.reason().as_str(), &refusal.message()));
    refusal.into_status().into_http()
}

/// Returns the size of headers as HTTP/2 counts it (RFC 9113, section 6.5.2).
fn size(headers: &HeaderMap) -> usize {
    headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum()
}
