//! [`RemoteProbe`]: asks the members of a store in other processes, on their client ports.
//!
//! It asks all endpoints, and then the remaining members at the URLs that they advertise. Each is asked
//! in two ways: a port may serve only gRPC, and without a quorum no password is accepted, but `/metrics`
//! needs none.
//!
//! Timeouts limit silence. A member that answers slowly gets the same time again for its next answer.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_api::etcd::etcdserverpb::{
    cluster_client::ClusterClient, maintenance_client::MaintenanceClient,
};
use catena_client::{Remote, Retry, pb};
use catena_collector::health::{Answer, Contact, Quorum, StoreState};
use catena_text::without_user;
use catena_util::task::join_all;
use tokio::time::{Instant, timeout};
use tonic::Response;

use super::{
    probe::{read_quorum, time_quorum},
    replies::{Reply, best_member_list, find, read_time, store_state, with_status},
};
use crate::{
    doctor::http::{get, member_url},
    remote_store::RemoteStore,
};

const NO_ANSWER: &str = "no answer in time";

/// The probe of a remote store.
pub(crate) struct RemoteProbe {
    store: RemoteStore,
    /// The client of the whole store.
    client: Remote,
    /// A client for each URL, which keeps its connection and its token.
    clients: BTreeMap<String, Remote>,
    /// The last list that a member has returned.
    members: Vec<pb::Member>,
}

impl RemoteProbe {
    pub(crate) fn new(store: RemoteStore, client: Remote) -> Self {
        Self {
            store,
            client,
            clients: BTreeMap::new(),
            members: Vec::new(),
        }
    }

    /// Asks all members within `limit`, plus the time that their answers take.
    pub(crate) async fn read(&mut self, limit: Duration) -> StoreState {
        let begun = Instant::now();
        let mut unused = std::mem::take(&mut self.clients);

        let endpoints = self
            .store
            .endpoints
            .iter()
            .map(|endpoint| without_user(endpoint))
            .collect();
        let mut replies = self.ask(endpoints, &mut unused, limit * 3 / 4).await;
        if let Some(members) = best_member_list(&replies) {
            self.members = members;
        }

        let others = self
            .members
            .iter()
            .filter(|member| find(&replies, member).is_none())
            .filter_map(|member| self.usable_url(member).cloned())
            .collect();
        let at_endpoints = read_time(&replies);
        let left = limit.saturating_sub(begun.elapsed()).max(limit / 4) + at_endpoints;
        replies.extend(self.ask(others, &mut unused, left).await);

        let quorum = match replies.iter().map(|reply| reply.quorum.clone()).max() {
            None | Some(Quorum::Unknown) => read_quorum(&self.client, true, begun + limit).await,
            Some(quorum) => quorum,
        };
        let mut state = store_state(quorum, &self.members, &replies);
        // A quick member is of no use to clients that have only the slow endpoints.
        state.read_time = state.read_time.max(at_endpoints);
        state
    }

    /// A password that the endpoints protect with TLS is not sent without it.
    fn usable_url<'a>(&self, member: &'a pb::Member) -> Option<&'a String> {
        let mut urls = member.client_urls.iter();
        urls.find(|url| member_url(url).is_some_and(|url| url.is_tls == self.store.uses_tls()))
    }

    /// `known` has the clients of the last reading.
    async fn ask(
        &mut self,
        urls: Vec<String>,
        known: &mut BTreeMap<String, Remote>,
        limit: Duration,
    ) -> Vec<Reply> {
        let mut endpoints = self.store.endpoints.iter();
        let user = endpoints.find_map(|url| Some(url.split_once("://")?.1.rsplit_once('@')?.0));
        let separator = user.map_or("://".to_owned(), |user| format!("://{user}@"));
        let mut replies = Vec::new();
        for url in urls {
            let member = self.store.member(&url.replacen("://", &separator, 1));
            let client = known.remove(&url).or_else(|| member.connect().ok());
            self.clients
                .extend(client.clone().map(|client| (url.clone(), client)));
            replies.push(ask(url, member, client, limit));
        }
        join_all(replies).await
    }
}

async fn ask(url: String, member: RemoteStore, client: Option<Remote>, limit: Duration) -> Reply {
    let Some(client) = client else {
        return Reply {
            url,
            // As with `--cert <(…)`.
            contact: Contact::Impossible("the TLS files cannot be read again"),
            quorum: Quorum::Unknown,
            read_time: None,
            members: Vec::new(),
        };
    };

    let (metrics, grpc) = tokio::join!(
        ask_for_metrics(&url, &member, limit),
        ask_by_grpc(&client, limit)
    );
    let contact = match (metrics, grpc.status) {
        (metrics, Some(status)) => {
            Contact::Answers(with_status(metrics.unwrap_or_default(), &status))
        }
        (Ok(answer), None) if answer.id.is_some() => Contact::Answers(answer),
        _ if grpc.quorum > Quorum::Lost => Contact::Answers(Answer::default()),
        (Ok(_), None) => Contact::Fails("another program listens there".to_owned()),
        (Err(error), None) => Contact::Fails(format!("{error:#}")),
    };
    Reply {
        url,
        contact,
        quorum: grpc.quorum,
        read_time: grpc.read_time,
        members: grpc.members,
    }
}

async fn ask_for_metrics(url: &str, member: &RemoteStore, limit: Duration) -> Result<Answer> {
    let url = member_url(url).context(NO_ANSWER)?;
    let request = get(format!("{url}/metrics"), &member.tls);
    let response = timeout(limit, request).await.ok().context(NO_ANSWER)??;

    ensure!(
        response.status == 200,
        "/metrics has the status {}",
        response.status
    );
    Ok(Answer::from_metrics(&response.body))
}

/// What a member has answered by gRPC.
struct GrpcReply {
    status: Option<pb::StatusResponse>,
    quorum: Quorum,
    read_time: Option<Duration>,
    members: Vec<pb::Member>,
}

async fn ask_by_grpc(client: &Remote, limit: Duration) -> GrpcReply {
    let without_quorum = |status| GrpcReply {
        status,
        quorum: Quorum::Lost,
        read_time: None,
        members: Vec::new(),
    };

    // A call that sends nothing only logs in. A refusal shows again in the calls below.
    let login = client.call(Retry::Always, (), |_, _| async { Ok(Response::new(())) });
    match timeout(limit, login).await {
        Ok(Err(error)) if error.is_transient() => return without_quorum(None),
        Err(_elapsed) => return without_quorum(None),
        Ok(_) => {}
    }

    let status = client.call(
        Retry::Always,
        pb::StatusRequest {},
        |channel, request| async { MaintenanceClient::new(channel).status(request).await },
    );
    let status = match timeout(limit, status).await {
        Ok(Ok(status)) if status.is_learner => return without_quorum(Some(status)),
        Ok(Ok(status)) => Some(status),
        Ok(Err(error)) if error.code() != tonic::Code::Unavailable => None,
        _ => return without_quorum(None),
    };

    let request = pb::MemberListRequest::default();
    let list = client.call(Retry::Always, request, |channel, request| async {
        ClusterClient::new(channel).member_list(request).await
    });

    let has_leader = status.as_ref().is_none_or(|status| status.leader != 0);
    let ((quorum, read_time), list) = tokio::join!(
        time_quorum(client, has_leader, Instant::now() + limit),
        timeout(limit, list)
    );
    let members = list.ok().and_then(Result::ok).map(|list| list.members);
    GrpcReply {
        status,
        quorum,
        read_time,
        members: members.unwrap_or_default(),
    }
}
