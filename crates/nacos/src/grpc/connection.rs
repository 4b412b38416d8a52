//! [`Connection`]: the stream of a client, and everything that ends with it.

use std::{
    collections::{BTreeMap, HashMap},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use catena_app::{
    Identity,
    auth::{TOKEN_EXPIRED, TOKEN_INVALID},
    instance_id,
};
use catena_config::NACOS_LISTENER;
use catena_registry::Ulid;
use catena_util::now_ms;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, MissedTickBehavior, interval_at, timeout},
};
use tonic::Streaming;

use super::{
    config::{Document, DocumentSubscription},
    leased_keys::Claim,
    listeners::ListenerRecords,
    naming::ServiceSubscription,
    payload::{Fields, Payload, given},
    state::{CONNECTIONS_MAX, State},
};
use crate::{
    config::{Client, parse_address},
    naming::Service,
};

/// The interval of the checks whether a client is alive. Idle clients send a request as often.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// After this many checks without a message, the client is asked for one. It loses its connection
/// after two more: 20 to 25 seconds after its last message. The checks are counted, and not the
/// time, so that a gateway that was paused itself keeps its clients.
const SILENT_CHECKS_MAX: u32 = 3;

/// The time limit for the first message of a stream.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The beginning of the labels that a program gives its connections.
const LABEL_PREFIX: &str = "app_";

/// A client with an open stream.
pub(super) struct Connection {
    pub(super) client: Arc<Client>,
    pub(super) outbox: Outbox,
    /// The epoch and the time of the client's registrations.
    pub(super) epoch: (Ulid, u64),
    pub(super) registrations: Mutex<HashMap<Service, Vec<Claim>>>,
    /// The subscriptions, by service and clusters.
    pub(super) services: Mutex<HashMap<(Service, String), ServiceSubscription>>,
    pub(super) documents: Mutex<HashMap<Document, DocumentSubscription>>,
    pub(super) records: Arc<ListenerRecords>,
    /// The last token that was accepted, until it expires.
    pub(super) token: Mutex<Option<String>>,
    /// The identity in the last valid token, also after that has expired.
    pub(super) identity: watch::Sender<Option<Identity>>,
    /// Whether a registration or a subscription was refused because its token had expired.
    pub(super) has_missed_request: AtomicBool,
    silent_checks: AtomicU32,
}

/// Sends pushes to a client.
///
/// The stream is reliable, so acknowledgements only show that the client is alive.
#[derive(Clone)]
pub(super) struct Outbox(pub(super) mpsc::Sender<Payload>);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SetupRequest {
    labels: Option<BTreeMap<String, Option<String>>>,
    ability_table: Option<Value>,
}

impl Outbox {
    /// Waits until the client can take a push, and then calls `fields`. So a slow client skips states
    /// that are outdated. Nothing is sent if `fields` returns `None`.
    pub(super) async fn push(&self, kind: &str, fields: impl FnOnce() -> Option<Fields>) {
        if let Ok(permit) = self.0.reserve().await
            && let Some(fields) = fields()
        {
            permit.send(Payload::push(kind, push_id(), fields));
        }
    }

    /// Sends a push, unless earlier ones are waiting for the client.
    fn try_push(&self, kind: &str, fields: Fields) {
        let _full = self.0.try_send(Payload::push(kind, push_id(), fields));
    }
}

fn push_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Relaxed)
}

impl Connection {
    fn new(peer: SocketAddr, reported_ip: &str, setup: SetupRequest, outbox: Outbox) -> Self {
        let address = parse_address(reported_ip).unwrap_or(peer.ip().to_canonical());
        let id = format!(
            "{NACOS_LISTENER}{}",
            instance_id(&format!("{address}-{}", peer.port()))
        );
        let mut client = Client {
            address: Some(address),
            id: Some(id.clone()),
            ..Client::default()
        };

        for (name, value) in setup.labels.unwrap_or_default() {
            if name.eq_ignore_ascii_case("vipserver-tag") {
                client.tag = given(value);
            } else if let Some((name, value)) = name.strip_prefix(LABEL_PREFIX).zip(value) {
                client.labels.insert(name.to_owned(), value);
            }
        }

        Self {
            client: Arc::new(client),
            outbox,
            epoch: (Ulid::generate(), now_ms().unsigned_abs()),
            registrations: Mutex::default(),
            services: Mutex::default(),
            documents: Mutex::default(),
            records: Arc::new(ListenerRecords::new(id)),
            token: Mutex::default(),
            identity: watch::Sender::new(None),
            has_missed_request: AtomicBool::new(false),
            silent_checks: AtomicU32::new(0),
        }
    }

    /// Records that the client has sent a message.
    pub(super) fn mark_alive(&self) {
        self.silent_checks.store(0, Relaxed);
    }

    /// Returns whether the connection may stay open.
    async fn check(&self, state: &State) -> bool {
        let silent_checks = self.silent_checks.fetch_add(1, Relaxed) + 1;
        if silent_checks == SILENT_CHECKS_MAX {
            self.outbox
                .try_push("ClientDetectionRequest", Fields::default());
        }
        silent_checks < SILENT_CHECKS_MAX + 2
            && !self.must_start_again(state)
            && !self.is_revoked(state).await
    }

    /// Whether the client must connect again, so that it repeats a refused request. Tokens expire while
    /// the store is down, and the client for Go sends its instances only once on each connection.
    fn must_start_again(&self, state: &State) -> bool {
        state.app.registry().is_store_up()
            && self.has_missed_request.swap(false, Relaxed)
            && self.registrations.lock().is_empty()
    }

    /// Waits until the last valid token is revoked.
    async fn wait_until_revoked(&self, state: &State) {
        let mut identities = self.identity.subscribe();
        loop {
            let identity = identities.borrow_and_update().clone();
            let revoked = async {
                match state.guard.as_ref().zip(identity) {
                    Some((guard, identity)) => {
                        guard.authenticator.wait_until_revoked(&identity).await
                    }
                    None => std::future::pending().await,
                }
            };

            tokio::select! {
                biased;
                _ = identities.changed() => {}
                () = revoked => return,
            }
        }
    }

    /// Whether the last token has been revoked, or has lost its key.
    async fn is_revoked(&self, state: &State) -> bool {
        let token = self.token.lock().clone();
        let Some((guard, token)) = state.guard.as_ref().zip(token) else {
            return false;
        };
        let Err(error) = guard.authenticator.verify(&token).await else {
            return false;
        };
        // A client that only stays registered sends no new token. It must keep its connection when the
        // key of its expired token is deleted.
        if error.is(&TOKEN_EXPIRED) {
            self.token.lock().take_if(|last| *last == token);
        }
        error.is(&TOKEN_INVALID)
    }
}

/// The entry of a connection in [`State::connections`], which is removed when this value is dropped.
struct Entry {
    state: Arc<State>,
    peer: SocketAddr,
    connection: Arc<Connection>,
}

impl Drop for Entry {
    fn drop(&mut self) {
        let mut connections = self.state.connections.lock();
        let current = connections.get(&self.peer);
        // A new connection can have the same address.
        if current.is_some_and(|current| Arc::ptr_eq(current, &self.connection)) {
            connections.remove(&self.peer);
        }
    }
}

/// Who has ended a stream.
pub(super) enum EndedBy {
    Client,
    Gateway,
}

/// Serves a stream until its client has gone, or must go.
pub(super) async fn serve(
    state: Arc<State>,
    peer: SocketAddr,
    mut messages: Streaming<Payload>,
    outbox: Outbox,
) -> EndedBy {
    let Ok(Ok(Some(first))) = timeout(SETUP_TIMEOUT, messages.message()).await else {
        return EndedBy::Gateway;
    };
    let Some(entry) = set_up(state, peer, &first, outbox) else {
        return EndedBy::Gateway;
    };

    let Entry {
        state, connection, ..
    } = &entry;
    let mut checks = interval_at(Instant::now() + CHECK_INTERVAL, CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        tokio::select! {
            message = messages.message() => match message {
                Ok(Some(_acknowledgement)) => connection.mark_alive(),
                Ok(None) | Err(_) => return EndedBy::Client,
            },
            () = connection.wait_until_revoked(state) => {
                tracing::info!(%peer, "closing the connection of a Nacos client whose token is revoked");
                return EndedBy::Gateway;
            },
            _ = checks.tick() => if !connection.check(state).await {
                tracing::info!(%peer, "closing the connection of a Nacos client that is silent, or whose token is no longer valid");
                return EndedBy::Gateway;
            },
        }
    }
}

/// Handles the first message of a stream. `None` if it is refused.
fn set_up(state: Arc<State>, peer: SocketAddr, first: &Payload, outbox: Outbox) -> Option<Entry> {
    let is_setup = first.kind() == "ConnectionSetupRequest";
    let setup: SetupRequest = first.parse().ok().filter(|_| is_setup)?;
    let negotiates = setup.ability_table.is_some();
    let connection = Arc::new(Connection::new(peer, first.client_ip(), setup, outbox));
    {
        let mut connections = state.connections.lock();
        if connections.len() >= CONNECTIONS_MAX {
            return None;
        }
        connections.insert(peer, connection.clone());
    }

    if negotiates {
        let abilities =
            json!({"supportPersistentInstanceByGrpc": true, "fuzzyWatch": false, "lock": false});
        let fields = Fields::default().with("abilityTable", abilities);
        connection.outbox.try_push("SetupAckRequest", fields);
    }

    Some(Entry {
        state,
        peer,
        connection,
    })
}
