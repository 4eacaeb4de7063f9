//! The planner called inside the process.

use std::path::Path;

use crate::common::server::of_text;
use crate::common::{component, configured, design, of_model};
use serde_json::json;
use switchyard_planner::embedded::{self, Settings};
use switchyard_proto::v1::plan_response::Part;
use switchyard_proto::v1::planner_service_client::PlannerServiceClient;
use switchyard_service::program::Error;
use tokio_stream::StreamExt as _;
use tonic::service::Routes;
use tonic::{Code, Status};

fn with_registry(path: &Path) -> Result<Routes, Error> {
    embedded::routes(Settings { registry: Some(path.into()) })
}

async fn steps(routes: &Routes, design: String) -> Result<usize, Status> {
    let mut client =
        PlannerServiceClient::new(routes.clone()).max_decoding_message_size(usize::MAX);
    let mut parts = client.plan(of_text(design)).await?.into_inner();
    let mut steps = 0;
    while let Some(response) = parts.message().await? {
        steps += usize::from(matches!(response.part, Some(Part::Step(_))));
    }
    Ok(steps)
}

#[tokio::test]
async fn a_design_larger_than_the_services_default_is_planned() {
    let routes = embedded::routes(Settings::default()).unwrap();
    let small = design([component("a"), configured(component("b"), json!({"data": {"k": "v"}}))]);
    assert_eq!(steps(&routes, small + &" ".repeat(17 << 20)).await.unwrap(), 2);
    let refused = steps(&routes, design([of_model(component("a"), "istio")])).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_direct_call_gives_what_the_service_gives() {
    let planner = embedded::Embedded::new(Settings::default()).unwrap();
    let mut client = PlannerServiceClient::new(embedded::routes(Settings::default()).unwrap());
    let request = of_text(design([component("a"), component("b")]));
    let direct: Result<Vec<_>, _> = planner.plan(request.clone()).await.unwrap().collect().await;
    let served: Result<Vec<_>, _> =
        client.plan(request).await.unwrap().into_inner().collect().await;
    assert_eq!(direct.unwrap(), served.unwrap());

    let request = of_text(design([of_model(component("a"), "istio")]));
    let direct = planner.plan(request.clone()).await.err().unwrap();
    let served = client.plan(request).await.unwrap_err();
    assert_eq!((direct.code(), direct.message()), (served.code(), served.message()));
}

#[tokio::test]
async fn the_registry_is_read_at_the_start_and_must_not_be_empty() {
    let folder = tempfile::tempdir().unwrap();
    let refused = |part: &str| {
        matches!(
            with_registry(folder.path()),
            Err(Error::Usage(text)) if text.contains(part),
        )
    };
    assert!(refused("contains no models"));
    let file = folder.path().join("registry.yaml");
    std::fs::write(&file, "registrants: [{name: a, hots: b}]").unwrap();
    assert!(refused("registrants[0].hots"));
    std::fs::write(&file, "registrants: [{name: a}]\nmodels: [{name: istio, registrant: a}]")
        .unwrap();
    let routes = with_registry(folder.path()).unwrap();
    folder.close().unwrap();
    assert_eq!(steps(&routes, design([of_model(component("a"), "istio")])).await.unwrap(), 1);
}
