//! `etcdctl check datascale`.

use anyhow::bail;
use catena_client::Retry;
use catena_web_client::{Error, WebClient, WebOptions};
use http_body_util::{BodyExt, Limited};
use tokio::time::timeout;
use tonic::{Response, Status, body::Body, codegen::http, transport::Channel};
use tower::ServiceExt;

use super::workload::{Workload, WorkloadFlags, Writes};
use crate::{
    failure::Failure,
    globals::{GlobalFlags, with_host},
    output::print_bytes,
    session::Session,
};

const MEMORY_METRIC: &str = "process_resident_memory_bytes";

/// Leaves room for all metrics of a member.
const METRICS_BYTES_MAX: usize = 16 << 20;

/// Arguments of `check datascale`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DatascaleCommand {
    /// Prefix of the keys that the check writes and deletes
    #[arg(long, default_value = "/etcdctl-check-datascale/")]
    prefix: String,

    #[command(flatten)]
    flags: WorkloadFlags,
}

impl DatascaleCommand {
    pub(super) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let count = self.flags.select([10_000, 100_000, 1_000_000, 3_000_000])?;
        let workload = Workload::prepare(globals, &self.flags, &self.prefix).await?;
        let first: Vec<String> = globals.endpoints().into_iter().take(1).collect();
        let member = globals.connect_to(&first).await?;
        let before = resident_bytes(&member, &first[0]).await?;

        let writes = Writes {
            count,
            duration: None,
            key_bytes: 512,
            value_bytes: 512,
        };
        let start = format!(
            "Start data scale check for work load [{count} key-value pairs, {} bytes per key-value, {} concurrent clients].\n",
            writes.key_bytes + writes.value_bytes,
            workload.client_count(),
        );
        print_bytes(start.as_bytes())?;

        let errors = workload.write(writes).await?.error_lines();
        let after = resident_bytes(&member, &first[0]).await;
        workload.clean_up().await?;
        if !errors.is_empty() {
            print_bytes(errors.as_bytes())?;
            return Err(Failure::error(""));
        }

        let megabytes = (after? - before) / f64::from(1 << 20);
        let result = format!("PASS: Approximate system memory used : {megabytes:.2} MB.\n");
        print_bytes(result.as_bytes())
    }
}

/// The memory of the member at `endpoint`, from its metrics. With TLS, a member serves them on the
/// connection for gRPC; without TLS, only over HTTP/1.
async fn resident_bytes(member: &Session, endpoint: &str) -> Result<f64, Failure> {
    let value = |metrics: &str| {
        let mut lines = metrics.lines();
        lines.find_map(|line| line.strip_prefix(MEMORY_METRIC)?.trim().parse().ok())
    };
    let get = |channel, _request| get_on_channel(channel);
    let metrics = member.store.call(Retry::Always, (), get).await;
    if let Some(bytes) = metrics.ok().as_deref().and_then(value) {
        return Ok(bytes);
    }

    let cause = match timeout(member.timeout, get_without_tls(endpoint)).await {
        Ok(Ok(metrics)) => match value(&metrics) {
            Some(bytes) => return Ok(bytes),
            None => "it is not in the response".to_owned(),
        },
        Ok(Err(error)) => error.to_string(),
        Err(elapsed) => elapsed.to_string(),
    };

    Err(Failure::error(format!(
        "cannot read {MEMORY_METRIC} from /metrics of the first endpoint: {cause}"
    )))
}

async fn get_on_channel(channel: Channel) -> Result<Response<String>, Status> {
    let mut request = http::Request::new(Body::empty());
    *request.uri_mut() = http::Uri::from_static("/metrics");
    let response = channel.oneshot(request).await;
    let body = response.map_err(|error| Status::from_error(error.into()))?;
    let body = Limited::new(body.into_body(), METRICS_BYTES_MAX).collect();
    let body = body.await.map_err(Status::from_error)?.to_bytes();
    Ok(Response::new(String::from_utf8_lossy(&body).into_owned()))
}

async fn get_without_tls(endpoint: &str) -> anyhow::Result<String> {
    // Without the scheme and the user.
    let address = endpoint.trim_end_matches('/').rsplit(['/', '@']).next();
    let address = with_host(address.unwrap_or_default());
    let url = http::Uri::builder()
        .scheme("http")
        .authority(address)
        .path_and_query("/metrics")
        .build()?;

    let options = WebOptions {
        body_bytes_max: METRICS_BYTES_MAX,
        ..WebOptions::default()
    };
    let client = WebClient::with_options(&url, options)?;
    match client.get(url).await {
        Ok(response) => Ok(String::from_utf8_lossy(response.body()).into_owned()),
        Err(Error::TooLarge) => bail!("the response is too large"),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use axum::{Router, routing::get};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn metrics_are_read_from_each_form_of_an_endpoint() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let router = Router::new().route("/metrics", get(async || "up 1"));
        tokio::spawn(async { axum::serve(listener, router).await });

        for endpoint in [
            format!(":{port}"),
            format!("127.0.0.1:{port}"),
            format!("http://ann:secret@127.0.0.1:{port}/"),
        ] {
            assert_eq!(get_without_tls(&endpoint).await.unwrap(), "up 1");
        }
    }
}
