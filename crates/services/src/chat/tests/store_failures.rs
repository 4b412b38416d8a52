//! Outages and restores of the store.

use std::time::Duration;

use catena_api::example::message::Frame;
use catena_middleware::error::reasons;
use framework::fake_store::{Availability, FakeStore};
use tokio::time::sleep;

use super::client::{Client, numbers, service};
use crate::chat::{ChatOptions, ChatService};

#[tokio::test(start_paused = true)]
async fn a_room_continues_after_an_outage_without_gap_or_repetition() {
    for missed in [0, 10, 300] {
        let store = FakeStore::new();
        let connection = store.connect();
        let interrupted = ChatService::new(ChatOptions::new(connection.kv(), "default"));
        let mut reader = Client::join(&interrupted, "reader", None).await;
        let other = service(&store);
        let sender = Client::join(&other, "sender", None).await;
        sender.say_numbers(0..5).await;
        assert_eq!(reader.texts(5).await, numbers(0..5));

        connection.set(Availability::Refused);
        let sender = Client::join(&other, "sender", None).await;
        sender.say_numbers(5..5 + missed).await;
        let mut refused = Client::join(&interrupted, "new", None).await;
        refused.say("refused").await;
        assert!(refused.error().await.is(&reasons::UNAVAILABLE));
        connection.set(Availability::Up);

        let sender = Client::join(&other, "sender", None).await;
        sender.say_numbers(5 + missed..10 + missed).await;
        let seen = reader.texts(5 + missed as usize).await;
        assert_eq!(seen, numbers(5..10 + missed), "{missed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_survives_a_short_outage() {
    let store = FakeStore::new();
    let connection = store.connect();
    let service = ChatService::new(ChatOptions::new(connection.kv(), "default"));
    let mut client = Client::join(&service, "alice", None).await;
    connection.set(Availability::Refused);
    client.say("one").await;
    sleep(Duration::from_secs(2)).await;
    connection.set(Availability::Up);
    assert_eq!(client.next_text().await.text, "one");
}

/// After a restore, a client learns where the numbers start again, and then gets the message "new".
async fn expect_new_message_after(client: &mut Client, seq: u64) {
    let notice = client.next().await.frame;
    let Some(Frame::Join(notice)) = notice else {
        panic!("no notice that the numbers start again: {notice:?}");
    };
    assert_eq!(notice.after_seq, Some(seq));
    assert_eq!(client.next_text().await.text, "new");
}

#[tokio::test(start_paused = true)]
async fn a_room_continues_in_a_restored_store() {
    let store = FakeStore::new();
    let service = service(&store);
    let mut reader = Client::join(&service, "reader", None).await;
    let sender = Client::join(&service, "sender", None).await;
    sender.say("kept").await;
    let kept = reader.next_text().await;
    let backup = store.backup();
    for text in ["lost 1", "lost 2", "lost 3"] {
        sender.say(text).await;
        assert_eq!(reader.next_text().await.text, text);
    }
    store.restore(backup);
    sender.say("new").await;
    expect_new_message_after(&mut reader, kept.seq).await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_has_resumed_gets_new_messages_after_a_restore() {
    let store = FakeStore::new();
    let service = service(&store);
    let mut sender = Client::join(&service, "sender", None).await;
    sender.say("kept").await;
    let kept = sender.next_text().await;
    let backup = store.backup();
    // Messages of other rooms increase the revision of the store.
    let other = ChatService::new(ChatOptions::new(store.connect().kv(), "other"));
    let busy = Client::join(&other, "busy", None).await;
    busy.say_numbers(0..5).await;
    let mut reader = Client::join(&service, "reader", Some(kept.seq)).await;
    // Now the reader has asked the store for further messages.
    sleep(Duration::from_secs(1)).await;

    store.restore(backup);
    sender.say("new").await;
    expect_new_message_after(&mut reader, kept.seq).await;
}
