//! Which requests are retried.

use std::{collections::VecDeque, time::Duration};

use catena_api::errors;
use catena_client::{Error, Kv, Options, Remote, Result, pb, request};
use catena_util::task::spawn;
use tonic::{Code, Status};

use crate::{
    fake_member::{Member, Received, Reply, Script, dead_endpoint},
    within,
};

fn member(replies: impl IntoIterator<Item = Reply>) -> Member {
    Member::start(Script {
        replies: replies.into_iter().collect::<VecDeque<_>>().into(),
        ..Script::default()
    })
}

fn connect(endpoints: &[String]) -> Remote {
    Remote::connect(endpoints, Options::default()).unwrap()
}

async fn get(remote: &Remote) -> Result<pb::RangeResponse> {
    within(remote.range(request::get("k"))).await
}

async fn put(remote: &Remote) -> Result<pb::PutResponse> {
    within(remote.put(request::put("k", "v"))).await
}

#[tokio::test]
async fn read_is_retried_when_unavailable() {
    let member = member([Reply::Fail(errors::LEADER_CHANGED.into())]);
    get(&connect(&[member.endpoint()])).await.unwrap();
    assert_eq!(member.received(), [Received::Range, Received::Range]);
}

#[tokio::test]
async fn read_gives_up_after_a_hundred_attempts() {
    let replies = (0..200).map(|_| Reply::Fail(errors::NO_LEADER.into()));
    let member = member(replies);
    let error = get(&connect(&[member.endpoint()])).await.unwrap_err();
    assert!(error.is(errors::NO_LEADER), "{error}");
    assert_eq!(member.received().len(), 100);
}

#[tokio::test]
async fn permanent_read_error_is_not_retried() {
    let member = member([Reply::Fail(errors::COMPACTED.into())]);
    let error = get(&connect(&[member.endpoint()])).await.unwrap_err();
    assert!(error.is_compacted());
    assert_eq!(member.received(), [Received::Range]);
}

#[tokio::test]
async fn write_is_not_retried_after_a_response() {
    let member = member([Reply::Fail(errors::TIMEOUT.into())]);
    let error = put(&connect(&[member.endpoint()])).await.unwrap_err();
    assert_eq!(
        (error.code(), error.to_string()),
        (Code::Unavailable, errors::TIMEOUT.text.to_owned())
    );
    assert!(error.is_unknown_outcome());
    assert_eq!(member.received(), [Received::Put]);
}

#[tokio::test]
async fn unsent_write_is_retried() {
    let member = member([]);
    // Clients start at a random endpoint, so some of them start at a dead one.
    for _ in 0..8 {
        let remote = connect(&[dead_endpoint(), member.endpoint(), dead_endpoint()]);
        put(&remote).await.unwrap();
    }
    assert_eq!(member.received().len(), 8);
}

#[tokio::test]
async fn unreachable_write_has_known_outcome() {
    let options = Options {
        request_timeout: Duration::from_millis(300),
        ..Options::default()
    };

    let endpoint = dead_endpoint();
    // With a user, the client first requests a token, and that request fails in the same way.
    let with_user = endpoint.replace("//", "//name:secret@");
    for (given, text) in [
        (
            &endpoint,
            format!("cannot connect to {endpoint}: connection refused"),
        ),
        (
            &with_user,
            format!("cannot connect to {endpoint}: connection refused"),
        ),
    ] {
        let remote = Remote::connect(&[given], options).unwrap();
        let error = put(&remote).await.unwrap_err();
        assert_eq!(error, Error::Unreachable(text));
        assert!(!error.is_unknown_outcome());
    }
}

#[tokio::test]
async fn write_interrupted_by_a_crash_has_unknown_outcome() {
    let (member, other) = (member([Reply::Never]), member([]));
    let remote = connect(&[member.endpoint()]);
    let write = spawn(async move { put(&remote).await });
    member.wait_for(Received::Put).await;
    drop(member);
    let error = write.await.unwrap().unwrap_err();
    assert!(matches!(error, Error::Lost(_)), "{error:?}");
    assert!(error.is_unknown_outcome());
    assert_eq!(other.received(), []);
}

#[tokio::test]
async fn read_interrupted_by_a_crash_is_retried_elsewhere() {
    // Each member hangs once, so the first read hangs wherever it is sent.
    let members = [member([Reply::Never]), member([Reply::Never])];
    let remote = connect(&members.each_ref().map(Member::endpoint));
    let read = spawn({
        let remote = remote.clone();
        async move { get(&remote).await }
    });

    let [a, b] = members;
    let (first, second) = within(async {
        loop {
            match (a.received().len(), b.received().len()) {
                (0, 0) => tokio::time::sleep(Duration::from_millis(2)).await,
                (_, 0) => break (a, b),
                _ => break (b, a),
            }
        }
    })
    .await;

    second.script.replies.lock().clear();
    drop(first);
    read.await.unwrap().unwrap();
    assert_eq!(second.received(), [Received::Range]);
}

#[tokio::test]
async fn connection_is_reopened_after_a_restart() {
    let member = member([]);
    let remote = connect(&[member.endpoint()]);
    put(&remote).await.unwrap();
    let member = member.restart();
    get(&remote).await.unwrap();
    put(&remote).await.unwrap();
    assert_eq!(
        member.received(),
        [Received::Put, Received::Range, Received::Put]
    );
}

#[tokio::test]
async fn after_a_timeout_another_member_is_used() {
    let members = [member([Reply::Never]), member([Reply::Never])];
    let options = Options {
        // Enough to connect on a busy machine.
        request_timeout: Duration::from_secs(1),
        ..Options::default()
    };

    let remote = Remote::connect(&members.each_ref().map(Member::endpoint), options).unwrap();
    for _ in 0..2 {
        let error = put(&remote).await.unwrap_err();
        assert_eq!(error, Error::Deadline);
        assert!(error.is_unknown_outcome());
    }
    assert_eq!(
        members.each_ref().map(Member::received),
        [[Received::Put], [Received::Put]]
    );
}

#[tokio::test]
async fn request_carries_the_deadline() {
    let member = member([]);
    put(&connect(&[member.endpoint()])).await.unwrap();
    assert!(member.script.metadata.lock().contains_key("grpc-timeout"));
}

#[tokio::test]
async fn learner_is_skipped() {
    let learner = || Reply::Fail(errors::NOT_SUPPORTED_FOR_LEARNER.into());
    // etcd before 3.6 uses another code. Only the text is compared.
    let old = Reply::Fail(Status::unavailable(errors::NOT_SUPPORTED_FOR_LEARNER.text));
    let members = [member([learner(), learner()]), member([old])];
    let remote = connect(&members.each_ref().map(Member::endpoint));
    put(&remote).await.unwrap();
}
