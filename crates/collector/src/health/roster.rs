//! [`Roster`]: the services that should be running.
//!
//! The registry forgets a service with its last instance, so collectors keep a key for each service
//! that they have seen up. Its value names the machines on which the service was last up.
//!
//! Only an operator deletes the key. An orderly shutdown does not, because a restart begins in the same
//! way, and the start that follows may fail.
//!
//! A built-in service is no longer expected once the gateways leave it out, until it is up again.
//!
//! Services of other frameworks have their keys below a prefix of their own. They have no namespace, so
//! `default` expects all of them, and any other namespace those that its routes call.
//!
//! Gateways are not registered. Each has a record with a lease in the configuration centre, which
//! stands for its registration here.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use catena_app::{App, module::Offer};
use catena_client::{
    Kv, Result,
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_data::now_ms;
use catena_registry::{Registry, ServiceName, Status, layout::overrides_prefix};
use tokio::{time::timeout, try_join};
use tonic::Code;

use super::{
    Check,
    listing::{GATEWAY, Keys, Listing, drop_omitted},
    services::{self, ReadError},
};
use crate::{KEY_ROOT, directory::Directory};

/// How soon a new service of another framework is noticed, if only a search of the store finds it.
const SEARCH_AGE_MAX: Duration = Duration::from_secs(60);

fn foreign_prefix(namespace: &str) -> String {
    format!("/{KEY_ROOT}/v1/{namespace}/foreign-services/")
}

/// Adds a service to the roster, for collectors that cannot find it by themselves.
pub async fn expect_service(kv: &dyn Kv, namespace: &str, name: &ServiceName) -> Result<()> {
    let key = format!("{}{name}", foreign_prefix(namespace));
    kv.put(request::put(key, "an unknown machine"))
        .await
        .map(drop)
}

/// The keys of the roster, of the registry and of the gateways.
#[derive(Clone)]
pub(crate) struct Roster {
    kv: Arc<dyn Kv>,
    prefix: String,
    foreign_prefix: String,
    registry_prefix: String,
    gateway_prefix: String,
    omitted_key: String,
    routed_key: String,
    overrides_prefix: String,
    registry: Registry,
    expects_all_layouts: bool,
}

impl Roster {
    pub(crate) fn new(app: &App) -> Self {
        let namespace = app.namespace();
        Self {
            kv: app.kv(),
            prefix: format!("/{KEY_ROOT}/v1/{namespace}/services/"),
            foreign_prefix: foreign_prefix(namespace),
            registry_prefix: format!("/registry/v1/{namespace}/"),
            gateway_prefix: format!("/config-listener/v1/{namespace}/{GATEWAY}/"),
            omitted_key: Offer::omitted_key(namespace),
            routed_key: Offer::routed_key(namespace),
            overrides_prefix: overrides_prefix(namespace),
            registry: app.registry(),
            expects_all_layouts: namespace == "default",
        }
    }

    /// Removes a service, until an instance of it is up again. Returns whether it was in the roster.
    pub(crate) async fn forget(&self, service: &str) -> Result<bool> {
        let mut deleted = 0;
        for prefix in [&self.prefix, &self.foreign_prefix] {
            let delete = request::delete(format!("{prefix}{service}"));
            deleted += self.kv.delete_range(delete).await?.deleted;
        }
        Ok(deleted > 0)
    }

    /// Whether an instance of the service is up.
    pub(crate) async fn is_up(&self, service: &str) -> catena_registry::Result<bool> {
        let found = self.read().await?.services.remove(service);
        Ok(found.is_some_and(|service| service.statuses().any(|status| status == Status::Up)))
    }

    /// One check for each service, or one without a subject if the store does not answer within `limit`.
    pub(crate) async fn checks(&self, limit: Duration) -> Vec<Check> {
        services::checks(self.read_within(limit).await)
    }

    /// Like [`checks`](Self::checks), and adds the services that are up to the roster, and all
    /// instances to `directory`.
    pub(crate) async fn check_and_record(
        &self,
        directory: &Directory,
        limit: Duration,
    ) -> Vec<Check> {
        let mut listing = self.read_within(limit).await;
        if let Ok(listing) = &mut listing {
            directory.update(listing.registered.drain(..), now_ms());
            // The checks of the store report a store that takes no writes.
            let _repeated_later = timeout(limit, self.record(listing)).await;
        }
        services::checks(listing)
    }

    async fn read_within(&self, limit: Duration) -> std::result::Result<Listing, ReadError> {
        match timeout(limit, self.read()).await {
            Ok(listing) => Ok(listing?),
            Err(_elapsed) => Err(ReadError::Timeout),
        }
    }

    async fn read(&self) -> catena_registry::Result<Listing> {
        let (mut roster, native, registry, gateways, omitted, routed, overrides) = try_join!(
            self.below(&self.foreign_prefix),
            self.below(&self.prefix),
            self.below(&self.registry_prefix),
            self.below_if_allowed(&self.gateway_prefix),
            self.below_if_allowed(&self.omitted_key),
            self.below_if_allowed(&self.routed_key),
            self.below_if_allowed(&self.overrides_prefix)
        )?;
        roster.extend(native);
        for (_, omitted) in omitted.iter().flatten() {
            drop_omitted(&mut roster, omitted);
        }

        let mut listing = Listing::new(roster, registry, gateways);
        listing.apply_overrides(&overrides.unwrap_or_default());
        for (_, routed) in routed.iter().flatten() {
            listing.expect(String::from_utf8_lossy(&routed.value).split_terminator(','));
        }
        self.add_other_layouts(&mut listing).await?;
        listing.separate_namesakes();
        Ok(listing)
    }

    /// Adds the instances of the services that have none in the native layout.
    async fn add_other_layouts(&self, listing: &mut Listing) -> catena_registry::Result<()> {
        let expected = listing.services.keys();
        let mut names: BTreeSet<_> = expected
            .filter_map(|name| ServiceName::lenient(name).ok())
            .collect();
        if self.expects_all_layouts {
            names.extend(self.registry.service_names(SEARCH_AGE_MAX).await?);
        }
        names.retain(|name| name.as_str() != GATEWAY && !listing.has_instances(name.as_str()));
        if names.is_empty() {
            return Ok(());
        }

        for instance in self
            .registry
            .stored_instances_of(&Vec::from_iter(names))
            .await?
        {
            listing.add_foreign(&instance);
        }
        Ok(())
    }

    async fn below_if_allowed(&self, prefix: &str) -> Result<Option<Keys>> {
        match self.below(prefix).await {
            Err(error) if error.code() == Code::PermissionDenied => Ok(None),
            found => found.map(Some),
        }
    }

    async fn below(&self, prefix: &str) -> Result<Keys> {
        let range = request::get_prefix(prefix.to_owned());
        let found = self.kv.range(range).await?;

        let mut keys = Vec::new();
        for encoded in &found.kvs {
            let kv = encoded.view();
            if let Some(rest) = kv.key.get(prefix.len()..)
                && let Ok(rest) = str::from_utf8(rest)
            {
                keys.push((rest.to_owned(), kv));
            }
        }
        Ok(keys)
    }

    /// Writes the machines of the services that are up, where they have changed.
    async fn record(&self, listing: &Listing) -> Result<()> {
        for (name, service) in &listing.services {
            let Some(update) = service.roster_update() else {
                continue;
            };

            let (prefix, other_prefix) = if update.witness.is_some() {
                (&self.prefix, &self.foreign_prefix)
            } else {
                (&self.foreign_prefix, &self.prefix)
            };

            // A collector that is behind must not bring back a service that was removed since.
            let is_current = update
                .witness
                .map(|(key, revision)| request::modified_at(key, revision));
            let put = request::put(format!("{prefix}{name}"), update.machines);
            let delete = request::delete(format!("{other_prefix}{name}"));
            let txn = TxnRequest {
                compare: Vec::from_iter(is_current),
                success: vec![put.op(), delete.op()],
                failure: Vec::new(),
            };
            self.kv.txn(txn).await?;
        }
        Ok(())
    }
}
