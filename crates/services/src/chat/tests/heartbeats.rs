//! Which clients are removed because they no longer answer.

use std::time::Duration;

use catena_api::example::{Message, Ping, Pong, message::Frame};
use catena_middleware::Deadline;
use framework::fake_store::FakeStore;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use super::client::{Client, service};
use crate::chat::{ChatMetrics, ChatService, PEER_LOST, tests::client::options};

const MINUTE: Duration = Duration::from_secs(60);

fn with_frame(frame: Frame) -> Message {
    Message {
        frame: Some(frame),
        ..Message::default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_only_reads_stays() {
    let service = service(&FakeStore::new());
    let mut client = Client::join(&service, "", None).await;
    for _ in 0..30 {
        let message = client.next_result().await.unwrap().unwrap();
        assert!(matches!(message.frame, Some(Frame::Ping(_))));
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_no_longer_answers_pings_is_removed() {
    let service = service(&FakeStore::new());
    let mut client = Client::join(&service, "", None).await;
    for _ in 0..10 {
        let message = client.next_result().await.unwrap().unwrap();
        assert!(matches!(message.frame, Some(Frame::Ping(_))));
        client.send(with_frame(Frame::Pong(Pong {}))).await;
    }
    let error = client.error().await;
    assert!(error.is(&PEER_LOST), "{error}");
    assert_eq!(Status::from(error).code(), Code::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_neither_reads_nor_sends_is_removed() {
    let metrics = ChatMetrics::default();
    let options = options(&FakeStore::new()).metrics(metrics.clone());
    let service = ChatService::new(options);
    let mut hanging = Client::join(&service, "", None).await;
    let sending = Client::join(&service, "", None).await;
    for _ in 0..10 {
        sending
            .send(with_frame(Frame::Ack(Default::default())))
            .await;
        sleep(MINUTE / 6).await;
    }
    assert_eq!(metrics.clients.get(), 1, "only the sending one remains");
    assert!(hanging.error().await.is(&PEER_LOST));
}

#[tokio::test(start_paused = true)]
async fn pings_of_clients_are_answered() {
    let service = service(&FakeStore::new());
    let mut client = Client::connect(&service);
    client.send(with_frame(Frame::Ping(Ping {}))).await;
    assert!(matches!(client.next().await.frame, Some(Frame::Pong(_))));
}

#[tokio::test(start_paused = true)]
async fn streams_with_a_deadline_get_no_pings() {
    let service = service(&FakeStore::new());
    let now = std::time::Instant::now();
    let deadline = Deadline::after(now, 60 * MINUTE).unwrap();
    let connected = deadline.enforce(async { Client::connect(&service) }).await;
    let mut client = connected.unwrap();
    assert!(timeout(3 * MINUTE, client.next_result()).await.is_err());
}
