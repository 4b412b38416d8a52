//! Two instances of the chat service share a room through one store.

use std::{sync::Arc, time::Duration};

use catena_api::example::{Join, Message, message::Frame};
use catena_client::Remote;
use catena_services::chat::{ChatOptions, ChatService, ChatStream};
use framework::{Cluster, Setup, Target};
use futures_util::StreamExt;
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Messages of each client: fewer than it may send in a second.
const MESSAGES: usize = 15;

/// Clients of each service.
const CLIENTS: usize = 3;

/// Time limit for the whole conversation.
const TIME_LIMIT: Duration = Duration::from_secs(60);

async fn join(
    service: &ChatService,
    name: &str,
) -> (mpsc::Sender<Result<Message, Status>>, ChatStream) {
    let (sender, messages) = mpsc::channel(1);
    let mut stream = service.connect(ReceiverStream::new(messages)).unwrap();
    let join = Message {
        room: "hall".to_owned(),
        from: name.to_owned(),
        frame: Some(Frame::Join(Join::default())),
        ..Message::default()
    };
    sender.send(Ok(join)).await.unwrap();
    let confirmed = stream.next().await.unwrap().unwrap();
    assert!(matches!(confirmed.frame, Some(Frame::Join(_))));
    (sender, stream)
}

/// The texts in the order in which a client gets them.
async fn received(mut stream: ChatStream) -> Vec<String> {
    let mut texts = Vec::new();
    while texts.len() < 2 * CLIENTS * MESSAGES {
        let message = stream.next().await.unwrap().unwrap();
        if !message.text.is_empty() {
            texts.push(message.text);
        }
    }
    texts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_clients_get_all_messages_in_the_same_order() {
    let store = Cluster::start(Setup::new(Target::InProcess, 1))
        .await
        .unwrap();
    let services = [(); 2].map(|()| {
        let kv = Remote::connect(
            &[store.members[0].endpoint()],
            catena_client::Options::default(),
        );
        ChatService::new(ChatOptions::new(Arc::new(kv.unwrap()), "default"))
    });

    let mut readers = Vec::new();
    let mut senders = Vec::new();
    for (index, service) in services.iter().enumerate() {
        for client in 0..CLIENTS {
            let name = format!("{index}-{client}");
            let (sender, stream) = join(service, &name).await;
            readers.push(tokio::spawn(received(stream)));
            senders.push((name, sender));
        }
    }

    for number in 0..MESSAGES {
        for (name, sender) in &senders {
            let message = Message {
                text: format!("{name} {number}"),
                ..Message::default()
            };
            sender.send(Ok(message)).await.unwrap();
        }
    }

    let conversations = timeout(TIME_LIMIT, futures_util::future::join_all(readers)).await;
    let conversations = conversations.unwrap();
    let first = conversations[0].as_ref().unwrap();
    for (name, _sender) in &senders {
        let own = first.iter().filter(|text| text.starts_with(name.as_str()));
        let numbers: Vec<usize> = own
            .map(|text| text[name.len() + 1..].parse().unwrap())
            .collect();
        assert!(numbers.iter().copied().eq(0..MESSAGES), "{numbers:?}");
    }

    for other in &conversations {
        assert_eq!(other.as_ref().unwrap(), first);
    }
    for service in services {
        service.drain().await;
    }
}
