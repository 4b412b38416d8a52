//! Adds traces to the collector's service.

use std::{future::ready, sync::Arc, time::Duration};

use axum::{Router, routing::any};
use catena_app::{
    Access, RunningService, Service, StartError,
    module::{Context, Key, TypedKey, parse},
};
use catena_data::{Database, sqlite_file};
use catena_exporter::COLLECTOR;
use catena_middleware::{Limits, admit::body::BodyLimits, protocol::Protocol};

use super::{
    ingest::{Ingest, REQUEST_BYTES_MAX},
    receive::{HTTP_PATHS, SKYWALKING, TraceService, grpc_paths, grpc_routes, http_routes},
    routes::routes,
    store::{Store, unavailable},
};
use crate::{
    access::{ingest_key, protect, query_key},
    history::History,
    module::DATABASE,
};

/// The default timeout of OTLP's exporters.
const TIME_LIMIT: Duration = Duration::from_secs(10);

pub(crate) const SIZE_MIB: TypedKey<i64> = Key::new(
    "size-mib",
    "NUMBER",
    "Maximum size of the collector's file with its WAL, in MiB. The oldest traces are deleted \
     first",
)
.default("256")
.parse(|text| parse::mebibytes(text, 32..=1 << 20))
.typed();

pub(crate) const RETENTION: TypedKey<Duration> = Key::duration(
    "retention",
    "72h",
    "How long traces are kept, if the file has room",
)
.typed();

pub(crate) const SETTINGS: [Key; 2] = [SIZE_MIB.key, RETENTION.key];

/// Adds the protocols of agents, and the queries. `database` has [`TABLES`](super::TABLES).
pub(crate) fn add_to(
    service: Service,
    context: &Context<'_>,
    database: Database,
    history: History,
) -> Service {
    let (app, settings) = (context.app(), &context.settings);
    let closed = database.clone();
    context.after_shutdown(async move { closed.close().await });
    let store = Arc::new(Store::new(
        database,
        sqlite_file(&settings.get(&DATABASE)).unwrap_or_default(),
        settings.get(&SIZE_MIB) << 20,
        settings.get(&RETENTION),
    ));
    let ingest = Ingest::new(store.clone(), history);
    context.spawn(ingest.clone().maintain());
    let grpc = protect(grpc_routes(&ingest, &app.closing()), app, ingest_key(app));
    let http = protect(http_routes(&ingest), app, ingest_key(app));
    accept_agents(service, http, grpc).http(protect(routes(store), app, query_key(app)))
}

/// If the file exists but cannot be opened, serves the reason for every request. The file may be
/// damaged or its disk full, and neither must stop the other services of the process.
pub(crate) async fn without_file(
    context: &Context<'_>,
    error: StartError,
) -> Result<RunningService, StartError> {
    let file = sqlite_file(&context.settings.get(&DATABASE));
    let Some(file) = file.filter(|file| file.is_file()) else {
        return Err(error);
    };

    let cause = error.to_string();
    let error = unavailable(
        &file,
        cause.split_once(": ").map_or(&cause, |(_, cause)| cause),
    );
    tracing::error!(
        "{}; it refuses all requests until it is restarted",
        error.message()
    );

    let refuse = |protocol: Protocol| {
        let error = error.clone();
        any(move || ready(protocol.error_response(error.clone())))
    };
    let http = HTTP_PATHS.iter().fold(Router::new(), |it, path| {
        it.route(path, refuse(Protocol::Http))
    });

    let grpc = grpc_paths().fold(Router::new(), |it, path| {
        it.route(path, refuse(Protocol::Grpc))
    });
    let service = Service::new(COLLECTOR).without_traces();
    context.serve(accept_agents(service, http, grpc)).await
}

fn accept_agents(mut service: Service, http: Router, grpc: Router) -> Service {
    let limits = Limits {
        body: BodyLimits {
            bytes_max: REQUEST_BYTES_MAX as u64,
            ..BodyLimits::default()
        },
        route: Some(TIME_LIMIT),
    };

    for path in grpc_paths().chain(HTTP_PATHS) {
        service = service.access(path, Access::Public);
    }

    service
        .grpc(TraceService(grpc.clone()))
        .http(http.merge(grpc))
        // This admits protobuf, and refuses all browsers. The other routes take only JSON or protobuf,
        // which a page of another site cannot send.
        .forms_below("/v1/")
        .any_content_at("/api/v2/spans")
        .without_time_limit(SKYWALKING)
        .limits(limits)
}
