//! [`Exchange`]: the task that exchanges the demand with other gateways.
//!
//! Each gateway has a key below `/limits/v1/{namespace}/` with its [`Report`]. The key has a lease,
//! so the share of a gateway that was killed goes to the others.
//!
//! A gateway first calculates its shares from the reports in the store, including its own report,
//! and then publishes its new demand. So the other gateways reduce their shares before its own
//! share grows.

use std::{collections::BTreeMap, mem, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use catena_client::{Kv, Result, Session, SessionOptions, pb::PutRequest, request};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_util::sync::CancellationToken;

use super::{Demand, SharedLimit};

/// Interval between two exchanges.
const INTERVAL: Duration = Duration::from_millis(500);

/// The TTL of a report. The share of a gateway that was killed is unused for this time.
const TTL_SECS: i64 = 5;

/// Time limit for the store to delete the report when the gateway stops.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// The relative change after which demand is published again. Each publication costs the store a
/// log entry.
const CHANGE_MIN: f64 = 0.2;

/// The shared limits that are in effect.
pub(crate) type SharedLimits = Arc<ArcSwap<Vec<Arc<SharedLimit>>>>;

/// The demand at a gateway, by the name of the limit. It is stored as JSON.
type Report = BTreeMap<String, Demand>;

/// Exchanges the demand with other gateways.
pub(crate) struct Exchange {
    kv: Arc<dyn Kv>,
    limits: SharedLimits,
    /// The common prefix of all reports.
    prefix: String,
    /// The key of this gateway's report.
    key: String,
    /// The lease of the key, while there are shared limits.
    session: Option<Session>,
    last_measured: Instant,
}

impl Exchange {
    pub(crate) fn new(kv: Arc<dyn Kv>, namespace: &str, limits: SharedLimits) -> Self {
        let prefix = format!("/limits/v1/{namespace}/");
        Self {
            kv,
            limits,
            key: format!("{prefix}{:016x}", rand::random::<u64>()),
            prefix,
            session: None,
            last_measured: Instant::now(),
        }
    }

    /// Runs until `closing` is cancelled, and deletes the report.
    pub(crate) async fn run(mut self, closing: CancellationToken) {
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_working = true;
        loop {
            let exchange = async {
                ticks.tick().await;
                self.exchange().await
            };
            let result = tokio::select! {
                result = exchange => result,
                () = closing.cancelled() => break,
            };

            if let Err(error) = &result {
                // The lease may be lost. A new one is cheap.
                self.session = None;
                if is_working {
                    tracing::warn!(
                        %error,
                        "cannot exchange the demand for shared rate limits through the store; \
                         each gateway keeps its last shares"
                    );
                }
            }
            is_working = result.is_ok();
        }

        if let Some(session) = self.session {
            // If the store does not respond, the report is deleted when its lease expires.
            let _late = timeout(LEAVE_TIMEOUT, session.close()).await;
        }
    }

    async fn exchange(&mut self) -> Result<()> {
        let limits = self.limits.load_full();
        if limits.is_empty() {
            return match self.session.take() {
                Some(session) => session.close().await,
                None => Ok(()),
            };
        }

        let lease = self.lease().await?;
        let (own, others) = self.read_reports().await?;
        for limit in limits.iter() {
            let demand = own.as_ref().and_then(|own| own.get(limit.name()));
            let others = others.iter().filter_map(|report| report.get(limit.name()));
            limit.update_shares(
                demand.unwrap_or(&Demand::new()),
                &others.collect::<Vec<_>>(),
            );
        }

        let elapsed = mem::replace(&mut self.last_measured, Instant::now()).elapsed();
        let demand = limits.iter().map(|limit| {
            let demand = limit.demand(elapsed);
            (limit.name().to_owned(), demand)
        });

        let report: Report = demand.collect();
        if own.is_none_or(|own| has_changed(&own, &report)) {
            let value = serde_json::to_vec(&report).expect("names and numbers can be serialised");
            let put = PutRequest {
                lease,
                ..request::put(self.key.clone(), value)
            };
            self.kv.put(put).await?;
        }
        Ok(())
    }

    /// The lease of the report, which the session keeps alive.
    async fn lease(&mut self) -> Result<i64> {
        if let Some(session) = &self.session {
            return Ok(session.lease());
        }
        let options = SessionOptions {
            ttl_secs: TTL_SECS,
            lease: 0,
        };
        let session = Session::open(self.kv.clone(), options).await?;
        Ok(self.session.insert(session).lease())
    }

    /// The report of this gateway, if the store has it, and those of the others.
    async fn read_reports(&self) -> Result<(Option<Report>, Vec<Report>)> {
        let all = request::get_prefix(self.prefix.clone());
        let response = self.kv.range(all).await?;
        let (mut own, mut others) = (None, Vec::new());
        for kv in response.kvs.iter().map(|kv| kv.view()) {
            // A report of another version of Catena may be unreadable.
            let Ok(report) = serde_json::from_slice(&kv.value) else {
                continue;
            };
            match kv.key == self.key.as_bytes() {
                true => own = Some(report),
                false => others.push(report),
            }
        }
        Ok((own, others))
    }
}

/// Whether a report differs enough from the published one.
fn has_changed(published: &Report, current: &Report) -> bool {
    let is_similar = |(published, current): (&Demand, &Demand)| {
        let mut values = published.values().zip(current.values());
        published.keys().eq(current.keys())
            && values.all(|(old, new)| (new - old).abs() <= CHANGE_MIN * old)
    };
    let mut demand = published.values().zip(current.values());
    !published.keys().eq(current.keys()) || !demand.all(is_similar)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(demand: &[(u64, f64)]) -> Report {
        let demand = demand.iter().copied().collect();
        Report::from([("a".to_owned(), demand)])
    }

    #[test]
    fn only_notable_changes_are_published() {
        let published = report(&[(1, 100.0), (2, 50.0)]);
        for (current, expected) in [
            (report(&[(1, 119.0), (2, 41.0)]), false),
            (report(&[(1, 121.0), (2, 50.0)]), true),
            (report(&[(1, 100.0)]), true),
            (report(&[(1, 100.0), (3, 50.0)]), true),
            (Report::new(), true),
        ] {
            assert_eq!(has_changed(&published, &current), expected, "{current:?}");
        }
    }

    #[test]
    fn reports_are_json() {
        let text = r#"{"a":{"18446744073709551615":2.5}}"#;
        let report = report(&[(u64::MAX, 2.5)]);
        assert_eq!(serde_json::to_string(&report).unwrap(), text);
        assert_eq!(serde_json::from_str::<Report>(text).unwrap(), report);
    }
}
