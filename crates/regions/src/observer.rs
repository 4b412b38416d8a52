//! [`Observer`]: probes the gateways of all regions, and forms an opinion of each.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, ensure};
use axum::{body::Body, http::Request};
use catena_registry::{
    Change, Instance, ServiceName,
    channel::{ChannelOptions, HttpClient, Roots, TlsOptions},
};
use catena_util::task::join_all;
use futures_util::stream;
use tokio::time::{Instant, timeout};

use crate::{
    plan::{Plan, Region},
    snapshot::Vote,
};

/// The time between two probes, and the time limit of each.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// A region is down after this many misses among the last [`WINDOW`] probes. They need not be in a row,
/// because some probes succeed even if most packets are lost.
const MISSES: u32 = 3;
const WINDOW: u32 = 5;

/// The probes of one region.
#[derive(Clone, Debug, Default)]
struct History {
    /// A bit for each of the last probes, which is set for a miss. The lowest is the newest.
    misses: u32,
    /// The first success since the last miss.
    clean_since: Option<Instant>,
    vote: Option<Vote>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Observer(BTreeMap<String, History>);

impl Observer {
    /// Adds the result of a probe. Returns the vote if it has changed.
    pub(crate) fn record(
        &mut self,
        region: &str,
        is_success: bool,
        now: Instant,
        recover_after: Duration,
    ) -> Option<Vote> {
        let history = self.0.entry(region.to_owned()).or_default();
        let before = history.vote;
        history.misses = ((history.misses << 1) | u32::from(!is_success)) % (1 << WINDOW);
        history.clean_since = is_success.then(|| history.clean_since.unwrap_or(now));
        match history.clean_since {
            None if history.misses.count_ones() >= MISSES => history.vote = Some(Vote::Down),
            Some(since) if now - since >= recover_after => history.vote = Some(Vote::Up),
            None | Some(_) => {}
        }
        history.vote.filter(|_| history.vote != before)
    }

    pub(crate) fn votes(&self) -> BTreeMap<String, Vote> {
        self.0
            .iter()
            .filter_map(|(name, it)| Some((name.clone(), it.vote?)))
            .collect()
    }

    /// Probes each region once.
    pub(crate) async fn probe(&mut self, plan: &Plan, roots: &Roots) {
        self.0
            .retain(|name, _| plan.with_gateways().any(|it| it.name == *name));

        let probes = plan
            .with_gateways()
            .map(|it| probe(it, plan.probe.path(), roots));
        let results = join_all(Vec::from_iter(probes)).await;
        for (Region { name: region, .. }, result) in plan.with_gateways().zip(results) {
            let changed = self.record(
                region,
                result.is_ok(),
                Instant::now(),
                plan.probe.recover_after(),
            );

            match (changed, result) {
                (None, _) => {}
                (Some(_), Ok(())) => tracing::info!(region, "the probes of a region succeed"),
                (Some(_), Err(error)) => tracing::warn!(
                    region,
                    error = format!("{error:#}"),
                    "the probes of a region fail"
                ),
            }
        }
    }
}

/// Each probe opens a connection, as a new client does.
async fn probe(region: &Region, path: &str, roots: &Roots) -> Result<()> {
    let service = ServiceName::new(&region.name)?;
    let instance = Instance::new(
        service.clone(),
        &region.name,
        Vec::from_iter(region.endpoint()),
    );

    let options = ChannelOptions {
        health: None,
        tls: Some(TlsOptions {
            roots: roots.clone(),
            ..TlsOptions::default()
        }),
        connect_timeout: PROBE_INTERVAL,
        ..ChannelOptions::default()
    };

    let client = HttpClient::new(
        service,
        stream::iter([Change::fixed([instance])]),
        None,
        options,
    );

    let response = timeout(
        PROBE_INTERVAL,
        client.send(Request::get(path).body(Body::empty())?),
    );
    let status = response.await.context("no response")??.status();
    ensure!(status.is_success(), "GET {path} returned {status}");
    Ok(())
}
