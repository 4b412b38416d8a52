//! Calls the API server with the service account of the pod. The crate kube is not used, because three
//! requests do not justify its build time.

use std::{env, fs, path::Path, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use catena_tls::{TlsContext, TlsSettings};
use http::{Method, Request, header};
use serde_json::Value;
use tokio::{net::TcpStream, time::timeout};

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Kubernetes stores no larger object.
const BODY_BYTES_MAX: usize = 2 << 20;

/// Reads an object in the pod's namespace, or applies a JSON merge patch. `api` is a path such as `api/v1`.
pub(super) async fn call(api: &str, object: &str, patch: Option<Value>) -> Result<Value> {
    let answer = timeout(CALL_TIMEOUT, Box::pin(send(api, object, patch))).await;
    let answer = answer.unwrap_or_else(|_elapsed| Err(anyhow!("no answer")));
    answer.with_context(|| format!("cannot use {object} in the API of Kubernetes"))
}

async fn send(api: &str, object: &str, patch: Option<Value>) -> Result<Value> {
    let variable =
        |name| env::var(name).with_context(|| format!("{name} is not set, so this is no pod"));
    let (host, port) = (
        variable("KUBERNETES_SERVICE_HOST")?,
        variable("KUBERNETES_SERVICE_PORT")?,
    );
    // The token is read for each call, because Kubernetes rotates it.
    let read = |name| {
        fs::read_to_string(Path::new(ACCOUNT).join(name))
            .with_context(|| format!("cannot read {ACCOUNT}/{name}"))
    };
    let request = Request::builder()
        .method(if patch.is_some() {
            Method::PATCH
        } else {
            Method::GET
        })
        .uri(format!(
            "https://kubernetes.default.svc/{api}/namespaces/{}/{object}",
            read("namespace")?.trim()
        ))
        .header(
            header::AUTHORIZATION,
            format!("Bearer {}", read("token")?.trim()),
        )
        .header(header::CONTENT_TYPE, "application/merge-patch+json")
        .header(header::USER_AGENT, "catena")
        .body(())?;
    let mut settings = TlsSettings::default();
    settings.authorities = Some(Path::new(ACCOUNT).join("ca.crt"));
    let tls = TlsContext::open(settings)?;
    let socket = TcpStream::connect((host.as_str(), port.parse::<u16>()?)).await?;
    let (client, connection) =
        h2::client::handshake(tls.connect(&host, Box::new(socket)).await?).await?;
    let exchange = async {
        let (response, mut body) = client
            .ready()
            .await?
            .send_request(request, patch.is_none())?;
        if let Some(patch) = patch {
            body.send_data(patch.to_string().into(), true)?;
        }
        read_json(response.await?).await
    };
    tokio::select! {
        answer = exchange => answer,
        Err(error) = connection => Err(error.into()),
    }
}

async fn read_json(response: http::Response<h2::RecvStream>) -> Result<Value> {
    let (status, mut stream, mut body) = (response.status(), response.into_body(), Vec::new());
    while let Some(data) = stream.data().await.transpose()? {
        stream.flow_control().release_capacity(data.len())?;
        body.extend_from_slice(&data);
        ensure!(body.len() <= BODY_BYTES_MAX, "the answer is too large");
    }
    let json: Value =
        serde_json::from_slice(&body).with_context(|| format!("the answer is {status}"))?;
    ensure!(
        status.is_success(),
        "{}",
        json["message"].as_str().unwrap_or(status.as_str())
    );
    Ok(json)
}
