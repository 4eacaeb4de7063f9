//! Names of span attributes that both programs use.
//!
//! The names for RPC, network and service follow the OpenTelemetry semantic conventions. In span
//! macros they are used as `info_span!("…", { attributes::RPC_METHOD } = method)`.

/// Name of the meter that creates all instruments.
pub(crate) const METER: &str = "switchyard";
/// The remote procedure call system: always [`GRPC`] here.
pub const RPC_SYSTEM: &str = "rpc.system";
/// The full name of the called service, package included.
pub const RPC_SERVICE: &str = "rpc.service";
/// The name of the called method, without the service.
pub const RPC_METHOD: &str = "rpc.method";
/// The numeric gRPC status code of a call.
pub const RPC_GRPC_STATUS_CODE: &str = "rpc.grpc.status_code";
/// The host that a client calls.
pub const SERVER_ADDRESS: &str = "server.address";
/// The port that a client calls.
pub const SERVER_PORT: &str = "server.port";
/// The class of error that ended an operation: a code, never a message.
pub const ERROR_TYPE: &str = "error.type";
/// The name of the authenticated caller.
pub const CALLER: &str = "enduser.id";
/// The name of the program.
pub const SERVICE_NAME: &str = "service.name";
/// The version of the program.
pub(crate) const SERVICE_VERSION: &str = "service.version";
/// A unique id of this process.
pub(crate) const SERVICE_INSTANCE_ID: &str = "service.instance.id";

/// The span name for OpenTelemetry, if it differs from the name in the source.
pub const OTEL_NAME: &str = "otel.name";
/// The span kind: `server`, `client`, `internal`.
pub const OTEL_KIND: &str = "otel.kind";
/// The span status: `OK` or `ERROR`.
pub const OTEL_STATUS_CODE: &str = "otel.status_code";
/// The description of a span status `ERROR`.
pub const OTEL_STATUS_DESCRIPTION: &str = "otel.status_description";

/// The value of [`RPC_SYSTEM`].
pub const GRPC: &str = "grpc";
