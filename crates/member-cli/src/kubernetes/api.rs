//! Calls the API server with the service account of the pod. The crate kube is not used, because three
//! requests do not justify its build time.

use std::{env, fs, net::Ipv6Addr, path::Path, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use catena_tls::Trust;
use catena_web_client::{Error, WebClient, WebOptions};
use http::{Request, Response, header};
use serde_json::Value;
use tokio::time::timeout;

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Kubernetes stores no larger object.
const BODY_BYTES_MAX: usize = 2 << 20;

/// Reads an object in the pod's namespace, or applies a JSON merge patch. `api` is a path such as `api/v1`.
pub(super) async fn call(api: &str, object: &str, patch: Option<Value>) -> Result<Value> {
    let call = async { ApiServer::of_pod()?.send(api, object, patch).await };
    let answer = timeout(CALL_TIMEOUT, Box::pin(call)).await;
    let answer = answer.unwrap_or_else(|_elapsed| Err(anyhow!("no answer")));
    answer.with_context(|| format!("cannot use {object} in the API of Kubernetes"))
}

/// The API server, and the service account for it.
struct ApiServer {
    origin: String,
    namespace: String,
    token: String,
    trust: Trust,
}

impl ApiServer {
    /// Each call reads the account again, because Kubernetes rotates its token.
    fn of_pod() -> Result<Self> {
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        Ok(Self {
            namespace: account_file("namespace")?,
            token: account_file("token")?,
            trust: Trust::read(&Path::new(ACCOUNT).join("ca.crt"))?,
            origin: origin(&host, port.parse()?),
        })
    }

    async fn send(self, api: &str, object: &str, patch: Option<Value>) -> Result<Value> {
        let url = format!(
            "{}/{api}/namespaces/{}/{object}",
            self.origin, self.namespace
        );
        let (request, body) = match patch {
            Some(patch) => (Request::patch(url), patch.to_string().into()),
            None => (Request::get(url), Bytes::new()),
        };
        let request = request
            .header(header::HOST, "kubernetes.default.svc")
            .header(header::AUTHORIZATION, format!("Bearer {}", self.token))
            .header(header::CONTENT_TYPE, "application/merge-patch+json")
            .body(body)?;

        let options = WebOptions {
            trust: Some(self.trust),
            identity: None,
            body_bytes_max: BODY_BYTES_MAX,
        };
        let client = WebClient::with_options(request.uri(), options)?;
        match client.send(request).await {
            Ok(response) => read_json(&response),
            Err(Error::TooLarge) => bail!("the answer is too large"),
            Err(error) => Err(error.into()),
        }
    }
}

fn variable(name: &str) -> Result<String> {
    env::var(name).with_context(|| format!("{name} is not set, so this is no pod"))
}

fn account_file(name: &str) -> Result<String> {
    let text = fs::read_to_string(Path::new(ACCOUNT).join(name))
        .with_context(|| format!("cannot read {ACCOUNT}/{name}"))?;
    Ok(text.trim().to_owned())
}

/// Kubernetes gives an IPv6 address without the brackets that a URL needs.
fn origin(host: &str, port: u16) -> String {
    if host.parse::<Ipv6Addr>().is_ok() {
        format!("https://[{host}]:{port}")
    } else {
        format!("https://{host}:{port}")
    }
}

fn read_json(response: &Response<Bytes>) -> Result<Value> {
    let status = response.status();
    let json: Value = serde_json::from_slice(response.body())
        .with_context(|| format!("the answer is {status}"))?;
    ensure!(
        status.is_success(),
        "{}",
        json["message"].as_str().unwrap_or(status.as_str())
    );
    Ok(json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ipv6_address_gets_brackets() {
        for (host, expected) in [
            ("10.96.0.1", "https://10.96.0.1:443"),
            ("fd00::1", "https://[fd00::1]:443"),
            ("api.example", "https://api.example:443"),
        ] {
            assert_eq!(origin(host, 443), expected);
        }
    }
}
