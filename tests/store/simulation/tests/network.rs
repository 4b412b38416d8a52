//! Tests of the simulated network.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_runtime::{BoxFuture, Duplex, NetError, Network, Service};
use parking_lot::Mutex;

use crate::{
    network::SimNetwork,
    sim::{self, SimRng, with_seeds},
};

const TIMEOUT: Duration = Duration::from_secs(2);

/// Answers a call with its body after `method` seconds, and returns each frame of a stream.
struct Echo;

impl Service for Echo {
    fn call(&self, _: u64, method: u32, body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(async move {
            sim::sleep(Duration::from_secs(method.into())).await;
            Ok(body)
        })
    }

    fn stream(&self, _: u64, _: u32, mut stream: Duplex) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            while let Some(Ok(frame)) = stream.rx.recv().await {
                if stream.tx.send(frame).await.is_err() {
                    return;
                }
            }
        })
    }
}

fn pair(rng: &SimRng) -> (SimNetwork, Arc<dyn Network>) {
    let net = SimNetwork::new(rng);
    let port = net.port(1, Default::default());
    net.port(2, Default::default());
    net.attach(2, Arc::new(Echo));
    (net, port)
}

pub(super) fn a_call_returns_a_response_or_the_reason_of_its_failure() {
    with_seeds(20, async |rng| {
        let (net, port) = pair(&rng);
        let call = || port.call(2, 0, Bytes::from_static(b"hello"), TIMEOUT);
        assert_eq!(call().await, Ok(Bytes::from_static(b"hello")));
        assert!(matches!(
            port.call(3, 0, Bytes::new(), TIMEOUT).await,
            Err(NetError::Unreachable(_))
        ));
        net.set(2, 1, |link| link.cut = true);
        assert_eq!(call().await, Err(NetError::Timeout));
        net.heal();
        assert_eq!(call().await, Ok(Bytes::from_static(b"hello")));
    });
}

pub(super) fn a_crash_ends_the_calls_it_serves() {
    with_seeds(20, async |rng| {
        let (net, port) = pair(&rng);
        let crash = net.clone();
        sim::spawn(async move {
            sim::sleep(Duration::from_millis(500)).await;
            crash.crash(2);
        });

        let answer = port.call(2, 1, Bytes::new(), TIMEOUT).await;
        assert!(matches!(answer, Err(NetError::Lost(_))), "{answer:?}");

        let answer = port.call(2, 0, Bytes::new(), TIMEOUT).await;
        assert!(
            matches!(answer, Err(NetError::Unreachable(_))),
            "{answer:?}"
        );
    });
}

pub(super) fn frames_stay_in_order_despite_losses_and_short_cuts() {
    with_seeds(20, async |rng| {
        let (net, port) = pair(&rng);
        let Duplex { tx, mut rx } = port.stream(2, 0).await.unwrap();
        net.set(1, 2, |link| link.lost_once_in = 5);

        let cut = net.clone();
        sim::spawn(async move {
            for number in 0..100_u8 {
                tx.send(Bytes::from(vec![number])).await.unwrap();
                if number == 50 {
                    cut.partition(&[1], &[2], true);
                    sim::sleep(Duration::from_millis(500)).await;
                    cut.heal();
                }
            }
        });

        for number in 0..100_u8 {
            assert_eq!(rx.recv().await, Some(Ok(Bytes::from(vec![number]))));
        }
        assert_eq!(rx.recv().await, None);
    });
}

pub(super) fn a_stream_breaks_over_a_long_cut_and_a_crash() {
    with_seeds(20, async |rng| {
        let (net, port) = pair(&rng);
        let mut stream = port.stream(2, 0).await.unwrap();
        net.partition(&[1], &[2], true);
        stream.tx.send(Bytes::new()).await.unwrap();
        assert!(matches!(
            stream.rx.recv().await,
            Some(Err(NetError::Lost(_)))
        ));
        net.heal();

        let mut stream = port.stream(2, 0).await.unwrap();
        net.crash(2);
        assert!(matches!(
            stream.rx.recv().await,
            Some(Err(NetError::Lost(_)))
        ));
        assert_eq!(stream.rx.recv().await, None);
    });
}

pub(super) fn a_blocked_stream_delays_its_frames() {
    with_seeds(5, async |rng| {
        let (net, port) = pair(&rng);
        let mut stream = port.stream(2, 0).await.unwrap();
        net.set(1, 2, |link| link.blocked = true);
        stream.tx.send(Bytes::from_static(b"held")).await.unwrap();
        sim::sleep(Duration::from_secs(60)).await;
        assert!(stream.rx.try_recv().is_err());
        net.heal();
        assert_eq!(
            stream.rx.recv().await,
            Some(Ok(Bytes::from_static(b"held")))
        );
    });
}

/// Counts calls.
#[derive(Default)]
struct Counting(Mutex<u64>);

impl Service for Counting {
    fn call(&self, _: u64, _: u32, body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        *self.0.lock() += 1;
        Box::pin(std::future::ready(Ok(body)))
    }

    fn stream(&self, _: u64, _: u32, _: Duplex) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}

pub(super) fn only_some_calls_arrive_twice() {
    with_seeds(5, async |rng| {
        const VOTE: u32 = 1;
        const PROPOSE: u32 = 13;
        let (net, port) = pair(&rng);
        let counting = Arc::new(Counting::default());
        net.attach(2, counting.clone());
        net.set(1, 2, |link| link.duplicated_once_in = 1);
        for method in [VOTE, PROPOSE] {
            let answer = port.call(2, method, Bytes::new(), TIMEOUT).await;
            assert_eq!(answer, Ok(Bytes::new()));
        }
        sim::sleep(Duration::from_secs(10)).await;
        assert_eq!(*counting.0.lock(), 3, "the vote twice, the proposal once");
    });
}

pub(super) fn a_delayed_call_arrives_when_the_link_is_released() {
    with_seeds(5, async |rng| {
        let (net, port) = pair(&rng);
        net.set(1, 2, |link| link.blocked = true);
        let free = net.clone();
        sim::spawn(async move {
            sim::sleep(Duration::from_millis(700)).await;
            free.heal();
        });
        let answer = port.call(2, 0, Bytes::new(), TIMEOUT).await;
        assert_eq!(answer, Ok(Bytes::new()));
        assert!(sim::now() >= Duration::from_millis(700));
    });
}
