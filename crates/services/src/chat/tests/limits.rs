//! Each limit has its own answer.

use std::time::Duration;

use catena_api::example::{Message, message::Frame};
use catena_middleware::error::Reason;
use framework::fake_store::FakeStore;
use tokio::time::sleep;
use tonic::{Code, Status};

use super::client::{Client, join, service};
use crate::chat::{
    ALREADY_JOINED, EMPTY_MESSAGE, INVALID_MESSAGE_ID, INVALID_ROOM, INVALID_SENDER, JOIN_REQUIRED,
    MESSAGES_PER_SECOND, NAME_BYTES_MAX, TEXT_BYTES_MAX, TEXT_TOO_LONG, TOO_MANY_MESSAGES,
};

fn message(room: &str, from: &str, id: &str, text: &str) -> Message {
    Message {
        room: room.to_owned(),
        from: from.to_owned(),
        id: id.to_owned(),
        text: text.to_owned(),
        ..Message::default()
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_messages_end_the_stream_with_their_reason() {
    let service = service(&FakeStore::new());
    let long_name = "n".repeat(NAME_BYTES_MAX + 1);
    let long_text = "t".repeat(TEXT_BYTES_MAX + 1);
    let mut long_join = join("alice", None);
    if let Some(Frame::Join(join)) = &mut long_join.frame {
        join.room = long_name.clone();
    }

    let invalid = Code::InvalidArgument;
    let cases: [(Message, &Reason, Code); 12] = [
        (message("r", "a", "", ""), &EMPTY_MESSAGE, invalid),
        (message("r", "a", "", &long_text), &TEXT_TOO_LONG, invalid),
        (message("r", "a", "\n", "t"), &INVALID_MESSAGE_ID, invalid),
        (
            message("r", "a", &long_name, "t"),
            &INVALID_MESSAGE_ID,
            invalid,
        ),
        (message(&long_name, "a", "", "t"), &INVALID_ROOM, invalid),
        (message("r\0", "a", "", "t"), &INVALID_ROOM, invalid),
        (message("r", "", "", "t"), &INVALID_SENDER, invalid),
        (message("r", &long_name, "", "t"), &INVALID_SENDER, invalid),
        (
            message("", "a", "", "t"),
            &JOIN_REQUIRED,
            Code::FailedPrecondition,
        ),
        (Message::default(), &EMPTY_MESSAGE, invalid),
        (long_join, &INVALID_ROOM, invalid),
        (join("\t", None), &INVALID_SENDER, invalid),
    ];

    for (message, reason, code) in cases {
        let mut client = Client::connect(&service);
        client.send(message).await;
        let error = client.error().await;
        assert!(error.is(reason), "{error} instead of {reason:?}");
        assert_eq!(Status::from(error).code(), code, "{reason:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_longest_names_and_texts_are_accepted() {
    let service = service(&FakeStore::new());
    let name = "/".repeat(NAME_BYTES_MAX);
    let text = "t".repeat(TEXT_BYTES_MAX);
    let mut client = Client::connect(&service);
    client.send(message(&name, &name, &name, &text)).await;
    let received = client.next_text().await;
    assert_eq!(
        (received.room, received.from, received.id),
        (name.clone(), name.clone(), name)
    );
    assert_eq!(received.text, text);
}

#[tokio::test(start_paused = true)]
async fn a_stream_has_one_room() {
    let service = service(&FakeStore::new());
    for second in [join("alice", None), message("other", "alice", "", "t")] {
        let mut client = Client::join(&service, "alice", None).await;
        client.send(second).await;
        let error = client.error().await;
        assert!(error.is(&ALREADY_JOINED), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_may_send_20_messages_per_second() {
    let service = service(&FakeStore::new());
    let mut client = Client::join(&service, "alice", None).await;
    for number in 0..20 {
        client.say(&number.to_string()).await;
        client.next_ack().await;
    }
    client.say("one too many").await;
    let error = client.error().await;
    assert!(error.is(&TOO_MANY_MESSAGES), "{error}");
    assert_eq!(Status::from(error).code(), Code::ResourceExhausted);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_was_silent_may_not_send_more_at_once() {
    let service = service(&FakeStore::new());
    let mut client = Client::join(&service, "alice", None).await;
    sleep(Duration::from_secs(5)).await;
    // The next message is always waiting when the service has stored the previous one.
    for number in 0..=MESSAGES_PER_SECOND {
        client.say(&number.to_string()).await;
    }
    let error = client.error().await;
    assert!(error.is(&TOO_MANY_MESSAGES), "{error}");
}
