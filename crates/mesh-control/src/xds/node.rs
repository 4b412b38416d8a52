//! [`Node`]: what a proxy says about itself in its first request. Its service is not taken from here.

use std::{collections::BTreeMap, net::SocketAddr};

use catena_app::ServiceName;
use envoy_types::pb::{
    envoy::config::core::v3 as core,
    google::protobuf::{Struct, value::Kind},
};

/// The most services that one proxy may call. The control plane follows each of them.
pub(super) const CALLS_MAX: usize = 1000;

/// The longest text of a proxy that is kept and shown.
const TEXT_CHARS_MAX: usize = 500;

pub(super) struct Node {
    pub(super) id: String,
    pub(super) program: String,
    pub(super) zone: String,
    /// Where Envoy accepts calls. `None` for a gRPC client.
    pub(super) listen: Option<SocketAddr>,
    /// The services that Envoy calls, with their ports.
    pub(super) calls: BTreeMap<ServiceName, u16>,
}

impl Node {
    pub(super) fn read(node: &core::Node) -> Option<Self> {
        let mut read = Self {
            id: shortened(&node.id),
            program: shortened(&node.user_agent_name),
            zone: node.locality.as_ref().map_or("", |it| &it.zone).to_owned(),
            listen: None,
            calls: BTreeMap::new(),
        };
        if node.user_agent_name != "envoy" {
            return Some(read);
        }

        let metadata = node.metadata.as_ref()?;
        let (Kind::StringValue(listen), Kind::StructValue(calls)) =
            (field(metadata, "listen")?, field(metadata, "calls")?)
        else {
            return None;
        };

        read.listen = Some(listen.parse().ok()?);
        for name in calls.fields.keys() {
            let Kind::NumberValue(port) = field(calls, name)? else {
                return None;
            };
            let service = ServiceName::lenient(name).ok()?;
            read.calls.insert(service, *port as u16);
        }
        Some(read)
    }
}

fn field<'a>(table: &'a Struct, name: &str) -> Option<&'a Kind> {
    table.fields.get(name)?.kind.as_ref()
}

pub(super) fn shortened(text: &str) -> String {
    text.trim().chars().take(TEXT_CHARS_MAX).collect()
}
