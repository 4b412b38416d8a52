//! [`RemoteProbe`]: asks the members of a store in other processes, on their client ports.
//!
//! It asks all endpoints, and then the remaining members at the URLs that they advertise. Each is asked
//! in two ways: a port may serve only gRPC, and without a quorum no password is accepted, but `/metrics`
//! needs none.

use std::{collections::BTreeMap, time::Duration};

use catena_api::etcd::etcdserverpb::{
    cluster_client::ClusterClient, maintenance_client::MaintenanceClient,
};
use catena_client::{Remote, Retry, pb};
use catena_collector::health::{Answer, Contact, MemberState, Quorum, StoreState};
use catena_text::without_user;
use catena_util::task::join_all;
use tokio::time::{Instant, timeout_at};

use super::probe::{member_state, read_quorum};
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

/// What one URL has answered.
struct Reply {
    url: String,
    contact: Contact,
    quorum: Quorum,
    members: Vec<pb::Member>,
}

impl Reply {
    fn id(&self) -> Option<u64> {
        match &self.contact {
            Contact::Answers(answer) => answer.id,
            _ => None,
        }
    }

    fn is_at_url_of(&self, member: &pb::Member) -> bool {
        let is_same = |url: &String| url.trim_end_matches('/') == self.url.trim_end_matches('/');
        member.client_urls.iter().any(is_same)
    }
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

    /// Asks all members within `limit`.
    pub(crate) async fn read(&mut self, limit: Duration) -> StoreState {
        let (begun, mut unused) = (Instant::now(), std::mem::take(&mut self.clients));
        let endpoints = Vec::from_iter(self.store.endpoints.iter().map(|it| without_user(it)));
        let mut replies = self
            .ask(endpoints, &mut unused, begun + limit * 2 / 3)
            .await;
        // A member without a quorum may have an outdated list.
        let lists = replies.iter().filter(|it| !it.members.is_empty());
        if let Some(best) = lists.max_by(|a, b| a.quorum.cmp(&b.quorum)) {
            self.members.clone_from(&best.members);
            self.members.sort_by(|a, b| a.name.cmp(&b.name));
        }
        let others = self
            .members
            .iter()
            .filter(|it| find(&replies, it).is_none());
        let others = Vec::from_iter(others.filter_map(|it| self.usable_url(it).cloned()));
        replies.extend(self.ask(others, &mut unused, begun + limit).await);
        let quorum = match replies.iter().map(|it| it.quorum.clone()).max() {
            None | Some(Quorum::Unknown) => read_quorum(&self.client, true, begun + limit).await,
            Some(quorum) => quorum,
        };
        if self.members.is_empty() {
            let member = |reply: Reply| MemberState {
                name: None,
                address: reply.url,
                is_learner: false,
                contact: reply.contact,
            };
            return StoreState {
                quorum,
                members: replies.into_iter().map(member).collect(),
                ..StoreState::default()
            };
        }
        // A member gets its URLs when it first starts.
        let has_all_urls = self.members.iter().all(|it| !it.client_urls.is_empty());
        let stray = |reply: &Reply| match &reply.contact {
            _ if !has_all_urls => None,
            Contact::Fails(error) if !self.members.iter().any(|it| reply.is_at_url_of(it)) => {
                Some((reply.url.clone(), error.clone()))
            }
            _ => None,
        };
        StoreState {
            quorum,
            members: Vec::from_iter(self.members.iter().map(|it| judge(it, &replies))),
            stray_endpoints: replies.iter().filter_map(stray).collect(),
            split: find_split(&replies),
        }
    }

    /// A password that the endpoints protect with TLS is not sent without it.
    fn usable_url<'a>(&self, member: &'a pb::Member) -> Option<&'a String> {
        let mut urls = member.client_urls.iter();
        urls.find(|url| member_url(url).is_some_and(|it| it.is_tls == self.store.uses_tls()))
    }

    /// `known` has the clients of the last reading.
    async fn ask(
        &mut self,
        urls: Vec<String>,
        known: &mut BTreeMap<String, Remote>,
        deadline: Instant,
    ) -> Vec<Reply> {
        let mut endpoints = self.store.endpoints.iter();
        let user = endpoints.find_map(|it| Some(it.split_once("://")?.1.rsplit_once('@')?.0));
        let separator = user.map_or("://".to_owned(), |user| format!("://{user}@"));
        let mut replies = Vec::new();
        for url in urls {
            let member = self.store.member(&url.replacen("://", &separator, 1));
            let client = known.remove(&url).or_else(|| member.connect().ok());
            self.clients
                .extend(client.clone().map(|it| (url.clone(), it)));
            replies.push(ask(url, member, client, deadline));
        }
        join_all(replies).await
    }
}

/// Two URLs with a quorum each, of which one does not count the other as a member.
fn find_split(replies: &[Reply]) -> Option<[String; 2]> {
    let serving = || {
        replies
            .iter()
            .filter(|reply| reply.quorum == Quorum::Confirmed && !reply.members.is_empty())
    };
    serving().find_map(|one| {
        let id = one.id()?;
        let other = serving().find(|other| other.members.iter().all(|member| member.id != id))?;
        Some([one.url.clone(), other.url.clone()])
    })
}

/// The reply of a member, or else the failure at one of its URLs.
fn find<'a>(replies: &'a [Reply], member: &pb::Member) -> Option<&'a Reply> {
    let own = replies.iter().find(|it| it.id() == Some(member.id));
    own.or_else(|| {
        replies
            .iter()
            .find(|it| it.id().is_none() && it.is_at_url_of(member))
    })
}

fn judge(member: &pb::Member, replies: &[Reply]) -> MemberState {
    let advertised = member.client_urls.first().map(String::as_str);
    let (address, contact) = match find(replies, member) {
        Some(reply) => (Some(reply.url.as_str()), reply.contact.clone()),
        None if advertised.is_none() => (
            None,
            Contact::Fails("it has never joined this cluster".to_owned()),
        ),
        None => {
            let reason =
                "that URL leads to another member, or has another scheme than the endpoints";
            (advertised, Contact::Impossible(reason))
        }
    };
    member_state(member, address, contact)
}

async fn ask(url: String, member: RemoteStore, client: Option<Remote>, deadline: Instant) -> Reply {
    let Some(client) = client else {
        return Reply {
            url,
            // As with `--cert <(…)`.
            contact: Contact::Impossible("the TLS files cannot be read again"),
            quorum: Quorum::Unknown,
            members: Vec::new(),
        };
    };
    let metrics = async {
        let url = member_url(&url).ok_or_else(|| NO_ANSWER.to_owned())?;
        match timeout_at(deadline, get(format!("{url}/metrics"), &member.tls)).await {
            Ok(Ok(response)) if response.status == 200 => Ok(Answer::from_metrics(&response.body)),
            Ok(Ok(response)) => Err(format!("/metrics has the status {}", response.status)),
            Ok(Err(error)) => Err(format!("{error:#}")),
            Err(_elapsed) => Err(NO_ANSWER.to_owned()),
        }
    };
    let (metrics, (status, quorum, members)) =
        tokio::join!(metrics, ask_by_grpc(&client, deadline));
    let contact = match (metrics, status) {
        (metrics, Some(status)) => {
            Contact::Answers(with_status(metrics.unwrap_or_default(), &status))
        }
        (Ok(answer), None) if answer.id.is_some() => Contact::Answers(answer),
        _ if quorum > Quorum::Lost => Contact::Answers(Answer::default()),
        (Ok(_), None) => Contact::Fails("another program listens there".to_owned()),
        (Err(error), None) => Contact::Fails(error),
    };
    Reply {
        url,
        contact,
        quorum,
        members,
    }
}

async fn ask_by_grpc(
    client: &Remote,
    deadline: Instant,
) -> (Option<pb::StatusResponse>, Quorum, Vec<pb::Member>) {
    let status = client.call(
        Retry::Always,
        pb::StatusRequest {},
        |channel, request| async { MaintenanceClient::new(channel).status(request).await },
    );
    let status = match timeout_at(deadline, status).await {
        Ok(Ok(status)) if status.is_learner => return (Some(status), Quorum::Lost, Vec::new()),
        Ok(Ok(status)) => Some(status),
        Ok(Err(error)) if error.code() != tonic::Code::Unavailable => None,
        _ => return (None, Quorum::Lost, Vec::new()),
    };
    let request = pb::MemberListRequest::default();
    let list = client.call(Retry::Always, request, |channel, request| async {
        ClusterClient::new(channel).member_list(request).await
    });
    let has_leader = status.as_ref().is_none_or(|it| it.leader != 0);
    let (quorum, list) = tokio::join!(
        read_quorum(client, has_leader, deadline),
        timeout_at(deadline, list)
    );
    let members = list.ok().and_then(Result::ok).map(|it| it.members);
    (status, quorum, members.unwrap_or_default())
}

fn with_status(answer: Answer, status: &pb::StatusResponse) -> Answer {
    let id = status.header.as_ref().map(|it| it.member_id);
    let alarms = |kind: &'static str| status.errors.iter().filter(move |it| it.contains(kind));
    let own = format!("memberID:{} ", id.unwrap_or_default());
    Answer {
        id,
        has_leader: Some(status.leader != 0),
        is_leader: id == Some(status.leader),
        is_full: alarms("alarm:NOSPACE").next().is_some(),
        is_corrupt: alarms("alarm:CORRUPT").any(|it| it.contains(&own)),
        quota: match status.db_size_quota {
            // A negative quota is no limit. Before 3.6, etcd has its quota only in its metrics.
            ..0 => None,
            0 => answer.quota,
            quota => Some((status.db_size as f64, quota as f64)),
        },
        ..answer
    }
}
