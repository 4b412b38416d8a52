//! Restarting a member.

use catena_client::request;

use crate::fixture::MemberFixture;

#[tokio::test]
async fn restarted_member_keeps_its_data_and_ids() {
    let fixture = MemberFixture::start_with(|config| config.engine = Default::default()).await;
    fixture.put("a", "1").await;

    let id = fixture.member.id();
    let dir = fixture.stop().await;
    let fixture = MemberFixture::start_in(dir, |config| {
        config.engine = Default::default();
        // Once there is data, the bootstrap flags have no effect.
        config.token = "another".to_owned();
    })
    .await;
    assert_eq!(fixture.member.id(), id);

    let read = fixture.get("a").await;
    assert_eq!(read.kvs[0].value(), "1");
    assert_eq!(read.header.unwrap().revision, 2);
    assert_eq!(fixture.put("a", "2").await.revision, 3);
}

#[tokio::test]
async fn port_in_use_is_reported_before_anything_is_written() {
    let fixture = MemberFixture::start().await;
    let dir = tempfile::tempdir().unwrap();
    let mut config = crate::fixture::config(&dir);
    config.listen_client = vec![fixture.url("").parse().unwrap()];
    let refused = catena_server::Member::start(config, catena_runtime::Runtime::system()).await;
    let text = refused.err().unwrap().to_string();
    assert!(
        text.starts_with(&format!("cannot listen on {}", fixture.url(""))),
        "{text}"
    );
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn handles_of_a_stopped_member_do_not_keep_its_data_open() {
    let persistent = |config: &mut catena_server::ServerConfig| config.engine = Default::default();
    let fixture = MemberFixture::start_with(persistent).await;
    let old = fixture.member.kv();
    old.put(request::put("a", "1")).await.unwrap();
    let dir = fixture.stop().await;
    let fixture = MemberFixture::start_in(dir, persistent).await;
    assert_eq!(fixture.get("a").await.kvs[0].value(), "1");
    let error = old.range(request::get("a")).await.unwrap_err();
    assert!(error.to_string().contains("server stopped"), "{error}");
}
