//! Order, resumption and repeated messages.

use catena_api::example::{
    Message, chat_service_client::ChatServiceClient, chat_service_server::ChatServiceServer,
    message::Frame,
};
use catena_util::task::spawn;
use framework::fake_store::FakeStore;
use futures_util::{StreamExt, stream};

use super::client::{Client, join, numbers, service};
use crate::chat::{HISTORY_MAX, MESSAGE_ID_REUSED};

#[tokio::test(start_paused = true)]
async fn services_on_one_store_share_rooms_and_their_order() {
    let store = FakeStore::new();
    let mut alice = Client::join(&service(&store), "alice", None).await;
    let mut bob = Client::join(&service(&store), "bob", None).await;
    for number in 0..10 {
        alice.say(&format!("a{number}")).await;
        bob.say(&format!("b{number}")).await;
    }
    let seen = alice.texts(20).await;
    assert_eq!(bob.texts(20).await, seen);
    for (sender, prefix) in [("alice", "a"), ("bob", "b")] {
        let sent = seen.iter().filter(|text| text.starts_with(prefix));
        let expected: Vec<_> = (0..10).map(|number| format!("{prefix}{number}")).collect();
        assert!(sent.eq(&expected), "{sender}: {seen:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_resumes_without_gap_or_repetition() {
    let store = FakeStore::new();
    let (first, second) = (service(&store), service(&store));
    let sender = Client::join(&first, "alice", None).await;
    let mut reader = Client::join(&second, "bob", None).await;
    let sending = spawn(sender.say_numbers(0..600));
    let mut seen = reader.texts(100).await;

    // Clients vanish at any time, and join again at any process.
    for round in 0..5 {
        let last_seq = reader.next_text().await;
        seen.push(last_seq.text);
        drop(reader);
        tokio::time::sleep(std::time::Duration::from_secs(round)).await;
        let service = if round % 2 == 0 { &first } else { &second };
        reader = Client::join(service, "bob", Some(last_seq.seq)).await;
        seen.extend(reader.texts(60).await);
    }

    let rest = 600 - seen.len();
    seen.extend(reader.texts(rest).await);
    assert_eq!(seen, numbers(0..600));
    sending.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_sent_again_appears_once() {
    let store = FakeStore::new();
    let mut reader = Client::join(&service(&store), "reader", None).await;
    let mut acks = Vec::new();
    for _ in 0..2 {
        let mut alice = Client::join(&service(&store), "alice", None).await;
        alice.say("again").await;
        acks.push(alice.next_ack().await);
    }
    assert_eq!(acks[0], acks[1]);

    // Ids of other senders are independent.
    let bob = Client::join(&service(&store), "bob/alice", None).await;
    bob.say("again").await;
    bob.say("last").await;

    let senders: Vec<_> = [reader.next_text().await, reader.next_text().await]
        .into_iter()
        .map(|message| (message.from, message.text))
        .collect();
    let pair = |from: &str| (from.to_owned(), "again".to_owned());
    assert_eq!(senders, [pair("alice"), pair("bob/alice")]);
    assert_eq!(reader.next_text().await.text, "last");
}

#[tokio::test(start_paused = true)]
async fn rooms_are_separate() {
    let store = FakeStore::new();
    let service = service(&store);
    let mut reader = Client::join(&service, "reader", None).await;

    for room in ["hall/messages", "hall%2Fmessages", "other", "hall"] {
        let client = Client::connect(&service);
        client
            .send(Message {
                room: room.to_owned(),
                from: "alice".to_owned(),
                text: format!("to {room}"),
                ..Message::default()
            })
            .await;

        let mut client = client;
        let message = client.next_text().await;
        assert_eq!((&*message.room, message.text), (room, format!("to {room}")));
        assert!(message.sent_at_ms > 0 && message.seq > 0 && !message.id.is_empty());
    }
    assert_eq!(reader.next_text().await.text, "to hall");
}

#[tokio::test(start_paused = true)]
async fn a_room_keeps_its_last_messages() {
    let store = FakeStore::new();
    let service = service(&store);
    let count = HISTORY_MAX as u32 + 201;
    let sender = Client::join(&service, "alice", None).await;
    sender.say_numbers(0..count).await;
    assert_eq!(store.count("/messages/"), HISTORY_MAX);

    let mut reader = Client::join(&service, "bob", Some(0)).await;
    let notice = reader.next().await.frame;
    let Some(Frame::Join(notice)) = notice else {
        panic!("no notice about the missing messages: {notice:?}");
    };

    let first = reader.next_text().await;
    assert_eq!(first.text, "201");
    assert!(
        notice
            .after_seq
            .is_some_and(|seq| 0 < seq && seq < first.seq)
    );
    assert_eq!(reader.texts(HISTORY_MAX - 1).await, numbers(202..count));
}

/// A generated client that sends some messages and reads until the stream ends.
#[tokio::test(start_paused = true)]
async fn a_plain_client_gets_its_messages_and_the_end() {
    let store = FakeStore::new();
    let mut client = ChatServiceClient::new(ChatServiceServer::new(service(&store)));
    let say = |text: &str| Message {
        room: "hall".to_owned(),
        from: "alice".to_owned(),
        text: text.to_owned(),
        ..Message::default()
    };
    let sent = stream::iter([say("one"), say("two"), say("three")]);
    let received = client.bidirectional_chat(sent).await.unwrap().into_inner();
    let texts: Vec<_> = received
        .map(|message| message.unwrap().text)
        .collect()
        .await;
    assert_eq!(texts, ["one", "two", "three"]);

    // A client that only asks for the history gets it, and the end.
    let sent = stream::iter([join("", Some(0))]);
    let received = client.bidirectional_chat(sent).await.unwrap().into_inner();
    let texts: Vec<_> = received
        .map(|message| message.unwrap().text)
        .collect()
        .await;
    assert_eq!(texts, ["", "one", "two", "three"]);
}

#[tokio::test(start_paused = true)]
async fn another_text_with_a_used_id_is_refused() {
    let store = FakeStore::new();
    let mut client = Client::join(&service(&store), "alice", None).await;
    let message = |text: &str| Message {
        id: "1".to_owned(),
        text: text.to_owned(),
        ..Message::default()
    };
    client.send(message("first")).await;
    client.send(message("first")).await;
    client.send(message("second")).await;
    let error = client.error().await;
    assert!(error.is(&MESSAGE_ID_REUSED), "{error}");
}
