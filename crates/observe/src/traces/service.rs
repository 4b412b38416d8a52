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
    otlp::{self, TraceService},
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

#[rustfmt::skip]
pub(crate) const SIZE_MIB: TypedKey<i64> = Key::new("size-mib", "NUMBER", "Largest size of the collector's file with its WAL, in MiB. The oldest traces are deleted first").default("256")
    .parse(|text| parse::mebibytes(text, 32..=1 << 20)).typed();
#[rustfmt::skip]
const RETENTION: TypedKey<Duration> = Key::duration("retention", "72h", "How long traces are kept, if the file has room").typed();

pub(crate) const SETTINGS: [Key; 2] = [SIZE_MIB.key, RETENTION.key];

/// Adds OTLP and the queries. `database` has [`TABLES`](super::TABLES).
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
    let grpc = protect(otlp::grpc_routes(&ingest), app, ingest_key(app));
    accept_otlp(service, grpc)
        .http(protect(otlp::http_routes(&ingest), app, ingest_key(app)))
        .http(protect(routes(store), app, query_key(app)))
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
    let service = Service::new(COLLECTOR)
        .http(Router::new().route("/v1/{*rest}", refuse(Protocol::Http)))
        .access("/v1/{*rest}", Access::Public)
        .without_traces();
    let grpc = Router::new().route(otlp::GRPC_PATH, refuse(Protocol::Grpc));
    context.serve(accept_otlp(service, grpc)).await
}

fn accept_otlp(service: Service, grpc: Router) -> Service {
    let limits = Limits {
        body: BodyLimits {
            bytes_max: REQUEST_BYTES_MAX as u64,
            ..BodyLimits::default()
        },
        route: Some(TIME_LIMIT),
    };
    service
        .grpc(TraceService(grpc))
        .access(otlp::GRPC_PATH, Access::Public)
        // This admits protobuf, and refuses all browsers.
        .forms_below(otlp::HTTP_PATH)
        .limits(limits)
}
