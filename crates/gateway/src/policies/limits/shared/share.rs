//! The formula for a share.

/// The smallest share of a gateway that gets requests of the client. With a smaller share, a single
/// request would use up the limit for a long time.
const SHARE_MIN: f64 = 0.05;

/// The share of a gateway in the limit of a client.
///
/// `rate` is the limit, `own` the demand at this gateway, and `total` that at all gateways, each in
/// requests per second.
pub(super) fn share(rate: f64, own: f64, total: f64, gateways: usize) -> f64 {
    let equal = 1.0 / gateways as f64;
    if total < rate {
        // Each gateway gets its demand, and an equal part of the rest.
        ((own + (rate - total) * equal) / rate).max(SHARE_MIN)
    } else if own > 0.0 {
        (own / total).max(SHARE_MIN)
    } else {
        // The client sends nothing to this gateway. If that changes, the shares are corrected
        // within a second.
        equal
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::SmallRng};

    use super::*;

    #[test]
    fn shares_are_those_of_the_example() {
        for (demand, expected) in [
            ([0.0, 0.0, 0.0], [33, 33, 33]),
            ([90.0, 0.0, 0.0], [93, 5, 5]),
            ([99.9, 0.0, 0.0], [99, 5, 5]),
            ([150.0, 50.0, 0.0], [75, 25, 33]),
            ([990.0, 10.0, 0.0], [99, 5, 33]),
        ] {
            let total = demand.iter().sum();
            let shares = demand.map(|own| (share(100.0, own, total, 3) * 100.0) as u32);
            assert_eq!(shares, expected, "{demand:?}");
        }
    }

    #[test]
    fn the_shares_of_a_client_are_the_whole_limit() {
        let mut rng = SmallRng::seed_from_u64(7);
        for _ in 0..10_000 {
            let rate = rng.random_range(0.01..1000.0);
            let gateways = rng.random_range(1..10);
            let demand = (0..gateways).map(|_| rate * rng.random_range(0.2..1.0));
            let demand: Vec<f64> = demand.collect();
            let total = demand.iter().sum();
            let shares = demand.iter().map(|own| share(rate, *own, total, gateways));
            let shares: Vec<f64> = shares.collect();
            let sum: f64 = shares.iter().sum();
            // The smallest share can be rounded up.
            assert!((0.999..1.1).contains(&sum), "{demand:?} of {rate}: {sum}");

            let mut both = demand.iter().zip(&shares);
            let is_served = both.all(|(own, share)| share * rate >= own * (1.0 - 1e-9));
            assert_eq!(is_served, total <= rate, "{demand:?} of {rate}: {shares:?}");
        }
    }
}
