//! The mirror and the exchange of logins, on stores in this process.

use std::sync::Arc;

use catena_client::{
    Kv,
    pb::{PutRequest, RangeRequest},
    request,
};
use catena_server::{Engine, Member, Runtime, ServerConfig, Url};
use tempfile::TempDir;

use crate::{logins::Logins, snapshot::key};

struct Store {
    kv: Arc<dyn Kv>,
    _member: Member,
    _dir: TempDir,
}

impl Store {
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut config = ServerConfig::new("one", dir.path());
        config.listen_client = vec![Url::http("127.0.0.1", 0)];
        config.listen_peer = vec![Url::http("127.0.0.1", 0)];
        config.advertise_client = Vec::new();
        config.engine = Engine::Memory;
        let member = Member::start(config, Runtime::system()).await.unwrap();
        member.ready().await;
        Self {
            kv: member.kv(),
            _member: member,
            _dir: dir,
        }
    }

    async fn get(&self, key: &str) -> Option<String> {
        let found = self.kv.range(request::get(key.to_owned())).await.unwrap();
        let value = found.kvs.first()?.view().value;
        Some(String::from_utf8(value.to_vec()).unwrap())
    }

    async fn put(&self, key: &str, value: &str, lease: i64) {
        let put = request::put(key.to_owned(), value.to_owned());
        self.kv.put(PutRequest { lease, ..put }).await.unwrap();
    }

    async fn new_lease(&self) -> i64 {
        self.kv.lease_grant(request::grant(3600)).await.unwrap().id
    }
}

#[tokio::test]
async fn logins_are_exchanged_in_pages() {
    const SESSION: &str = "/auth/v1/default/sessions/1";
    let (local, global) = tokio::join!(Store::start(), Store::start());
    let lease = local.new_lease().await;
    let revoke = async |name: &str| {
        let keys =
            Vec::from_iter((0..520).map(|it| format!("/auth/v1/default/revoked/{name}{it}")));
        for keys in keys.chunks(64) {
            futures_util::future::join_all(keys.iter().map(|key| local.put(key, "", lease))).await;
        }
    };
    let copies = async || {
        let all = request::get_prefix(key("default", "logins/revoked/"));
        let count_only = true;
        let found = global.kv.range(RangeRequest { count_only, ..all });
        found.await.unwrap().count
    };
    revoke("old").await;
    local
        .put(SESSION, r#"{"generation":1}"#, local.new_lease().await)
        .await;
    let mut logins = Logins::new("default", &local.kv, &global.kv);
    assert!(logins.round().await.unwrap());
    assert_eq!(copies().await, 500);
    assert!(!logins.round().await.unwrap());
    assert_eq!(copies().await, 520);

    // Changes do not wait for a sweep, and the higher generation wins.
    revoke("new").await;
    let (newer, copy) = (r#"{"generation":2}"#, key("default", "logins/sessions/1"));
    global.put(&copy, newer, global.new_lease().await).await;
    local
        .put(SESSION, r#"{"generation":1}"#, local.new_lease().await)
        .await;
    logins.round().await.unwrap();
    assert_eq!(copies().await, 1040);
    assert_eq!(local.get(SESSION).await.as_deref(), Some(newer));
    assert_eq!(global.get(&copy).await.as_deref(), Some(newer));
}
