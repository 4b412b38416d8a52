//! Reads and watches what decides about the keys in other layouts: the override of the instance, and
//! other services with the same name.

use std::future::ready;

use catena_client::{
    follow::WatchItem,
    pb::{KeyValueView, RangeRequest, WatchCreateRequest},
    request,
};
use catena_util::task::try_join_all;
use futures_util::{StreamExt, TryFutureExt, stream::BoxStream};
use tonic::Code;
use tracing::warn;

use super::{
    keys::{Failure, KeyWatches},
    task::RegistrationTask,
};
use crate::{
    Layout, layout,
    register::namesakes::{self, Namesakes},
};

/// The most keys that are read below a prefix, which may also hold a team's ordinary data.
const KEYS_MAX: i64 = 2000;

/// Keys that are read at one revision, and then watched.
#[derive(Default)]
struct Observation {
    /// 0 until the first read.
    revision: i64,
    watches: Vec<(WatchCreateRequest, KeyFilter)>,
}

/// Whether a change of a key is relevant.
type KeyFilter = fn(&KeyValueView) -> bool;

impl RegistrationTask {
    /// Updates `self.copies` from the store. Returns watches that report when to do so again.
    pub(super) async fn observe_copies(&mut self) -> Result<KeyWatches, Failure> {
        let mut observation = Observation::default();
        // Without the native key, a drained instance would vanish from the operator's list.
        let layouts = &self.options.layouts;
        if layouts.len() == 1 || !layouts.contains(&Layout::Native) {
            return Ok(KeyWatches::new());
        }

        let namespace = &self.store.namespace;
        let service = &self.instance.service;
        let key = layout::override_key(namespace, service, &self.instance.id);
        let stored = self
            .follow(request::get(key), |_| true, &mut observation)
            .await?;
        let stored = stored
            .first()
            .and_then(|kv| serde_json::from_slice(&kv.value).ok());
        self.copies.overridden = stored.unwrap_or_default();

        if let Some(own_label) = self.yields_without {
            let namesakes = Namesakes::new(namespace, service, own_label);
            self.copies.is_withdrawn = self.is_name_taken(&namesakes, &mut observation).await?;
        }

        let mut opening = Vec::new();
        for (request, is_relevant) in observation.watches {
            let watch = self.open_watch(request);
            opening.push(watch.map_ok(move |items| only_relevant(items, is_relevant)));
        }
        Ok(KeyWatches::from_iter(try_join_all(opening).await?))
    }

    async fn is_name_taken(
        &self,
        namesakes: &Namesakes,
        observation: &mut Observation,
    ) -> Result<bool, Failure> {
        let marker = request::get(namesakes.marker.clone());
        if !self.follow(marker, |_| true, observation).await?.is_empty() {
            return Ok(true);
        }

        let mut shared = Vec::new();
        for prefix in &namesakes.shared_prefixes {
            let range = request::get_prefix(prefix.clone());
            shared.extend(
                self.follow(range, namesakes::is_instance, observation)
                    .await?,
            );
        }
        let native = request::get_prefix(namesakes.native_prefix.clone());
        let native = self.read(native, observation).await?.unwrap_or_default();
        let Some(other) = namesakes.find(&native, &shared) else {
            return Ok(false);
        };

        warn!(
            service = %self.instance.service,
            key = %other.key.escape_ascii(),
            "another service has this name, so the built-in one leaves the layouts of other frameworks"
        );
        let marker = request::put(namesakes.marker.clone(), other.key.clone());
        match self.timeout.step(self.store.kv.put(marker)).await {
            Err(error) if error.code() != Code::PermissionDenied => Err(error.into()),
            Ok(_) | Err(_) => Ok(true),
        }
    }

    /// Reads a range, and prepares a watch for the keys that are relevant.
    async fn follow(
        &self,
        range: RangeRequest,
        is_relevant: KeyFilter,
        observation: &mut Observation,
    ) -> Result<Vec<KeyValueView>, Failure> {
        let Some(kvs) = self.read(range.clone(), observation).await? else {
            return Ok(Vec::new());
        };

        let watch = WatchCreateRequest {
            range_end: range.range_end,
            start_revision: observation.revision + 1,
            ..request::watch(range.key)
        };
        observation.watches.push((watch, is_relevant));
        Ok(kvs)
    }

    /// Returns `None` if the user may not read the range. A role that can only register must suffice.
    async fn read(
        &self,
        range: RangeRequest,
        observation: &mut Observation,
    ) -> Result<Option<Vec<KeyValueView>>, Failure> {
        let range = RangeRequest {
            revision: observation.revision,
            limit: KEYS_MAX,
            ..range
        };
        let response = match self.timeout.step(self.store.kv.range(range)).await {
            Err(error) if error.code() == Code::PermissionDenied => return Ok(None),
            response => response?,
        };

        if observation.revision == 0 {
            observation.revision = response.header.unwrap_or_default().revision;
        }
        Ok(Some(response.kvs.iter().map(|kv| kv.view()).collect()))
    }
}

fn only_relevant(
    items: BoxStream<'static, WatchItem>,
    is_relevant: KeyFilter,
) -> BoxStream<'static, WatchItem> {
    let relevant = items.filter(move |item| {
        let WatchItem::Response(response) = item else {
            return ready(true);
        };
        let mut keys = response.events.iter().filter_map(|event| event.kv());
        ready(keys.any(|kv| is_relevant(&kv.view())))
    });
    relevant.boxed()
}
