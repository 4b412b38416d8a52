//! A simulated Envoy: it subscribes and acknowledges as Envoy does, and does not read the resources.

use std::sync::Arc;

use anyhow::{Result, bail};
use catena_mesh::{AUTHORITY_FILE, IDENTITY_FILE, Member};
use envoy_types::pb::{
    envoy::{
        config::core::v3::Node,
        service::discovery::v3::{
            DiscoveryRequest, aggregated_discovery_service_client::AggregatedDiscoveryServiceClient,
        },
    },
    google::protobuf::{Struct, Value, value::Kind},
};
use hyper_util::rt::TokioIo;
use tokio::{sync::mpsc, time::Instant};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;

const CLUSTERS: &str = "type.googleapis.com/envoy.config.cluster.v3.Cluster";
pub(super) const ENDPOINTS: &str =
    "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment";
const SECRETS: &str = "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret";
const LISTENERS: &str = "type.googleapis.com/envoy.config.listener.v3.Listener";
pub(super) const ROUTES: &str = "type.googleapis.com/envoy.config.route.v3.RouteConfiguration";

/// The type of a new version that a proxy has got, and the time of its arrival.
pub(super) type Arrival = (&'static str, Instant);

pub(super) async fn run(
    member: Arc<Member>,
    calls: Vec<String>,
    arrivals: mpsc::Sender<Arrival>,
) -> Result<()> {
    let connector = tower::service_fn(move |_| {
        let member = member.clone();
        async move { member.connect().await.map(TokioIo::new) }
    });
    let endpoint = Endpoint::from_static("http://localhost");
    let channel = endpoint.connect_with_connector(connector).await?;
    let clusters = calls
        .iter()
        .flat_map(|it| [format!("{it}|http"), format!("{it}|grpc")]);

    let routes = calls.iter().cloned().chain(["_inbound".to_owned()]);
    let types: [(&str, Vec<String>); 5] = [
        (CLUSTERS, Vec::new()),
        (ENDPOINTS, clusters.collect()),
        (
            SECRETS,
            [IDENTITY_FILE, AUTHORITY_FILE].map(str::to_owned).into(),
        ),
        (LISTENERS, Vec::new()),
        (ROUTES, routes.collect()),
    ];

    let request = |index: usize| {
        let mut request = DiscoveryRequest::default();
        request.type_url = types[index].0.to_owned();
        request.resource_names = types[index].1.clone();
        request
    };

    let (requests, stream) = mpsc::channel(types.len());
    let mut first = request(0);
    first.node = Some(node(&calls));
    requests.send(first).await?;

    let mut client = AggregatedDiscoveryServiceClient::new(channel);
    let responses = client.stream_aggregated_resources(ReceiverStream::new(stream));
    let (mut responses, mut versions) =
        (responses.await?.into_inner(), [const { String::new() }; 5]);
    while let Some(response) = responses.message().await? {
        let Some(index) = types.iter().position(|it| it.0 == response.type_url) else {
            bail!("{} was not requested", response.type_url);
        };

        let before = std::mem::replace(&mut versions[index], response.version_info.clone());
        if before != response.version_info {
            arrivals.send((types[index].0, Instant::now())).await?;
        }

        let mut acknowledgement = request(index);
        acknowledgement.version_info = response.version_info;
        acknowledgement.response_nonce = response.nonce;
        requests.send(acknowledgement).await?;
        if before.is_empty() && index + 1 < types.len() {
            requests.send(request(index + 1)).await?;
        }
    }
    bail!("the control plane has ended the stream")
}

fn node(calls: &[String]) -> Node {
    let ports = (20_000..).zip(calls);
    let calls =
        structure(ports.map(|(port, name)| (name.as_str(), Kind::NumberValue(port.into()))));

    let mut node = Node::default();
    node.user_agent_name = "envoy".to_owned();
    node.metadata = Some(structure([
        ("listen", Kind::StringValue("127.0.0.1:15000".to_owned())),
        ("calls", Kind::StructValue(calls)),
    ]));
    node
}

fn structure<'a>(fields: impl IntoIterator<Item = (&'a str, Kind)>) -> Struct {
    let mut structure = Struct::default();
    for (name, kind) in fields {
        let mut value = Value::default();
        value.kind = Some(kind);
        structure.fields.insert(name.to_owned(), value);
    }
    structure
}
