//! The command with the planner of a release that knows no patches.

use switchyard_proto::v1::{
    PlanRequest, PlanResponse, PlannerServiceGetCapabilitiesRequest,
    PlannerServiceGetCapabilitiesResponse,
    planner_service_client::PlannerServiceClient,
    planner_service_server::{PlannerService, PlannerServiceServer},
};
use switchyard_tests::programs::Program;
use tonic::{
    Request, Response, Status, Streaming,
    transport::{Channel, Server, server::TcpIncoming},
};

use crate::command::{User, config_map};

/// Passes requests to the present planner, without the fields that such a release would drop.
struct OldPlanner(PlannerServiceClient<Channel>);

#[tonic::async_trait]
impl PlannerService for OldPlanner {
    type PlanStream = Streaming<PlanResponse>;

    async fn plan(
        &self,
        request: Request<PlanRequest>,
    ) -> Result<Response<Self::PlanStream>, Status> {
        let known = PlanRequest { patches: Vec::new(), images: Vec::new(), ..request.into_inner() };
        Ok(Response::new(self.0.clone().plan(known).await?.into_inner()))
    }

    async fn get_capabilities(
        &self,
        _: Request<PlannerServiceGetCapabilitiesRequest>,
    ) -> Result<Response<PlannerServiceGetCapabilitiesResponse>, Status> {
        Ok(Response::new(PlannerServiceGetCapabilitiesResponse {
            features: vec!["fleet".into()],
            ..Default::default()
        }))
    }
}

#[tokio::test]
async fn what_it_would_get_wrong_is_refused_and_equal_clusters_are_planned() {
    let planner = Program::Planner.prepare().start().await.unwrap();
    let old_planner = OldPlanner(PlannerServiceClient::connect(planner.url()).await.unwrap());
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = incoming.local_addr().unwrap();
    let serving = tokio::spawn(
        Server::builder().serve_with_incoming(PlannerServiceServer::new(old_planner), incoming),
    );
    let user = User::new("");
    user.write("app.yaml", &config_map("one", "a"));
    user.write(
        "fleet.yaml",
        "clusters: [{name: east, labels: {site: east}}, {name: west}]\noverrides: [{select: \
         site=east, patches: [{target: ConfigMap/one, merge: {data: {mode: b}}}]}]\n",
    );
    let validate =
        format!("switchyard validate -f app.yaml --name app -n shop --planner {address}");

    user.run(&format!("{validate} --image web:2"))
        .await
        .ends(2, &[])
        .notes(&["would ignore --patch and --image"]);
    user.run(&format!("{validate} --fleet fleet.yaml --context east")).await.ends(0, &[]);
    serving.abort();
}
