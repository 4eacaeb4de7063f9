//! The gRPC service `switchyard.v1.RegistryService`.

use std::sync::Arc;

use switchyard_proto::v1::{
    self, ListModelsRequest, ListModelsResponse, ModelSource,
    registry_service_server::{RegistryService, RegistryServiceServer},
};
use tonic::{Request, Response, Status, codegen::BoxStream};

use crate::registry::{Address, Chart, EntrySource, Model, Registrant, Registry, watch::Shared};

pub(crate) struct Models(Shared);

impl Models {
    pub(crate) fn server(registry: Shared) -> RegistryServiceServer<Self> {
        RegistryServiceServer::new(Self(registry))
    }
}

#[tonic::async_trait]
impl RegistryService for Models {
    type ListModelsStream = BoxStream<ListModelsResponse>;

    async fn list_models(
        &self,
        request: Request<ListModelsRequest>,
    ) -> Result<Response<Self::ListModelsStream>, Status> {
        Ok(Response::new(Box::pin(tokio_stream::iter(
            list(self.0.now(), &request.get_ref().model).map(Ok),
        ))))
    }
}

/// Converts one model at a time, so that a slow reader holds little memory.
fn list(registry: Arc<Registry>, only: &str) -> impl Iterator<Item = ListModelsResponse> + use<> {
    let mut names = registry.names();
    names.retain(|name| only.is_empty() || name == only);
    let is_listed = registry.entries(only).any(|(.., is_overridden)| !is_overridden);
    let default = registry.default_registrant().filter(|_| !is_listed).map(of_registrant);
    names
        .into_iter()
        .flat_map(move |name| {
            registry.entries(&name).map(|listing| entry(&name, listing)).collect::<Vec<_>>()
        })
        .chain(default)
}

fn entry(
    name: &str,
    (model, registrant, overridden): (&Model, Option<&Registrant>, bool),
) -> ListModelsResponse {
    let source = match model.source {
        EntrySource::Configured => ModelSource::Configured,
        EntrySource::Meshery => ModelSource::Meshery,
        EntrySource::Cluster => ModelSource::Cluster,
        EntrySource::Registration => ModelSource::Registration,
    };
    let chart = |Chart { url, version, namespace, values: _ }| v1::Chart {
        url: switchyard_proto::presentable(&url),
        version,
        namespace,
        values: String::new(),
    };
    ListModelsResponse {
        model: name.into(),
        version: model.version.clone(),
        kinds: model
            .kinds
            .iter()
            .cloned()
            .map(|kind| v1::ComponentKind { kind: kind.kind, api_version: kind.api_version })
            .collect(),
        chart: model.chart.clone().filter(|chart| !chart.url.is_empty()).map(chart),
        is_annotation: model.is_annotation,
        source: source.into(),
        file: model.file.0.to_string(),
        // The kinds of a cluster still count for models that are not listed.
        overridden: overridden && source != ModelSource::Cluster,
        ..registrant.map(of_registrant).unwrap_or_default()
    }
}

fn of_registrant(Registrant { name, address, .. }: &Registrant) -> ListModelsResponse {
    ListModelsResponse {
        registrant: name.clone(),
        adapter_address: if *address == Address::None {
            String::new()
        } else {
            address.to_string()
        },
        address_problem: if let Address::Unusable { why, .. } = address {
            (*why).into()
        } else {
            String::new()
        },
        source: ModelSource::Configured.into(),
        ..ListModelsResponse::default()
    }
}
