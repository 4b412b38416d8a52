//! Calls the API server with the service account of the pod. The crate kube is not used, because four
//! requests do not justify its build time.

use std::{env, fs, net::Ipv6Addr, path::Path, time::Duration};

use anyhow::{Context, Result};
use bytes::Bytes;
use catena_tls::Trust;
use catena_util::ExponentialBackoff;
use catena_web_client::{Error, WebClient, WebOptions};
use http::{Request, Response, StatusCode, header};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The API server itself ends a request after a minute.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(70);

/// The timeout of a call with [`Patience::Limited`], including its retries.
const LIMITED_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause before a retry doubles from the first to the second value.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// Kubernetes stores no larger object.
const BODY_BYTES_MAX: usize = 2 << 20;

/// What a call does with its object.
pub(super) enum Operation {
    Read,
    /// A JSON merge patch.
    Patch(Value),
    /// A server-side apply. Unlike a POST, it names its object, so a Role can allow the creation of only that one.
    Apply(Value),
}

/// How long a call waits for the API server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Patience {
    /// The caller can do without an answer. It waits a while for a busy server, and not for an absent one.
    Limited,
    Unlimited,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ApiError {
    #[error("{message}")]
    Refused { status: StatusCode, message: String },
    #[error("no answer")]
    Timeout,
    #[error(transparent)]
    Transport(#[from] Error),
    #[error(transparent)]
    Invalid(#[from] anyhow::Error),
}

impl ApiError {
    pub(super) fn is_not_found(&self) -> bool {
        matches!(
            self,
            Self::Refused {
                status: StatusCode::NOT_FOUND,
                ..
            }
        )
    }

    /// All operations are idempotent.
    fn is_worth_a_retry(&self, patience: Patience) -> bool {
        match self {
            Self::Refused { status, .. } => {
                status.is_server_error()
                    || [StatusCode::TOO_MANY_REQUESTS, StatusCode::CONFLICT].contains(status)
            }
            Self::Transport(Error::Exchange(_)) | Self::Timeout => true,
            Self::Transport(Error::Connect(_)) => patience == Patience::Unlimited,
            Self::Transport(_) | Self::Invalid(_) => false,
        }
    }
}

/// Uses an object in the pod's namespace. `api` is a path such as `api/v1`. The cause of an error is an [`ApiError`].
pub(super) async fn call(
    api: &str,
    object: &str,
    operation: &Operation,
    patience: Patience,
) -> Result<Value> {
    let deadline = Instant::now() + LIMITED_TIMEOUT;
    let time_left = || match patience {
        Patience::Limited => deadline.saturating_duration_since(Instant::now()),
        Patience::Unlimited => ATTEMPT_TIMEOUT,
    };

    let mut backoff = ExponentialBackoff::new(PAUSE_MIN, PAUSE_MAX);
    loop {
        let pause = backoff.next_pause();
        let attempt = async { ApiServer::of_pod()?.send(api, object, operation).await };
        let answer = timeout(time_left(), Box::pin(attempt)).await;
        match answer.unwrap_or(Err(ApiError::Timeout)) {
            Err(error) if error.is_worth_a_retry(patience) && pause < time_left() => {
                tracing::warn!(%error, object, "waiting for the API server of Kubernetes");
            }
            answer => {
                return answer
                    .with_context(|| format!("cannot use {object} in the API of Kubernetes"));
            }
        }

        sleep(pause).await;
    }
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

    async fn send(self, api: &str, object: &str, operation: &Operation) -> Result<Value, ApiError> {
        let url = format!(
            "{}/{api}/namespaces/{}/{object}",
            self.origin, self.namespace
        );
        let patch = |url, media_type| Request::patch(url).header(header::CONTENT_TYPE, media_type);
        let (request, body) = match operation {
            Operation::Read => (Request::get(url), String::new()),
            Operation::Patch(body) => {
                (patch(url, "application/merge-patch+json"), body.to_string())
            }
            Operation::Apply(body) => (
                patch(url + "?fieldManager=catena", "application/apply-patch+yaml"),
                body.to_string(),
            ),
        };
        let request = request
            .header(header::HOST, "kubernetes.default.svc")
            .header(header::AUTHORIZATION, format!("Bearer {}", self.token))
            .body(Bytes::from(body))
            .context("the service account is invalid")?;

        let options = WebOptions {
            trust: Some(self.trust),
            identity: None,
            body_bytes_max: BODY_BYTES_MAX,
        };
        let client = WebClient::with_options(request.uri(), options)?;
        read_json(&client.send(request).await?)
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

fn read_json(response: &Response<Bytes>) -> Result<Value, ApiError> {
    let status = response.status();
    let json = serde_json::from_slice::<Value>(response.body());
    if status.is_success() {
        return Ok(json.context("the answer is not JSON")?);
    }

    // A throttled request gets plain text.
    let message = match json.unwrap_or_default()["message"].as_str() {
        Some(message) => message.to_owned(),
        None => format!("the answer is {status}"),
    };
    Err(ApiError::Refused { status, message })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_server_is_asked_again_and_an_absent_one_only_if_needed() {
        for (status, is_retried) in [(429, true), (503, true), (403, false), (404, false)] {
            let response = Response::builder().status(status).body("no JSON".into());
            let error = read_json(&response.unwrap()).unwrap_err();
            assert_eq!(
                error.is_worth_a_retry(Patience::Limited),
                is_retried,
                "{error}"
            );
        }

        let absent = ApiError::from(Error::Connect("refused".into()));
        assert!(absent.is_worth_a_retry(Patience::Unlimited));
        assert!(!absent.is_worth_a_retry(Patience::Limited));
    }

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
