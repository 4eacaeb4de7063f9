//! A small adapter: applies or deletes components on the clusters it is given, and adds its span to
//! the caller's trace.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::UNIX_EPOCH,
};

use anyhow::{Context as _, anyhow};
use kube::{
    Api, Client,
    api::{DeleteParams, DynamicObject, Patch, PatchParams},
    config::Kubeconfig,
    core::GroupVersion,
    discovery::{Scope, pinned_kind},
};
use opentelemetry_proto::tonic::{
    collector::trace::v1::ExportTraceServiceRequest,
    common::v1::{AnyValue, KeyValue, any_value::Value::StringValue},
    resource::v1::Resource,
    trace::v1::{ResourceSpans, ScopeSpans, Span, span::SpanKind},
};
use serde_json::{Value, json};
use switchyard_proto::meshes::{
    ComponentInfoRequest, ComponentInfoResponse, MeshNameRequest, MeshNameResponse,
    ProcessOamRequest, ProcessOamResponse, ProvisionRequest, ProvisionResponse,
    mesh_service_server::{MeshService, MeshServiceServer},
};
use tonic::{Request, Response, Status, metadata::MetadataMap, service::Routes};
use uuid::Uuid;

use super::{
    receiver::{Exporter, exporter},
    server,
};

/// Its name as a service in traces and as a field manager.
const NAME: &str = "adapter";
/// The model that it registers.
pub(crate) const MODEL: &str = "mesh";

/// A running adapter.
#[derive(Debug)]
pub(crate) struct Adapter {
    address: SocketAddr,
    calls: Arc<AtomicUsize>,
}

impl Adapter {
    /// Starts the adapter, which sends its spans to the URL `otlp`.
    pub(crate) fn start(otlp: String) -> anyhow::Result<Self> {
        let calls = Arc::default();
        let service = Service { calls: Arc::clone(&calls), exporter: exporter(otlp)? };
        Ok(Self { address: server::spawn(Routes::new(MeshServiceServer::new(service)))?, calls })
    }

    /// Registers its one kind of component at the URL `server`.
    pub(crate) async fn register(&self, server: &str) -> anyhow::Result<()> {
        let component = json!({
            "kind": "NetworkPolicy",
            "apiVersion": "networking.k8s.io/v1",
            "model": {"name": MODEL, "version": "1.0.0"},
        });
        switchyard_tests::registration::register(server, self.address, &component).await
    }

    /// Returns the address it listens on.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the number of calls of `Provision` so far.
    pub(crate) fn calls(&self) -> usize {
        self.calls.load(Ordering::Relaxed)
    }
}

struct Service {
    calls: Arc<AtomicUsize>,
    exporter: Exporter,
}

#[tonic::async_trait]
impl MeshService for Service {
    async fn provision(
        &self,
        request: Request<ProvisionRequest>,
    ) -> tonic::Result<Response<ProvisionResponse>> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        let start = now();
        let result = provision(request.get_ref()).await;
        if let Some(span) = span(request.metadata(), start)
            && let Err(status) = self.exporter.clone().export(span).await
        {
            eprintln!("demo: the adapter failed to export its span: {status}");
        }
        // Without the causes, which repeat a Kubernetes error.
        result.map_err(|error| Status::unknown(error.to_string()))?;
        Ok(Response::new(ProvisionResponse::default()))
    }

    async fn process_oam(
        &self,
        _: Request<ProcessOamRequest>,
    ) -> tonic::Result<Response<ProcessOamResponse>> {
        Err(Status::unimplemented("this adapter does not serve ProcessOAM: call Provision"))
    }

    async fn mesh_name(
        &self,
        _: Request<MeshNameRequest>,
    ) -> tonic::Result<Response<MeshNameResponse>> {
        Ok(Response::new(MeshNameResponse { name: NAME.to_owned() }))
    }

    async fn component_info(
        &self,
        _: Request<ComponentInfoRequest>,
    ) -> tonic::Result<Response<ComponentInfoResponse>> {
        Ok(Response::new(ComponentInfoResponse { name: NAME.to_owned(), ..Default::default() }))
    }
}

async fn provision(request: &ProvisionRequest) -> anyhow::Result<()> {
    for kubeconfig in &request.kube_configs {
        // The parser's message quotes the text, which holds secrets.
        let mut kubeconfig =
            Kubeconfig::from_yaml(kubeconfig).map_err(|_| anyhow!("a kubeconfig is not valid"))?;
        // Any local user can call this port, so only inline credentials are used: no plugin runs
        // and no credential file is read.
        for user in kubeconfig.auth_infos.iter_mut().filter_map(|named| named.auth_info.as_mut()) {
            user.exec = None;
            user.auth_provider = None;
            user.token_file = None;
            user.client_key = None;
            user.client_certificate = None;
        }
        let client = Client::try_from(switchyard_tests::sandbox::client_config(kubeconfig).await?)?;
        for declaration in &request.declarations {
            write(&client, &serde_json::from_str(declaration)?, request.delete_op).await?;
        }
    }
    Ok(())
}

/// Applies or deletes the object that a component declares.
async fn write(client: &Client, component: &Value, delete: bool) -> anyhow::Result<()> {
    let text = |path: &str| {
        component
            .pointer(path)
            .and_then(Value::as_str)
            .with_context(|| format!("the component has no {path}"))
    };
    let name = text("/displayName")?;
    let version = text("/component/version")?;
    let kind = text("/component/kind")?;
    let namespace = text("/configuration/metadata/namespace").unwrap_or("default");
    let (resource, capabilities) =
        pinned_kind(client, &version.parse::<GroupVersion>()?.with_kind(kind)).await?;
    let api: Api<DynamicObject> = match capabilities.scope {
        Scope::Namespaced => Api::namespaced_with(client.clone(), namespace, &resource),
        Scope::Cluster => Api::all_with(client.clone(), &resource),
    };
    if delete {
        return match api.delete(name, &DeleteParams::default()).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            result => Ok(result.map(drop)?),
        };
    }
    let mut object = component["configuration"].as_object().cloned().unwrap_or_default();
    object.extend([("apiVersion".to_owned(), version.into()), ("kind".to_owned(), kind.into())]);
    let metadata = object.entry("metadata").or_insert_with(|| json!({})).as_object_mut();
    metadata
        .context("the component's metadata is not an object")?
        .insert("name".to_owned(), name.into());
    api.patch(name, &PatchParams::apply(NAME).force(), &Patch::Apply(object)).await?;
    Ok(())
}

/// Returns the span of a call that ends now, if the caller sent a `traceparent`.
fn span(metadata: &MetadataMap, start: u64) -> Option<ExportTraceServiceRequest> {
    let mut ids = metadata.get("traceparent")?.to_str().ok()?.split('-').skip(1).map(hex::decode);
    let span = Span {
        trace_id: ids.next()?.ok()?,
        parent_span_id: ids.next()?.ok()?,
        span_id: Uuid::new_v4().as_bytes()[..8].to_vec(),
        name: "meshes.MeshService/Provision".to_owned(),
        kind: SpanKind::Server.into(),
        start_time_unix_nano: start,
        end_time_unix_nano: now(),
        ..Default::default()
    };
    let value = Some(AnyValue { value: Some(StringValue(NAME.to_owned())) });
    let attributes = vec![KeyValue { key: "service.name".to_owned(), value, ..Default::default() }];
    let batch = ResourceSpans {
        resource: Some(Resource { attributes, ..Default::default() }),
        scope_spans: vec![ScopeSpans { spans: vec![span], ..Default::default() }],
        ..Default::default()
    };
    Some(ExportTraceServiceRequest { resource_spans: vec![batch] })
}

/// Returns the nanoseconds since 1970.
fn now() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |since| since.as_nanos() as u64)
}
