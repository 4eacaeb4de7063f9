//! The executor's planner is down, slow, protected, or of another release.

use std::sync::{Arc, Mutex};

use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use prost::Message as _;
use switchyard_proto::{
    Kept,
    v1::{
        self, PlanRequest, PlanResponse, Verdict,
        planner_service_server::{PlannerService, PlannerServiceServer},
    },
};
use switchyard_tests::{
    client::Client,
    fault::Seen,
    harness::services::Services,
    programs::Program,
    sandbox::{Folder, certs::Authority},
};
use tokio_util::task::AbortOnDropHandle;
use tonic::{
    Request, Response, Status,
    transport::{Channel, Server, server::TcpIncoming},
};

use super::{assert_refused, request};

#[derive(Clone, Copy)]
enum Behaviour {
    Correct,
    /// Sends a trailer without a version, as 8315666e does.
    OfAnotherRelease,
    SilentBeforeTheTrailer,
    FailsBeforeTheTrailer,
}

/// Passes requests on to a real planner, and notes their tokens.
#[derive(Clone)]
struct StandIn {
    real: Client,
    behaviour: Arc<Mutex<Behaviour>>,
    tokens: Arc<Mutex<Vec<String>>>,
}

impl StandIn {
    /// Returns it with its address, and with the task that serves it.
    async fn start(services: &Services) -> (Self, String, AbortOnDropHandle<()>) {
        let behaviour = Arc::new(Mutex::new(Behaviour::Correct));
        let planner = Self { real: services.client().await, behaviour, tokens: Arc::default() };
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = incoming.local_addr().unwrap().to_string();

        let service = PlannerServiceServer::new(planner.clone());
        let serving =
            async { Server::builder().serve_with_incoming(service, incoming).await.unwrap() };
        (planner, address, AbortOnDropHandle::new(tokio::spawn(serving)))
    }
}

fn without_version(mut response: PlanResponse) -> PlanResponse {
    let Some(v1::plan_response::Part::Encoded(part)) = &mut response.part else {
        panic!("{response:?}")
    };
    let mut trailer = v1::PlanTrailer::decode(&*part.bytes).unwrap();
    trailer.planner_version.clear();
    part.bytes = trailer.encode_to_vec();
    response
}

#[tonic::async_trait]
impl PlannerService for StandIn {
    type PlanStream = BoxStream<'static, Result<PlanResponse, Status>>;

    async fn plan(
        &self,
        request: Request<PlanRequest>,
    ) -> Result<Response<Self::PlanStream>, Status> {
        let token = request.metadata().get("authorization");
        self.tokens.lock().unwrap().extend(token.map(|token| token.to_str().unwrap().to_owned()));
        let behaviour = *self.behaviour.lock().unwrap();

        let parts = self.real.planner().plan(request.into_inner()).await?.into_inner();
        let mut parts: Vec<_> = parts.try_collect().await?;
        let trailer = parts.pop();
        let end = match behaviour {
            Behaviour::Correct => stream::iter(trailer).map(Ok).boxed(),
            Behaviour::OfAnotherRelease => {
                stream::iter(trailer).map(without_version).map(Ok).boxed()
            }
            Behaviour::SilentBeforeTheTrailer => stream::pending().boxed(),
            Behaviour::FailsBeforeTheTrailer => stream::iter([Err(Status::unknown("cut"))]).boxed(),
        };
        Ok(Response::new(stream::iter(parts).map(Ok).chain(end).boxed()))
    }

    async fn get_capabilities(
        &self,
        request: Request<v1::PlannerServiceGetCapabilitiesRequest>,
    ) -> Result<Response<v1::PlannerServiceGetCapabilitiesResponse>, Status> {
        self.real.planner().get_capabilities(request.into_inner()).await
    }
}

#[tokio::test]
async fn planner_that_gives_no_usable_plan_is_named_and_nothing_is_written() {
    let services = Services::scripted().await;
    let (planner, address, _serving) = StandIn::start(&services).await;
    let deploy_with = async |flags: &[&str]| {
        let executor =
            flags.iter().fold(services.another_executor(), |executor, flag| executor.arg(flag));
        let executor = executor.start().await.unwrap();
        services.client_of(&executor).await.deploy(request()).await
    };

    let of_an_executor = services.executor.url();
    for (flags, reason, words) in [
        (&[][..], "PLANNER_UNUSABLE", "start it with --planner"),
        (&["--planner", "127.0.0.1:1"], "PLANNER_UNAVAILABLE", "Connection refused"),
        (&["--planner", &of_an_executor], "PLANNER_UNUSABLE", "check the address of --planner"),
        (&["--planner", &address, "--planner-ca=/absent"], "PLANNER_UNUSABLE", "--planner-ca"),
    ] {
        assert_refused(deploy_with(flags).await, reason, words);
    }

    for (behaviour, timeout, reason, words) in [
        (Behaviour::OfAnotherRelease, "2m", "PLANNER_UNUSABLE", "a planner of another release"),
        (Behaviour::FailsBeforeTheTrailer, "2m", "PLANNER_UNAVAILABLE", "is not available: cut"),
        (Behaviour::SilentBeforeTheTrailer, "1s", "PLANNER_UNAVAILABLE", "1s (--planner-timeout)"),
    ] {
        *planner.behaviour.lock().unwrap() = behaviour;
        let flags = ["--planner", &address, "--planner-timeout", timeout];
        assert_refused(deploy_with(&flags).await, reason, words);
    }
    assert_eq!(services.east().count(Seen::is_write) + services.west().count(Seen::is_write), 0);
}

#[tokio::test]
async fn field_of_a_later_version_is_refused_by_the_server_that_would_drop_it() {
    let services = Services::scripted().await;
    // Field 1000 with the value 1: at the top, and in `options` of another piece of `plan`.
    let at_the_top = [0xc0, 0x3e, 1];
    let in_options = [1 << 3 | 2, 5, 7 << 3 | 2, 3, 0xc0, 0x3e, 1];

    for (later, words) in [
        (&at_the_top[..], "the executor does not know field 1000 of switchyard.v1.DeployRequest"),
        (&in_options, "the planner does not know options: field 1000 of switchyard.v1.RunOptions"),
    ] {
        let encoded = [&request().encode_to_vec(), later].concat();
        let request = Request::new(Kept::<v1::DeployRequest>::from_encoded(encoded.into()));
        let channel =
            Channel::from_shared(services.executor.url()).unwrap().connect().await.unwrap();
        let mut client = tonic::client::Grpc::new(channel);
        client.ready().await.unwrap();

        let path = "/switchyard.v1.ExecutorService/Deploy".parse().unwrap();
        let codec = tonic_prost::ProstCodec::<_, v1::DeployResponse>::default();
        assert_refused(
            client.server_streaming(request, path, codec).await,
            "REQUEST_TOO_NEW",
            words,
        );
    }
    assert_eq!(services.east().count(Seen::is_write), 0);
}

#[tokio::test]
async fn token_of_the_caller_reaches_the_planner_and_nobody_else() {
    const TOKEN: &str = "token-of-the-caller";
    let services = Services::scripted().await;
    let (planner, address, _serving) = StandIn::start(&services).await;
    let executor = services.another_executor().arg("--planner").arg(address).arg("--log=trace");
    let executor = executor.start().await.unwrap();

    let client = services.client_of(&executor).await.with_token(TOKEN);
    assert_eq!(client.deploy(request()).await.unwrap().verdict(), Verdict::Succeeded);

    assert_eq!(*planner.tokens.lock().unwrap(), [format!("Bearer {TOKEN}")]);
    assert!(!format!("{:?}{:?}", services.east().seen(), services.west().seen()).contains(TOKEN));
    assert!(!executor.stop().await.1.contains(TOKEN));
}

#[tokio::test]
async fn token_of_the_caller_is_not_sent_in_plaintext_beyond_loopback() {
    let services = Services::scripted().await;
    let (planner, address, _serving) = StandIn::start(&services).await;
    // Linux connects this address to the same machine, although it is no loopback address.
    let not_loopback = address.replace("127.0.0.1", "http://0.0.0.0");
    let executor = services.another_executor().arg("--planner").arg(not_loopback);
    let executor = executor.start().await.unwrap();

    let client = services.client_of(&executor).await.with_token("token-of-the-caller");
    assert_eq!(client.deploy(request()).await.unwrap().verdict(), Verdict::Succeeded);

    assert!(planner.tokens.lock().unwrap().is_empty());
}

#[tokio::test]
async fn planner_with_mutual_tls_is_reached_once_the_files_are_right() {
    let services = Services::scripted().await;
    let authority = Authority::new("planner").unwrap();
    let server = authority.server(&["127.0.0.1"]).unwrap();
    let client = authority.client("executor", &[]).unwrap();
    let folder = Folder::new("tls").unwrap();
    let flag = |flag: &str, text: &str| {
        format!("--{flag}={}", folder.write(flag, text).unwrap().display())
    };

    let planner = Program::Planner
        .prepare()
        .arg(flag("tls-cert", &server.certificate))
        .arg(flag("tls-key", &server.key))
        .arg(flag("tls-client-ca", authority.certificate()));
    let planner = planner.start().await.unwrap();
    let executor = services
        .another_executor()
        .arg(format!("--planner={}", planner.address()))
        .arg(flag("planner-ca", Authority::new("other").unwrap().certificate()))
        .arg(flag("planner-cert", &client.certificate))
        .arg(flag("planner-key", &client.key));
    let executor = executor.start().await.unwrap();
    let caller = services.client_of(&executor).await;

    assert_refused(caller.deploy(request()).await, "PLANNER_UNAVAILABLE", "certificate");
    flag("planner-ca", authority.certificate());
    assert_eq!(caller.deploy(request()).await.unwrap().verdict(), Verdict::Succeeded);
}
