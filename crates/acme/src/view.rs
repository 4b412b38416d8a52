//! [`View`]: a gateway's copy of the records, which a watch keeps current.

use std::{collections::BTreeMap, sync::Arc};

use catena_client::{
    Error, Result, Watcher,
    follow::{Follower, async_trait},
    pb::{Event, KeyValueView, RangeRequest, WatchCreateRequest},
    request,
};
use catena_tls::HostCertificates;
use parking_lot::Mutex;

use crate::{
    decide::Issued,
    records::{CERTIFICATES, Certificate, ORDERS, Order, Records},
};

/// The records of a host. The revision of a missing key is 0.
#[derive(Clone, Default)]
pub(crate) struct Stored {
    pub(crate) issued: Option<Issued>,
    pub(crate) certificate_revision: i64,
    pub(crate) order: Order,
    pub(crate) order_revision: i64,
}

/// Clones share the state. It can be out of date, so each write compares revisions.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) records: Arc<Records>,
    /// A deleted certificate is presented until a new one replaces it.
    pub(crate) certificates: HostCertificates,
    hosts: Arc<Mutex<BTreeMap<String, Stored>>>,
}

impl View {
    pub(crate) fn new(records: Records) -> Self {
        Self {
            records: Arc::new(records),
            certificates: HostCertificates::default(),
            hosts: Arc::default(),
        }
    }

    pub(crate) fn get(&self, host: &str) -> Stored {
        self.hosts.lock().get(host).cloned().unwrap_or_default()
    }

    /// Reads all records, also without a quorum. Returns the revision.
    pub(crate) async fn load(&self) -> Result<i64> {
        let all = RangeRequest {
            serializable: true,
            ..request::get_prefix(self.records.prefix.clone())
        };
        let response = self.records.kv.range(all).await?;
        let mut hosts = BTreeMap::new();
        for found in &response.kvs {
            self.update(&mut hosts, &found.view());
        }
        *self.hosts.lock() = hosts;
        Ok(response.header.unwrap_or_default().revision)
    }

    fn update(&self, hosts: &mut BTreeMap<String, Stored>, record: &KeyValueView) {
        let key = String::from_utf8_lossy(&record.key);
        let name = key.strip_prefix(&self.records.prefix).unwrap_or_default();
        let is_deleted = record.version == 0;
        let revision = if is_deleted { 0 } else { record.mod_revision };
        if let Some(host) = name.strip_prefix(CERTIFICATES) {
            let stored = hosts.entry(host.to_owned()).or_default();
            stored.issued = self.present(host, &record.value);
            stored.certificate_revision = revision;
        } else if let Some(host) = name.strip_prefix(ORDERS) {
            let stored = hosts.entry(host.to_owned()).or_default();
            stored.order = serde_json::from_slice(&record.value).unwrap_or_default();
            stored.order_revision = revision;
        }
    }

    /// Uses a certificate for new connections. `None` if the value is no certificate.
    fn present(&self, host: &str, value: &[u8]) -> Option<Issued> {
        let Certificate { chain, key } = serde_json::from_slice(value).ok()?;
        let valid = catena_tls::lifetime(&chain)?;

        let installed = self.install(host, &chain, &key);
        if let Err(error) = &installed {
            tracing::error!(host, %error, "cannot use a certificate: all gateways need the same \
                --config-keys");
        }

        Some(Issued {
            valid,
            is_readable: installed.is_ok(),
        })
    }

    fn install(&self, host: &str, chain: &str, sealed_key: &str) -> Result<(), crate::Error> {
        let key = self.records.unseal(host, sealed_key)?;
        Ok(self.certificates.insert(host, chain, &key)?)
    }
}

#[async_trait]
impl Follower for View {
    async fn start(&mut self) -> Result<Watcher> {
        let watch = WatchCreateRequest {
            start_revision: self.load().await? + 1,
            ..request::watch_prefix(self.records.prefix.clone())
        };
        self.records.kv.watch(watch).await
    }

    async fn apply(&mut self, events: Vec<Event>) -> Result<()> {
        for record in events.iter().filter_map(Event::kv) {
            self.update(&mut self.hosts.lock(), &record.view());
        }
        Ok(())
    }

    fn report(&mut self, error: &Error) {
        if !error.is_transient() {
            tracing::warn!(%error, prefix = self.records.prefix, "cannot follow the certificates in the store");
        }
    }
}
