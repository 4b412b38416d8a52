//! [`NacosClient`]: a connection with the gRPC protocol of Nacos, message by message.

use std::{collections::HashMap, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Streaming, client::Grpc, transport::Channel};
use tonic_prost::ProstCodec;

/// Time limit for a push, on a busy machine.
const PUSH_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval of health checks, as in Nacos' own clients.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, PartialEq, prost::Message)]
struct Payload {
    #[prost(message, optional, tag = "2")]
    metadata: Option<Metadata>,
    #[prost(message, optional, tag = "3")]
    body: Option<Any>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Metadata {
    #[prost(string, tag = "3")]
    kind: String,
    #[prost(map = "string, string", tag = "7")]
    headers: HashMap<String, String>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Any {
    #[prost(string, tag = "2")]
    value: String,
}

impl Payload {
    fn new(kind: &str, json: &Value, headers: HashMap<String, String>) -> Self {
        let (kind, value) = (kind.to_owned(), json.to_string());
        Self {
            metadata: Some(Metadata { kind, headers }),
            body: Some(Any { value }),
        }
    }

    /// The JSON, with the type in the field `kind`.
    fn into_json(self) -> Result<Value> {
        let mut json: Value = serde_json::from_str(&self.body.context("no body")?.value)?;
        json["kind"] = self.metadata.context("no metadata")?.kind.into();
        Ok(json)
    }
}

/// A connection that sends health checks, and what the test tells it to. Dropping it closes the connection.
#[derive(Debug)]
pub struct NacosClient {
    channel: Channel,
    acknowledgements: mpsc::Sender<Payload>,
    pushes: Streaming<Payload>,
    _health_checks: JoinSet<()>,
    /// The token of all requests.
    pub token: Option<String>,
}

impl NacosClient {
    /// Connects to a gRPC port, with the labels of a connection.
    pub async fn connect(address: &str, labels: Value) -> Result<Self> {
        let mut client = Self::connect_unconfirmed(address, labels).await?;
        let first = client.next_push().await?.context("the stream has ended")?;
        ensure!(first["kind"] == "SetupAckRequest", "{first}");
        Ok(client)
    }

    /// Like [`connect`](Self::connect), without waiting for the server's confirmation, which r-nacos does not send.
    pub async fn connect_unconfirmed(address: &str, labels: Value) -> Result<Self> {
        let channel = Channel::from_shared(format!("http://{address}"))?
            .connect()
            .await?;
        let (acknowledgements, messages) = mpsc::channel(16);
        let setup = json!({"labels": labels, "abilityTable": {}, "clientVersion": "Nacos-Java-Client:v3.0.0"});
        let setup = Payload::new("ConnectionSetupRequest", &setup, HashMap::new());
        acknowledgements.send(setup).await?;

        let mut grpc = Grpc::new(channel.clone());
        grpc.ready().await?;

        let path = "/BiRequestStream/requestBiStream".parse()?;
        let messages = Request::new(ReceiverStream::new(messages));
        let pushes = grpc
            .streaming(messages, path, ProstCodec::default())
            .await?;

        let mut health_checks = JoinSet::new();
        health_checks.spawn(check_health(channel.clone()));
        Ok(Self {
            _health_checks: health_checks,
            channel,
            acknowledgements,
            pushes: pushes.into_inner(),
            token: None,
        })
    }

    /// Sends a request of the type `{kind}Request`. The response has its type in the field `kind`.
    pub async fn call(&self, kind: &str, json: Value) -> Result<Value> {
        let headers = self
            .token
            .iter()
            .map(|token| ("accessToken".to_owned(), token.clone()));
        let request = Payload::new(&format!("{kind}Request"), &json, headers.collect());
        call(&self.channel, request).await
    }

    /// Like [`call`](Self::call), but fails unless the request succeeds.
    pub async fn ok(&self, kind: &str, json: Value) -> Result<Value> {
        let response = self.call(kind, json).await?;
        ensure!(response["resultCode"] == 200, "{kind}: {response}");
        Ok(response)
    }

    /// The next push, which is not acknowledged. `None` if the server has ended the stream with
    /// the error after which all clients connect again.
    pub async fn next_push(&mut self) -> Result<Option<Value>> {
        let push = timeout(PUSH_TIMEOUT, self.pushes.message()).await;
        match push.context("no push arrives")? {
            Err(status) if status.code() == Code::Unavailable => Ok(None),
            push => Ok(Some(
                push?
                    .context("the stream ends without an error")?
                    .into_json()?,
            )),
        }
    }

    /// Acknowledges pushes until one is the expected one, and returns it.
    pub async fn push(&mut self, is_expected: impl Fn(&Value) -> bool) -> Result<Value> {
        let expected = async {
            loop {
                let push = self.next_push().await?.context("the stream has ended")?;
                let kind = push["kind"]
                    .as_str()
                    .unwrap_or_default()
                    .replace("Request", "Response");

                let json = json!({"requestId": push["requestId"], "resultCode": 200});
                if kind != "SetupAckResponse" {
                    self.acknowledgements
                        .send(Payload::new(&kind, &json, HashMap::new()))
                        .await?;
                }
                if is_expected(&push) {
                    return Ok(push);
                }
            }
        };

        timeout(PUSH_TIMEOUT, expected)
            .await
            .context("the expected push does not arrive")?
    }
}

async fn call(channel: &Channel, request: Payload) -> Result<Value> {
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await?;
    let (path, codec) = (
        "/Request/request".parse()?,
        ProstCodec::<_, Payload>::default(),
    );
    grpc.unary(Request::new(request), path, codec)
        .await?
        .into_inner()
        .into_json()
}

async fn check_health(channel: Channel) {
    loop {
        sleep(HEALTH_CHECK_INTERVAL).await;
        let request = Payload::new("HealthCheckRequest", &json!({}), HashMap::new());
        if call(&channel, request).await.is_err() {
            return;
        }
    }
}
