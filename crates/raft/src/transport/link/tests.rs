use std::{sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use catena_runtime::{BoxFuture, Clock, Duplex, NetError, STREAM_FRAMES_MAX, Service, SystemClock};
use catena_tls::Stream;
use futures_util::{FutureExt, future::join_all};
use tokio::{
    io::{AsyncWriteExt, DuplexStream},
    task::JoinHandle,
    time::sleep,
};

use super::{CALLS_MAX, Link, frame::Frame, read_session, serve};
use crate::{Observer, node::NoopObserver, transport::KEEPALIVE};

const ECHO: u32 = 1;
const REFUSE: u32 = 2;
const HANG: u32 = 3;
/// Echoes after as many milliseconds as the first byte says.
const DELAY: u32 = 4;

const LIMIT: Duration = Duration::from_secs(1);

struct TestService;

impl Service for TestService {
    fn call(&self, _from: u64, method: u32, body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(async move {
            match method {
                REFUSE => return Err(NetError::Refused("no".to_owned())),
                HANG => std::future::pending().await,
                DELAY => sleep(Duration::from_millis(body[0].into())).await,
                _ => {}
            }
            Ok(body)
        })
    }

    fn stream(&self, _from: u64, method: u32, mut stream: Duplex) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if method == HANG {
                return stream.tx.closed().await;
            }
            while let Some(Ok(body)) = stream.rx.recv().await {
                stream.tx.send(body).await.unwrap();
            }
        })
    }
}

fn clock() -> Arc<dyn Clock> {
    Arc::new(SystemClock::new())
}

fn observer() -> Arc<dyn Observer> {
    Arc::new(NoopObserver)
}

/// A link, and the other end of its connection. The small buffer splits most frames.
async fn unserved_link() -> (Link, DuplexStream) {
    let (ours, theirs) = tokio::io::duplex(1000);
    let link = Link::open(Box::new(ours), "session", 2, clock(), observer());
    (link.await.unwrap(), theirs)
}

fn spawn_callee(mut stream: Box<dyn Stream>) -> JoinHandle<std::io::Result<()>> {
    tokio::spawn(async move {
        assert_eq!(read_session(&mut stream).await?, "session");
        serve(stream, 1, &TestService, &clock(), &observer()).await
    })
}

async fn served_link() -> (Link, JoinHandle<std::io::Result<()>>) {
    let (link, theirs) = unserved_link().await;
    (link, spawn_callee(Box::new(theirs)))
}

/// K2: an answer never reaches another call, which linearizable reads depend on.
#[tokio::test(start_paused = true)]
async fn each_call_gets_its_own_answer_in_any_order() {
    let (link, _callee) = served_link().await;
    let call = async |number: usize| {
        let body = Bytes::from(vec![(number * 7) as u8; 1 + number * 13 % 3000]);
        let answer = link.call(DELAY, body.clone(), LIMIT);
        if number.is_multiple_of(5) {
            assert_eq!(answer.now_or_never(), None, "this caller gives up");
        } else {
            assert_eq!(answer.await, Ok(body));
        }
    };
    join_all((0..3 * CALLS_MAX).map(call)).await;
}

#[tokio::test(start_paused = true)]
async fn errors_and_time_limits_end_only_their_call() {
    let (link, _callee) = served_link().await;
    let call = |method| link.call(method, Bytes::new(), LIMIT);
    assert_eq!(call(REFUSE).await, Err(NetError::Refused("no".to_owned())));
    assert_eq!(call(HANG).await, Err(NetError::Timeout));
    assert_eq!(call(ECHO).await, Ok(Bytes::new()));
}

/// K8: only a call that was not sent may be sent again.
#[tokio::test(start_paused = true)]
async fn call_counts_as_unreachable_only_if_it_was_not_sent() {
    let (link, callee) = served_link().await;
    let mut stream = link.stream(ECHO).await.unwrap();
    let (sent, ()) = tokio::join!(link.call(HANG, Bytes::new(), LIMIT), async {
        sleep(LIMIT / 2).await;
        callee.abort();
    });
    assert!(matches!(sent, Err(NetError::Lost(_))), "{sent:?}");
    assert!(matches!(
        stream.rx.recv().await,
        Some(Err(NetError::Lost(_)))
    ));

    let later = link.call(ECHO, Bytes::new(), LIMIT).await;
    assert!(matches!(later, Err(NetError::Unreachable(_))), "{later:?}");
}

#[tokio::test(start_paused = true)]
async fn stream_keeps_its_order_and_outlives_its_link() {
    let (link, callee) = served_link().await;
    let mut stream = link.stream(ECHO).await.unwrap();
    drop(link);

    let frames = [0, 1, 3 << 20, 70_000, 2].map(|bytes| Bytes::from(vec![bytes as u8; bytes]));
    for frame in &frames {
        stream.tx.send(frame.clone()).await.unwrap();
    }
    for frame in frames {
        assert!(stream.rx.recv().await == Some(Ok(frame)));
    }

    drop(stream);
    let ended = callee.await.unwrap().unwrap_err();
    assert_eq!(ended.kind(), std::io::ErrorKind::UnexpectedEof);
}

#[tokio::test(start_paused = true)]
async fn stream_that_is_not_read_is_closed_without_its_link() {
    let (link, _callee) = served_link().await;
    let mut stream = link.stream(HANG).await.unwrap();
    for _ in 0..=STREAM_FRAMES_MAX {
        stream.tx.send(Bytes::new()).await.unwrap();
    }
    assert_eq!(stream.rx.recv().await, None);
    assert_eq!(link.call(ECHO, Bytes::new(), LIMIT).await, Ok(Bytes::new()));
}

#[tokio::test(start_paused = true)]
async fn idle_link_stays_open_and_a_silent_one_is_closed() {
    let (idle, _callee) = served_link().await;
    let (silent, _not_served) = unserved_link().await;
    sleep(10 * KEEPALIVE).await;

    assert_eq!(idle.call(ECHO, Bytes::new(), LIMIT).await, Ok(Bytes::new()));
    let result = silent.call(ECHO, Bytes::new(), LIMIT).await;
    assert!(
        matches!(result, Err(NetError::Unreachable(_))),
        "{result:?}"
    );
}

/// P1.
#[tokio::test(start_paused = true)]
async fn frames_against_the_protocol_end_the_link() {
    let encode = |frame: Frame| {
        let mut output = BytesMut::new();
        frame.encode(&mut output);
        output.to_vec()
    };
    let call = encode(Frame::Call {
        id: 1,
        method: HANG,
        limit: LIMIT,
        body: Bytes::new(),
    });
    let open = encode(Frame::Open {
        id: 1,
        method: HANG,
    });
    let answer = encode(Frame::Answer {
        id: 1,
        result: Ok(Bytes::new()),
    });

    for (frames, expected) in [
        (vec![0xff; 4], "a frame is too large"),
        (
            [&[0; 4][..], &[99; 13]].concat(),
            "a frame has an unknown kind",
        ),
        (call.repeat(CALLS_MAX + 1), "too many calls"),
        (open.repeat(100), "too many streams"),
        (answer, "the caller has sent an answer"),
    ] {
        let (mut ours, theirs) = tokio::io::duplex(1 << 20);
        let bytes = [super::PREFACE, b"\x07session", &frames].concat();
        ours.write_all(&bytes).await.unwrap();
        let ended = spawn_callee(Box::new(theirs)).await.unwrap();
        assert_eq!(ended.unwrap_err().to_string(), expected);
    }
}
