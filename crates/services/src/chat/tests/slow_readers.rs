//! The policies for slow readers.

use catena_api::example::message::Frame;
use catena_util::task::spawn;
use framework::fake_store::FakeStore;

use super::client::{Client, numbers, options};
use crate::chat::{ChatMetrics, ChatService, SLOW_CONSUMER, SlowReaderPolicy};

const MESSAGES: u32 = 400;

/// Sends messages to a client that reads none of them, and to one that reads all. Returns the
/// former.
async fn slow_reader(store: &FakeStore, policy: SlowReaderPolicy, metrics: &ChatMetrics) -> Client {
    let options = options(store).slow_readers(policy).metrics(metrics.clone());
    let service = ChatService::new(options);
    let slow = Client::join(&service, "slow", None).await;
    let mut fast = Client::join(&service, "fast", None).await;
    let sender = Client::join(&service, "sender", None).await;
    let sending = spawn(sender.say_numbers(0..MESSAGES));
    let seen = fast.texts(MESSAGES as usize).await;
    assert_eq!(seen, numbers(0..MESSAGES), "a slow reader delays others");
    sending.await.unwrap();
    slow
}

#[tokio::test(start_paused = true)]
async fn throttled_clients_get_everything() {
    let (store, metrics) = (FakeStore::new(), ChatMetrics::default());
    let mut slow = slow_reader(&store, SlowReaderPolicy::Throttle, &metrics).await;
    assert_eq!(slow.texts(MESSAGES as usize).await, numbers(0..MESSAGES));
    assert_eq!(metrics.dropped.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_oldest_messages_are_dropped_with_a_notice() {
    let (store, metrics) = (FakeStore::new(), ChatMetrics::default());
    let mut slow = slow_reader(&store, SlowReaderPolicy::DropOldest, &metrics).await;
    let mut before = Vec::new();
    let skipped_to = loop {
        let message = slow.next().await;
        match message.frame {
            None => before.push(message.text),
            Some(Frame::Join(join)) => break join.after_seq.unwrap(),
            Some(frame) => panic!("unexpected {frame:?}"),
        }
    };
    assert_eq!(before, numbers(0..before.len() as u32));

    let first = slow.next_text().await;
    assert!(first.seq > skipped_to);

    let first: u32 = first.text.parse().unwrap();
    assert_eq!(
        u64::from(first) - before.len() as u64,
        metrics.dropped.get()
    );
    // 64 messages, and those of the last second.
    assert!(first >= MESSAGES - 64 - 21, "{first}");

    let rest = slow.texts((MESSAGES - first - 1) as usize).await;
    assert_eq!(rest, numbers(first + 1..MESSAGES));
}

#[tokio::test(start_paused = true)]
async fn slow_clients_are_disconnected() {
    let (store, metrics) = (FakeStore::new(), ChatMetrics::default());
    let mut slow = slow_reader(&store, SlowReaderPolicy::Disconnect, &metrics).await;
    assert_eq!(metrics.clients.get(), 1, "only the fast one remains");
    let error = slow.error().await;
    assert!(error.is(&SLOW_CONSUMER), "{error}");
}

/// While a client reads the history it has many unread messages, but is not slow.
#[tokio::test(start_paused = true)]
async fn clients_that_read_the_history_are_not_slow() {
    let store = FakeStore::new();
    let policy = SlowReaderPolicy::Disconnect;
    let service = ChatService::new(options(&store).slow_readers(policy));
    let sender = Client::join(&service, "sender", None).await;
    sender.say_numbers(0..MESSAGES).await;
    let mut reader = Client::join(&service, "reader", Some(0)).await;
    for number in 0..MESSAGES {
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        assert_eq!(reader.next_text().await.text, number.to_string());
    }
}
