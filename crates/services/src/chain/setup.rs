//! How the services of the chain start.

use std::time::Duration;

use catena_app::{
    Access, ConnectionLimits, Service, StartError,
    module::{Context, DatabaseFile, Placement, TypedKey},
};
use catena_data::{Tables, millis, now_ms};
use catena_queue::Messaging;
use http::Uri;

/// The name under which the services claim their queue.
pub const SYSTEM: &str = "catena-order";

/// The time limit of a call, even if the caller allows more.
const CALL_LIMIT: Duration = Duration::from_secs(10);

/// Opens the database in the setting `database`, and these further shards.
pub(crate) async fn open(
    context: &Context<'_>,
    tables: &Tables,
    database: &TypedKey<String>,
    flag: &'static str,
    shards: &str,
) -> Result<Messaging, StartError> {
    let first = context.settings.get(database);
    let urls = [first.as_str()]
        .into_iter()
        .chain(catena_text::list(shards));
    let urls: Vec<&str> = urls.collect();
    Box::pin(context.app().messaging_at(tables, &urls, flag, SYSTEM)).await
}

/// A gRPC service. The methods that check the chain's key need no token.
pub(crate) fn service(name: &str) -> Service {
    Service::new(name)
        .descriptors(catena_api::SERVICES)
        .time_limit(CALL_LIMIT)
        .connection_limits(ConnectionLimits::GRPC)
        // The reconciliation calls it also in an idle system.
        .quiet_paths("/catena.ledger.v1.")
        .access("/catena.ledger.v1.Ledger/{method}", Access::Public)
        .access("/catena.order.v1.OrderOperations/{method}", Access::Public)
        .access("/catena.order.v1.QueueOperations/{method}", Access::Public)
}

/// The database of a service of the chain.
pub(crate) fn database(name: &'static str) -> DatabaseFile {
    DatabaseFile {
        name,
        in_cluster: Placement::Server,
    }
}

/// Parses the URL of a webhook or a payment provider.
pub(crate) fn web_url(text: &str) -> Result<Uri, String> {
    let url = text.parse::<Uri>().ok().filter(|url| {
        let has_user = url
            .authority()
            .is_none_or(|authority| authority.as_str().contains('@'));
        matches!(url.scheme_str(), Some("http" | "https"))
            && !has_user
            && url.host().is_some_and(|host| !host.is_empty())
    });
    url.ok_or_else(|| "expected http://HOST/PATH or https://HOST/PATH, without a user".to_owned())
}

/// When a call to an outside server is repeated: after 1 s, 2 s, 4 s and so on, up to 5 minutes.
pub(crate) fn retry_due(failures: i64) -> i64 {
    now_ms()
        + millis(Duration::from_secs(
            (1_u64 << failures.clamp(0, 9)).min(300),
        ))
}
