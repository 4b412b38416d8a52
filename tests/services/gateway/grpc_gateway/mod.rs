//! Catena and the real grpc-gateway get the same requests, in front of one Go service.
//!
//! - [`requests`] generates requests from a seed. Both gateways must respond alike.
//! - [`outcome`] compares responses, apart from the differences that all responses have.
//! - [`differences`] has an example of each difference that `docs/reference/gateway-differences.md` lists.
//! - [`guards`]: what clients and web pages cannot do through Catena.
//!
//! `CATENA_SEED` selects other requests.

mod differences;
mod gateways;
mod guards;
mod outcome;
mod requests;

use std::env;

use gateways::Gateways;
use requests::Generator;

/// Enough to combine each kind of field with each way to set it.
const REQUESTS: usize = 1500;

#[tokio::test]
async fn generated_requests_have_the_same_outcome() {
    let Some(gateways) = Gateways::start().await else {
        return;
    };

    let seed = env::var("CATENA_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut generator = Generator::new(seed);
    let (mut mismatches, mut successes) = (Vec::new(), 0);
    for _ in 0..REQUESTS {
        let request = generator.request();
        let (ours, theirs) = gateways.send(&request).await;
        successes += usize::from(ours.status == 200);
        if let Err(difference) = outcome::compare(&ours, &theirs) {
            mismatches.push(format!("{request:?}\n    {difference}"));
        }
    }

    let count = mismatches.len();
    mismatches.sort_by_key(String::len);
    mismatches.truncate(20);
    assert!(
        count == 0,
        "seed {seed}: {count} requests differ; the shortest:\n{}",
        mismatches.join("\n")
    );
    assert!(
        successes > REQUESTS / 2,
        "only {successes} requests are valid"
    );
}
