//! The client side of the transport: finds the connection for each call.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_runtime::{BoxFuture, Duplex, NetError, Network, Runtime};
use catena_tls::TlsContext;
use parking_lot::Mutex;

use super::{
    AddressBook,
    dial::is_refused,
    incarnations::Incarnations,
    peer_connection::{PeerConnection, TrafficClass},
};
use crate::{
    ClusterLevel, Config, ExpectedMember, Introducer, Observer, StartError,
    data_dir::{DataDirPaths, identity::Identity},
};

/// Connects to the other members when they are called.
pub struct Transport {
    pub(super) shared: Arc<TransportShared>,
    connections: Mutex<BTreeMap<(u64, TrafficClass), PeerConnection>>,
}

/// Shared by the connections and the server.
pub(super) struct TransportShared {
    pub(super) runtime: Runtime,
    pub(super) identity: Identity,
    pub(super) expected: ExpectedMember,
    pub(super) addresses: AddressBook,
    pub(super) tls: TlsContext,
    pub(super) level: ClusterLevel,
    pub(super) incarnations: Incarnations,
    pub(super) introducer: Introducer,
    /// Whether the data directory was created from a snapshot file.
    pub(super) is_restored: bool,
    pub(super) handshakes: HandshakeCounts,
    pub(super) observer: Arc<dyn Observer>,
}

/// The number of handshakes with each member, in either direction. A new handshake shows that the
/// member is reachable again.
#[derive(Default)]
pub(super) struct HandshakeCounts(Mutex<BTreeMap<u64, u64>>);

impl HandshakeCounts {
    pub(super) fn of(&self, id: u64) -> u64 {
        self.0.lock().get(&id).copied().unwrap_or(0)
    }

    pub(super) fn count(&self, id: u64) {
        *self.0.lock().entry(id).or_default() += 1;
    }
}

impl Transport {
    /// Creates the transport of the member with these settings.
    pub fn new(runtime: Runtime, config: &Config) -> Result<Arc<Self>, StartError> {
        let paths = DataDirPaths::new(&config.data_dir);
        let incarnations = Incarnations::open(runtime.disk.clone(), paths.peers())?;
        let is_restored = runtime.disk.exists(&paths.restored());
        Ok(Arc::new(Self {
            shared: Arc::new(TransportShared {
                runtime,
                identity: config.identity,
                expected: config.expected.clone().unwrap_or_default(),
                addresses: config.addresses.clone(),
                tls: config.tls.clone(),
                level: config.level.clone(),
                incarnations,
                introducer: config.introducer.clone(),
                is_restored,
                handshakes: HandshakeCounts::default(),
                observer: config.observer.clone(),
            }),
            connections: Mutex::default(),
        }))
    }

    fn connection(&self, to: u64, class: TrafficClass) -> PeerConnection {
        let mut connections = self.connections.lock();
        let connection = connections
            .entry((to, class))
            .or_insert_with(|| PeerConnection::new(self.shared.clone(), to));
        connection.clone()
    }
}

impl Network for Transport {
    fn call(
        &self,
        to: u64,
        method: u32,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Bytes, NetError>> {
        let connection = self.connection(to, TrafficClass::of(method));
        Box::pin(async move { connection.call(method, body, timeout).await })
    }

    fn stream(&self, to: u64, method: u32) -> BoxFuture<'_, Result<Duplex, NetError>> {
        let connection = self.connection(to, TrafficClass::of(method));
        Box::pin(async move { connection.stream(method).await })
    }

    fn is_port_closed(&self, to: u64) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let urls = self.shared.addresses.urls(to);
            for url in &urls {
                if !is_refused(url).await {
                    return false;
                }
            }
            !urls.is_empty()
        })
    }
}
