//! The list of the clients of all members, and the peer method that collects it.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use catena_audit::clients::{ClientList, ClientUsage, MissingMember};
use catena_raft::{CUSTOM_METHOD_MIN, Handler};
use catena_runtime::{BoxFuture, NetError};
use catena_store::{Member, Operation, ReadMeter, codec};
use catena_util::task::join_all;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::ClientId;
use crate::{auth::Caller, server::Server};

/// Peer method that answers an empty request with a list of [`ReportedClient`].
const CLIENTS: u32 = CUSTOM_METHOD_MIN + 50;

/// How long the list waits for a member. It is shorter than the timeout of a page of the console.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// A client, as its member knows it.
#[derive(Default, Serialize, Deserialize)]
struct ReportedClient {
    usage: ClientUsage,
    /// The id of each lease, and the time since the client has granted or renewed it.
    leases: Vec<(i64, Duration)>,
}

impl Server {
    /// The [`ClientList`] as JSON. It needs no quorum, because the load may have cost the quorum.
    pub(crate) async fn list_clients(self: &Arc<Self>, caller: &Caller) -> Result<Bytes, Status> {
        self.authorize(caller, Operation::Administer).await?;

        let members = self.reader.members();
        // A member without a name has never served a client.
        let started = Vec::from_iter(
            members
                .present
                .values()
                .filter(|member| !member.name.is_empty()),
        );
        let calls = Vec::from_iter(started.iter().map(|member| self.ask_for_clients(member)));
        let names = started.iter().map(|member| member.name.clone());
        let reports = Vec::from_iter(join_all(calls).await.into_iter().zip(names));

        let json = self.run_blocking("clients", move || serde_json::to_vec(&merge(reports)));
        Ok(json
            .await?
            .expect("the list has only texts and numbers")
            .into())
    }

    async fn ask_for_clients(self: &Arc<Self>, member: &Member) -> Result<Bytes, NetError> {
        if member.id == self.node.member_id() {
            return self.report_clients().await;
        }
        self.node
            .call_member(member.id, CLIENTS, Bytes::new(), MEMBER_TIMEOUT)
            .await
    }

    async fn report_clients(self: &Arc<Self>) -> Result<Bytes, NetError> {
        // This counts as a small read, so that it does not wait for the load that it must explain.
        let server = self.clone();
        let attempt = move |_: &ReadMeter| Some(codec::encode(&server.own_clients()));
        let report = self
            .reads
            .run(&self.clients.in_process.places, Box::new(attempt))
            .await;
        report.map_err(|status| NetError::Refused(status.message().to_owned()))
    }

    fn own_clients(&self) -> Vec<ReportedClient> {
        let mut clients: BTreeMap<ClientId, ReportedClient> = BTreeMap::new();
        for (id, usage) in self.clients.usage() {
            clients.entry(id).or_default().usage = usage;
        }

        let now = self.runtime.clock.now();
        for (lease, holder) in self.clients.lease_holders.all() {
            if !self.reader.has_lease(lease) {
                continue;
            }
            let client = match clients.get_mut(&*holder.client) {
                Some(connected) => connected,
                None => clients.entry(holder.client.without_port()).or_default(),
            };
            client.leases.push((lease, now.saturating_sub(holder.at)));
        }

        for (id, client) in &mut clients {
            client.usage.user.clone_from(&id.user);
            client.usage.address.clone_from(&id.address);
            client.usage.members.insert(self.config.name.clone());
        }
        clients.into_values().collect()
    }
}

/// Joins the reports of the named members. A client can move to another member, so a lease counts
/// only for its latest renewal.
fn merge(reports: Vec<(Result<Bytes, NetError>, String)>) -> ClientList {
    let mut list = ClientList::default();
    // For each lease, the age of its latest renewal, and the position of that client in the list.
    let mut holders: HashMap<i64, (Duration, usize)> = HashMap::new();

    for (report, member) in reports {
        let clients = match report.and_then(|report| decode(&report)) {
            Ok(clients) => clients,
            Err(error) => {
                let reason = explain(&error);
                list.missing.push(MissingMember { member, reason });
                continue;
            }
        };

        for client in clients {
            for (lease, age) in client.leases {
                let renewal = (age, list.clients.len());
                let latest = holders.entry(lease).or_insert(renewal);
                *latest = renewal.min(*latest);
            }
            list.clients.push(client.usage);
        }
    }

    for (_, position) in holders.into_values() {
        list.clients[position].leases += 1;
    }
    list
}

fn decode(report: &Bytes) -> Result<Vec<ReportedClient>, NetError> {
    codec::decode(report).map_err(|error| NetError::Lost(error.to_string()))
}

fn explain(error: &NetError) -> String {
    match error {
        NetError::Timeout => format!("it has not answered within {MEMBER_TIMEOUT:?}"),
        error => error.to_string(),
    }
}

/// Answers the calls of other members from now on.
pub(crate) fn register_handler(server: &Arc<Server>) {
    let handler = ClientsHandler(Arc::downgrade(server));
    server.node.register_handler(CLIENTS, Arc::new(handler));
}

struct ClientsHandler(Weak<Server>);

impl Handler for ClientsHandler {
    fn call(&self, _from: u64, _body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(async move {
            let stopped = || NetError::Refused("the member has stopped".to_owned());
            self.0.upgrade().ok_or_else(stopped)?.report_clients().await
        })
    }
}
