use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use catena_runtime::Runtime;
use catena_store::ReadMeter;
use futures_util::{FutureExt, future::join_all};
use parking_lot::Mutex;
use tokio::{sync::RwLock, task::yield_now};

use super::{
    ReadTurns, ResponseMemory,
    memory::{LIST_POOL_BYTES, PAGE_POOL_BYTES, SMALL_POOL_BYTES},
    turns::CONCURRENT_READS_MAX,
};
use crate::clients::{FairQueue, QueuePlaces, Resource};

/// F3
#[tokio::test]
async fn a_request_waits_for_one_request_of_each_other_client() {
    let queue = FairQueue::new(Resource::LargeRead, 1);
    let clients: [QueuePlaces; 3] = Default::default();
    let served = Mutex::new(Vec::new());
    let request = async |client: usize| {
        let _turn = queue.acquire(&clients[client], 1).await;
        served.lock().push(client);
        yield_now().await;
    };

    join_all([0, 0, 0, 0, 0, 1, 1, 1, 2].map(request)).await;
    assert_eq!(*served.lock(), [0, 0, 1, 2, 0, 1, 0, 1, 0]);
}

/// F3
#[tokio::test]
async fn small_read_ends_while_no_large_one_does() {
    let turns = ReadTurns::new(Runtime::system());
    let [busy, bystander]: [QueuePlaces; 2] = Default::default();
    let gate = Arc::new(RwLock::new(()));
    let closed = gate.write().await;
    let started = Arc::new(AtomicUsize::new(0));

    let large_read = |_| {
        let gate = gate.clone();
        let started = started.clone();
        let attempt = move |meter: &ReadMeter| {
            meter.visit_keys(1_000_000).then(|| {
                started.fetch_add(1, Ordering::SeqCst);
                drop(gate.blocking_read());
            })
        };
        turns.run(&busy, Box::new(attempt))
    };
    let small_read = async {
        let attempt = |meter: &ReadMeter| meter.visit_keys(5).then_some(());
        turns.run(&bystander, Box::new(attempt)).await.unwrap();
        assert!(started.load(Ordering::SeqCst) <= CONCURRENT_READS_MAX);
        drop(closed);
    };

    let (large_reads, ()) = tokio::join!(join_all((0..20).map(large_read)), small_read);
    assert!(large_reads.iter().all(Result::is_ok));
}

/// F4
#[tokio::test]
async fn responses_of_all_sizes_get_memory_within_the_limits() {
    let memory = ResponseMemory::new();
    let clients: [QueuePlaces; 7] = Default::default();
    let unsent = Mutex::new(vec![0; 300]);

    let respond = async |number: usize| {
        let bytes = ((300 << 10) + number * 997) << (number % 11);
        let _reservation = memory.reserve(&clients[number % 7], bytes).await;
        unsent.lock()[number] = bytes;
        yield_now().await;

        let mut unsent = unsent.lock();
        let (oversized, others): (Vec<usize>, _) =
            unsent.iter().partition(|bytes| **bytes > LIST_POOL_BYTES);
        assert!(oversized.len() <= 1);
        assert!(
            others.iter().sum::<usize>() <= LIST_POOL_BYTES + PAGE_POOL_BYTES + SMALL_POOL_BYTES
        );
        unsent[number] = 0;
    };
    join_all((0..300).map(respond)).await;
}

#[tokio::test]
async fn sent_chunks_make_room_for_the_next_response() {
    let memory = ResponseMemory::new();
    let client = QueuePlaces::default();
    let mut first = memory.try_reserve(100 << 20).unwrap();
    assert!(!first.is_awaited());

    let mut second = pin!(memory.reserve(&client, 100 << 20));
    assert!(second.as_mut().now_or_never().is_none());
    assert!(first.is_awaited());
    assert!(memory.try_reserve(10 << 20).is_none(), "a list overtakes");
    assert!(
        memory.try_reserve(1 << 20).is_some(),
        "a page waits for lists"
    );

    first.shrink_to(28 << 20);
    assert!(second.now_or_never().is_some());
    assert!(!first.is_awaited());
}

/// F3
#[test]
fn unread_pages_leave_memory_for_small_reads() {
    let memory = ResponseMemory::new();
    let _pages = Vec::from_iter(std::iter::from_fn(|| memory.try_reserve(1 << 20)));
    assert!(memory.try_reserve(512 << 10).is_some());
}
