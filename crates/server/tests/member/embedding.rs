//! The examples of `docs/store/embedding.md`, and [`TemporaryMember`].

use std::{error::Error, path::Path};

use catena_client::{Kv, Remote, request};
use catena_server::{Member, Runtime, ServerConfig, TemporaryMember};

#[tokio::test]
async fn greeting_is_stored() -> Result<(), Box<dyn Error>> {
    let etcd = TemporaryMember::start()?;
    let client = Remote::builder(&[etcd.endpoint()]).connect()?;
    client.put(request::put("greeting", "hello")).await?;
    assert_eq!(client.range(request::get("greeting")).await?.count, 1);
    Ok(())
}

async fn count_starts(data_dir: &Path) -> Result<i64, Box<dyn Error>> {
    let config = ServerConfig::new("shop", data_dir).with_free_ports();
    let member = Member::start(config, Runtime::system()).await?;
    member.ready().await;
    member.kv().put(request::put("started", "")).await?;
    let found = member.kv().range(request::get("started")).await?;
    member.stop().await;
    Ok(found.kvs[0].view().version)
}

#[test]
fn examples_of_the_manual_are_in_this_file() {
    let page = include_str!("../../../../docs/store/embedding.md");
    let blocks: Vec<&str> = page.split("```rust").skip(1).collect();
    assert!(!blocks.is_empty());
    for block in blocks {
        let (code, _) = block.split_once("```").unwrap();
        assert!(include_str!("embedding.rs").contains(code), "{code}");
    }
}

#[tokio::test]
async fn member_on_free_ports_keeps_its_data() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(count_starts(dir.path()).await.unwrap(), 1);
    assert_eq!(count_starts(dir.path()).await.unwrap(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_members_are_independent_and_clean_up() {
    let first = TemporaryMember::start().unwrap();
    let second = TemporaryMember::start().unwrap();
    let (kv, dir) = (first.kv(), first.dir().to_owned());
    kv.put(request::put("a", "1")).await.unwrap();
    let _open_watch = kv.watch(request::watch("a")).await.unwrap();
    assert!(dir.join("member").exists());
    drop(first);
    assert!(!dir.exists());
    assert!(kv.range(request::get("a")).await.is_err());
    assert_eq!(second.kv().range(request::get("a")).await.unwrap().count, 0);
}

#[test]
fn failed_start_of_a_temporary_member_names_the_cause() {
    let started = TemporaryMember::start_with(|config| config.listen_client.clear());
    assert!(started.is_err_and(|error| error.to_string().contains("listen_client")));
}
