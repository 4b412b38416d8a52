//! Draining, and the state that remains when clients are gone.

use std::time::Duration;

use catena_middleware::error::reasons;
use catena_telemetry::metrics::Registry;
use framework::fake_store::FakeStore;
use futures_util::{StreamExt, stream};
use tokio::time::sleep;

use super::client::{Client, options, service};
use crate::chat::{ChatMetrics, ChatService};

#[tokio::test(start_paused = true)]
async fn draining_tells_clients_where_to_resume() {
    let store = FakeStore::new();
    let old = service(&store);
    let mut alice = Client::join(&old, "alice", None).await;
    alice.say("one").await;
    let seq = alice.next_text().await.seq;
    let mut stranger = Client::connect(&old);
    let hanging = Client::join(&old, "hanging", None).await;

    old.drain().await;
    let leave = alice.leave().await;
    assert_eq!((&*leave.reason, leave.after_seq), ("draining", Some(seq)));
    assert_eq!(stranger.leave().await.after_seq, None);
    let refused = old.connect(stream::pending()).unwrap_err();
    assert!(refused.is(&reasons::UNAVAILABLE));
    drop(hanging);

    let new = service(&store);
    let bob = Client::join(&new, "bob", None).await;
    bob.say("two").await;
    let mut alice = Client::join(&new, "alice", leave.after_seq).await;
    assert_eq!(alice.next_text().await.text, "two");
}

#[tokio::test(start_paused = true)]
async fn nothing_remains_of_clients_that_are_gone() {
    let store = FakeStore::new();
    let registry = Registry::new().unwrap();
    let metrics = ChatMetrics::register(&registry).unwrap();
    let service = ChatService::new(options(&store).metrics(metrics));
    let mut clients = Vec::new();
    for _ in 0..10 {
        let mut client = Client::join(&service, "alice", None).await;
        client.say("hello").await;
        client.next_ack().await;
        clients.push(client);
    }
    let text = || registry.render().unwrap();
    assert!(text().contains("\ncatena_chat_clients 10\n"), "{}", text());
    assert!(text().contains("\ncatena_chat_rooms 1\n"), "{}", text());
    assert_eq!(store.open_watches(), 1, "clients share a watch");

    // Some vanish, and some finish.
    let finished = clients.split_off(5).into_iter().map(Client::finish);
    for stream in finished {
        stream
            .for_each(async |message| assert!(message.is_ok()))
            .await;
    }
    drop(clients);
    while store.open_watches() > 0 {
        tokio::task::yield_now().await;
    }
    assert!(text().contains("\ncatena_chat_clients 0\n"), "{}", text());
    assert!(text().contains("\ncatena_chat_rooms 0\n"), "{}", text());
    assert!(service.0.rooms.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_room_is_deleted_a_week_after_its_last_client_left() {
    const DAY: Duration = Duration::from_secs(24 * 60 * 60);
    let store = FakeStore::new();
    let service = service(&store);
    let mut client = Client::join(&service, "alice", None).await;
    client.say("old").await;
    assert_eq!(client.next_text().await.text, "old");
    // Keeps the room open, as a connected client would. A client would also get a ping every 10 s.
    let room = service.0.rooms.get("hall");
    drop(client);
    sleep(DAY * 30 + DAY / 2).await;
    assert_eq!(store.count("/hall/"), 1);

    drop(room);
    sleep(DAY * 7).await;
    assert_eq!(store.count("/hall/"), 1);
    sleep(DAY).await;
    assert_eq!(store.count("/hall/"), 0);

    let mut client = Client::join(&service, "alice", Some(0)).await;
    client.say("new").await;
    assert_eq!(client.next_text().await.text, "new");
}
