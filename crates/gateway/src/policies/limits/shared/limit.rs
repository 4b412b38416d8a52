//! [`SharedLimit`]: the demand of clients, and the shares of this gateway in their limits.

use std::{collections::HashMap, time::Duration};

use catena_telemetry::metrics::prometheus::IntGauge;
use parking_lot::Mutex;

use super::{Demand, share::share};
use crate::policies::limits::client::ClientKey;

/// The most clients whose demand is published for a limit. The others have equal shares at all
/// gateways.
const CLIENTS_MAX: usize = 100;

/// The part of the previous demand that remains after each exchange, so that the shares do not
/// change with each variation of the demand.
const DEMAND_DECAY: f64 = 0.9;

/// Demand below this part of the limit is not published.
const DEMAND_MIN: f64 = 0.01;

/// A limit that all gateways share.
pub(crate) struct SharedLimit {
    /// The name of the limit, which is the same at all gateways.
    name: String,
    /// Requests per second.
    rate: f64,
    state: Mutex<State>,
    gateways: IntGauge,
}

struct State {
    /// How many gateways have this limit.
    gateways: usize,
    /// The clients that send more than an equal share of their limit to this or another gateway.
    /// Their demand is measured, and determines the shares. For all others, the shares are equal.
    clients: HashMap<ClientKey, Client>,
}

#[derive(Clone, Copy, Default)]
struct Client {
    /// Requests since the last exchange.
    requests: u32,
    /// Requests per second.
    demand: f64,
    /// The share of this gateway.
    share: f64,
    /// Whether the client's demand at another gateway exceeds an equal share.
    is_contended: bool,
}

impl SharedLimit {
    /// `interval` is the time between two requests at the rate of the limit.
    pub(crate) fn new(name: String, interval: Duration, gateways: IntGauge) -> Self {
        gateways.set(1);
        Self {
            name,
            rate: 1.0 / interval.as_secs_f64().max(1e-9),
            state: Mutex::new(State {
                gateways: 1,
                clients: HashMap::new(),
            }),
            gateways,
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Counts a request. Returns the share of this gateway in the limit of the client.
    pub(crate) fn count(&self, client: ClientKey) -> f64 {
        let mut state = self.state.lock();
        match state.clients.get_mut(&client) {
            Some(client) => {
                client.requests = client.requests.saturating_add(1);
                client.share
            }
            None => 1.0 / state.gateways as f64,
        }
    }

    /// Must be called when this gateway has refused a request of a client. If there are other
    /// gateways, the client's demand is measured from now on, so that the shares can follow it.
    pub(crate) fn on_refusal(&self, client: ClientKey) {
        let mut state = self.state.lock();
        let equal = 1.0 / state.gateways as f64;
        if state.gateways > 1 {
            state.add(client, equal);
        }
    }

    /// Calculates the shares of this gateway from the published demand.
    pub(super) fn update_shares(&self, own: &Demand, others: &[&Demand]) {
        let gateways = others.len() + 1;
        let equal = 1.0 / gateways as f64;
        let mut state = self.state.lock();
        state.gateways = gateways;
        state.clients.values_mut().for_each(|client| {
            client.is_contended = false;
        });

        for (client, demand) in others.iter().copied().flatten() {
            if *demand > self.rate * equal
                && let Some(client) = state.add(*client, equal)
            {
                client.is_contended = true;
            }
        }

        for (key, client) in &mut state.clients {
            let demand = |published: &Demand| published.get(key).copied().unwrap_or_default();
            let elsewhere: f64 = others.iter().copied().map(demand).sum();
            let own = demand(own);
            client.share = share(self.rate, own, own + elsewhere, gateways);
        }
        self.gateways.set(gateways as i64);
    }

    /// Returns the demand to publish. `elapsed` is the time since the last call.
    pub(super) fn demand(&self, elapsed: Duration) -> Demand {
        let seconds = elapsed.as_secs_f64().max(1e-3);
        let mut state = self.state.lock();
        let equal = self.rate / state.gateways as f64;
        state.clients.retain(|_, client| {
            let current = f64::from(std::mem::take(&mut client.requests)) / seconds;
            client.demand = current.max(client.demand * DEMAND_DECAY);
            client.demand >= equal || client.is_contended
        });

        let clients = state
            .clients
            .iter()
            .map(|(key, client)| (*key, client.demand));
        clients
            .filter(|(_, demand)| *demand >= self.rate * DEMAND_MIN)
            .collect()
    }
}

impl State {
    /// Adds a client, if there are not too many.
    fn add(&mut self, client: ClientKey, share: f64) -> Option<&mut Client> {
        if self.clients.len() >= CLIENTS_MAX && !self.clients.contains_key(&client) {
            return None;
        }
        let new = Client {
            share,
            ..Client::default()
        };
        Some(self.clients.entry(client).or_insert(new))
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::SmallRng};

    use super::*;

    /// Requests per second.
    const RATE: f64 = 100.0;

    const BURST: f64 = 10.0;

    const CLIENT: ClientKey = 7;

    /// Gateways that share a limit, without a store and with simulated time.
    struct Gateways {
        limits: Vec<SharedLimit>,
        published: Vec<Demand>,
        /// The state of the rate limiter of each gateway, in seconds.
        full_from: Vec<f64>,
    }

    impl Gateways {
        fn new(count: usize) -> Self {
            let interval = Duration::from_secs_f64(1.0 / RATE);
            let limit = |_| {
                let gauge = IntGauge::new("gateways", "Gateways.").unwrap();
                SharedLimit::new("test".to_owned(), interval, gauge)
            };
            Self {
                limits: (0..count).map(limit).collect(),
                published: vec![Demand::new(); count],
                full_from: vec![0.0; count],
            }
        }

        /// Sends a request. Returns whether it is allowed.
        fn request(&mut self, gateway: usize, now: f64) -> bool {
            let share = self.limits[gateway].count(CLIENT);
            let full_from = self.full_from[gateway].max(now);
            let is_allowed = full_from - now <= (BURST - 1.0) / RATE;
            match is_allowed {
                true => self.full_from[gateway] = full_from + 1.0 / RATE / share,
                false => self.limits[gateway].on_refusal(CLIENT),
            }
            is_allowed
        }

        fn exchange(&mut self, gateway: usize) {
            let others = self.published.iter().enumerate();
            let others = others.filter(|(other, _)| *other != gateway);
            let others: Vec<_> = others.map(|(_, demand)| demand).collect();
            self.limits[gateway].update_shares(&self.published[gateway], &others);
            self.published[gateway] = self.limits[gateway].demand(Duration::from_millis(500));
        }

        /// The requests that are allowed in ten seconds, as a part of the limit. `demand` are the
        /// requests per second at each gateway.
        fn run(demand: &[f64], seed: u64) -> f64 {
            let mut rng = SmallRng::seed_from_u64(seed);
            let mut gateways = Self::new(demand.len());
            (0..demand.len()).for_each(|gateway| gateways.exchange(gateway));

            let mut allowed = 0;
            for millis in 0..10_000 {
                for (gateway, demand) in demand.iter().enumerate() {
                    if rng.random_bool(demand / 1000.0) {
                        let now = f64::from(millis) / 1000.0;
                        allowed += u32::from(gateways.request(gateway, now));
                    }
                    if millis % 500 == 150 * gateway as i32 {
                        gateways.exchange(gateway);
                    }
                }
            }
            f64::from(allowed) / RATE / 10.0
        }
    }

    #[test]
    fn gateways_keep_a_common_limit() {
        for demand in [
            &[300.0][..],
            &[300.0, 0.0, 0.0],
            &[100.0, 100.0, 100.0],
            &[200.0, 50.0, 50.0],
            &[150.0, 150.0, 0.0],
        ] {
            for seed in 0..5 {
                let allowed = Gateways::run(demand, seed);
                let is_kept = (0.9..1.1).contains(&allowed);
                assert!(is_kept, "{allowed} for {demand:?}, seed {seed}");
            }
        }
    }

    #[test]
    fn nothing_is_published_for_clients_within_their_equal_share() {
        let mut gateways = Gateways::new(3);
        for step in 0..100 {
            let now = f64::from(step) / 10.0;
            for gateway in 0..3 {
                gateways.exchange(gateway);
                assert!(gateways.request(gateway, now));
            }
        }
        assert!(gateways.published.iter().all(Demand::is_empty));
    }

    #[test]
    fn the_number_of_published_clients_is_limited() {
        let mut gateways = Gateways::new(2);
        gateways.exchange(0);
        for client in 0..2 * CLIENTS_MAX as u64 {
            gateways.limits[0].on_refusal(client);
            (0..100).for_each(|_| {
                gateways.limits[0].count(client);
            });
        }
        gateways.exchange(0);
        assert_eq!(gateways.published[0].len(), CLIENTS_MAX);
    }
}
