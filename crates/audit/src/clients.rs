//! The list of the store's clients, which shows who is loading it. It works without an audit log.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::AddAssign,
};

use catena_client::{Kv, Result, Retry};
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

/// The gRPC method that answers an empty request with a [`ClientList`].
pub const METHOD: &str = "/catena.audit.v1.Audit/Clients";

/// Requests and their bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// Messages of the client, including those on streams.
    pub requests: u64,
    /// Bytes that the client has sent.
    pub request_bytes: u64,
    /// Bytes of responses and events.
    pub response_bytes: u64,
}

impl Traffic {
    /// The traffic since an earlier total.
    pub fn since(self, earlier: Self) -> Self {
        Self {
            requests: self.requests.saturating_sub(earlier.requests),
            request_bytes: self.request_bytes.saturating_sub(earlier.request_bytes),
            response_bytes: self.response_bytes.saturating_sub(earlier.response_bytes),
        }
    }

    fn bytes(self) -> u64 {
        self.request_bytes.saturating_add(self.response_bytes)
    }
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, other: Self) {
        self.requests += other.requests;
        self.request_bytes += other.request_bytes;
        self.response_bytes += other.response_bytes;
    }
}

/// What one user at one address uses. Members exchange this in a binary format, so a new field needs
/// a new peer method.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientUsage {
    /// The user, or else the name in the certificate; empty if there is neither.
    pub user: String,
    /// The host, with the port if this is one open connection.
    pub address: String,
    /// The members that serve the client.
    pub members: BTreeSet<String>,
    /// Open gRPC connections, and running requests to the JSON API.
    pub connections: u64,
    /// The traffic of about the last minute.
    pub last_minute: Traffic,
    /// The traffic since the client has appeared in the list.
    pub total: Traffic,
    /// Open watches.
    pub watches: u64,
    /// Leases that this client was the last to grant or renew.
    pub leases: u64,
}

/// A member whose clients are not in the list.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MissingMember {
    /// Its name.
    pub member: String,
    /// Why it has not reported them.
    pub reason: String,
}

impl fmt::Display for MissingMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the clients of {} are missing: {}",
            self.member, self.reason
        )
    }
}

/// The figure by which a list is sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are those of the columns")]
pub enum Order {
    Requests,
    Bytes,
    Watches,
    Leases,
}

impl Order {
    /// The names that users give.
    pub const NAMES: [&str; 4] = ["requests", "bytes", "watches", "leases"];

    /// Parses one of [`NAMES`](Self::NAMES), in any letter case.
    pub fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "requests" => Some(Self::Requests),
            "bytes" => Some(Self::Bytes),
            "watches" => Some(Self::Watches),
            "leases" => Some(Self::Leases),
            _ => None,
        }
    }
}

/// The clients of all members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ClientList {
    /// Each open connection, and for each user, host and member the closed ones together.
    pub clients: Vec<ClientUsage>,
    /// The members that have not answered.
    pub missing: Vec<MissingMember>,
}

impl ClientList {
    /// Asks the store.
    pub async fn fetch(kv: &dyn Kv) -> Result<Self> {
        let answer = kv.call_extension(METHOD, Retry::Always, Vec::new().into());
        let answer = answer.await.map_err(|error| match error.code() {
            Code::Unimplemented => {
                let text = "this needs Catena's store; the member that has answered is an etcd";
                Status::unimplemented(text).into()
            }
            _ => error,
        })?;
        serde_json::from_slice(&answer).map_err(|error| Status::internal(error.to_string()).into())
    }

    /// Adds up the connections of each user and host.
    pub fn group_by_host(&mut self) {
        let mut groups = BTreeMap::new();
        for client in self.clients.drain(..) {
            let address = host(&client.address).to_owned();
            let group = groups
                .entry((client.user.clone(), address.clone()))
                .or_insert_with(|| ClientUsage {
                    user: client.user,
                    address,
                    ..ClientUsage::default()
                });

            group.members.extend(client.members);
            group.connections += client.connections;
            group.last_minute += client.last_minute;
            group.total += client.total;
            group.watches += client.watches;
            group.leases += client.leases;
        }
        self.clients = groups.into_values().collect();
    }

    /// Puts the highest figure first.
    pub fn sort(&mut self, order: Order) {
        self.clients.sort_by_key(|client| {
            let figure = match order {
                Order::Requests => client.last_minute.requests,
                Order::Bytes => client.last_minute.bytes(),
                Order::Watches => client.watches,
                Order::Leases => client.leases,
            };
            Reverse((figure, client.total.requests))
        });
    }
}

/// An address without its port. An IPv6 address keeps its brackets.
pub fn host(address: &str) -> &str {
    match address.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => address,
    }
}
