//! The folder of a service also holds the data of an application.

use std::time::Duration;

use bytes::Bytes;
use catena_client::{Kv, request};
use framework::fake_store::FakeStore;
use tokio::time::sleep;

use super::outage::{registry, service};
use crate::Discovery;

/// Discovery compares its table with the store once or twice in this time.
const COMPARISON: Duration = Duration::from_secs(80);

/// A store with `count` values of 10 kB, and one instance after them.
async fn store_with_data(count: usize) -> FakeStore {
    let store = FakeStore::new();
    let value = Bytes::from("x".repeat(10_000));
    for number in 0..count {
        let put = request::put(format!("user/items/{number}"), value.clone());
        store.put(put).await.unwrap();
    }
    store.put(request::put("user/node-1", "h:1")).await.unwrap();
    store
}

/// F5
#[tokio::test(start_paused = true)]
async fn discovery_reads_application_data_once_and_in_pages() {
    let store = store_with_data(1000).await;
    let registry = registry(&store);
    let mut watcher = registry.watch(&service()).await.unwrap();
    assert_eq!(watcher.next().await.unwrap().all.len(), 1);
    sleep(COMPARISON).await;
    for read in store.take_reads() {
        assert!(read.response.kvs.len() < 250);
    }

    for key in ["user/items/1", "user/items/1000", "user/items/1001"] {
        store.put(request::put(key, "new")).await.unwrap();
    }
    let delete = request::delete("user/items/2");
    store.delete_range(delete).await.unwrap();
    sleep(COMPARISON).await;

    let reads = store.take_reads();
    let keys: usize = reads.iter().map(|read| read.response.kvs.len()).sum();
    assert!((1..250).contains(&keys), "{keys}");
}

/// F5
#[tokio::test(start_paused = true)]
async fn another_history_is_noticed_among_application_data() {
    for (key, other) in [("user/node-1", "user/node-2"), ("other", "user/node-2")] {
        let store = store_with_data(200).await;
        let put = request::put("other", "h:2");
        store.put(put).await.unwrap();
        let registry = registry(&store);
        let _watcher = registry.watch(&service()).await.unwrap();
        sleep(COMPARISON).await;

        store.rewrite_history(key, other);
        sleep(COMPARISON).await;
        let instances = registry.instances(&service()).await.unwrap().instances;
        assert!(
            instances.iter().any(|instance| instance.id == "node-2"),
            "{key}"
        );
    }
}

/// F5
#[tokio::test(start_paused = true)]
async fn listing_reads_each_unrelated_key_once_at_one_revision() {
    const KEYS: usize = 7000;
    let store = FakeStore::new();
    for number in 0..KEYS {
        let put = request::put(format!("items/{number}"), "tea");
        store.put(put).await.unwrap();
    }
    assert!(registry(&store).listing().await.unwrap().is_complete);

    let mut pages = store.take_reads();
    pages.retain(|read| read.request.keys_only && read.response.count > 0);
    let keys: usize = pages.iter().map(|page| page.response.kvs.len()).sum();
    assert_eq!(keys, KEYS);

    // At a fixed revision, Catena's store counts the range only once.
    assert_eq!(pages.len(), 2);
    assert_ne!(pages[1].request.revision, 0);
}
