//! The mirror and the exchange of logins, on stores in this process.

use std::sync::Arc;

use catena_client::{
    Kv,
    pb::{PutRequest, RangeRequest},
    request::{self, Operation},
};
use catena_server::TemporaryMember;
use catena_util::task::join_all;

use crate::{
    ctl,
    logins::Logins,
    mirror::{Mirror, write},
    snapshot::{Snapshot, key},
};

struct Store {
    kv: Arc<dyn Kv>,
    _member: TemporaryMember,
}

impl Store {
    fn start() -> Self {
        let member = TemporaryMember::start().unwrap();
        Self {
            kv: member.kv(),
            _member: member,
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
    let (local, global) = (Store::start(), Store::start());
    let lease = local.new_lease().await;
    let revoke = async |name: &str| {
        let keys =
            Vec::from_iter((0..520).map(|it| format!("/auth/v1/default/revoked/{name}{it}")));
        for keys in keys.chunks(64) {
            join_all(keys.iter().map(|key| local.put(key, "", lease))).await;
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

const ACCOUNT: &str = "/auth/v1/default/accounts/ann";

/// The regions `eu` and `us`, and the global store.
struct Regions {
    stores: [Store; 2],
    global: Store,
}

const EU: usize = 0;
const US: usize = 1;

impl Regions {
    fn start() -> Self {
        let (eu, us, global) = (Store::start(), Store::start(), Store::start());
        let stores = [eu, us];
        Self { stores, global }
    }

    async fn set_writer(&self, region: usize) {
        let writer = format!(r#"{{"region":"{}","gateway":""}}"#, ["eu", "us"][region]);
        (self.global)
            .put(&key("default", "shared/writer"), &writer, 0)
            .await;
    }

    /// Runs enough rounds for a region to take over and to push.
    async fn mirror(&self, region: usize) -> anyhow::Result<()> {
        let (local, global) = (self.stores[region].kv.clone(), self.global.kv.clone());
        let mut mirror = Mirror::new(["eu", "us"][region], "default", local, global);
        for _ in 0..3 {
            let snapshot = Snapshot::read(&*self.global.kv, "default").await?;
            mirror
                .round(&snapshot, &request::modified_at("absent", 0))
                .await?;
        }
        Ok(())
    }

    async fn account(&self, region: usize) -> String {
        self.stores[region].get(ACCOUNT).await.unwrap_or_default()
    }
}

#[tokio::test]
async fn own_keys_of_a_region_are_replaced_only_after_a_command() {
    let regions = Regions::start();
    let eu = &regions.stores[EU];
    eu.put(ACCOUNT, "precious", 0).await;
    // The document was published in the empty region.
    regions.mirror(EU).await.unwrap();
    regions.set_writer(US).await;
    regions.mirror(US).await.unwrap();
    let refusal = regions.mirror(EU).await.unwrap_err().to_string();
    assert!(
        refusal.contains(ACCOUNT) && refusal.contains("region overwrite"),
        "{refusal}"
    );
    ctl::overwrite(&*eu.kv, "default", false).await.unwrap();
    // As the writer, it does not replace the keys of the others either.
    regions.set_writer(EU).await;
    regions.mirror(EU).await.unwrap_err();
    assert_eq!(regions.account(EU).await, "precious");

    ctl::overwrite(&*eu.kv, "default", true).await.unwrap();
    regions.mirror(EU).await.unwrap();
    assert_eq!(regions.account(EU).await, "");
    ctl::overwrite(&*eu.kv, "default", true).await.unwrap_err();
}

#[tokio::test]
async fn a_restored_global_store_replaces_no_newer_keys() {
    let regions = Regions::start();
    let change = async |writer: usize, value: &str| {
        regions.set_writer(writer).await;
        regions.mirror(writer).await.unwrap();
        regions.stores[writer].put(ACCOUNT, value, 0).await;
        regions.mirror(writer).await.unwrap();
        regions.mirror(1 - writer).await.unwrap();
        assert_eq!(regions.account(1 - writer).await, value);
    };
    change(EU, "old").await;
    let backup = regions
        .global
        .kv
        .range(request::get_prefix("/"))
        .await
        .unwrap();
    change(US, "new").await;
    for saved in backup.kvs.iter().map(|it| it.view()) {
        let put = request::put(saved.key, saved.value);
        regions.global.kv.put(put).await.unwrap();
    }

    // The lease of the writer in the backup expires, and the present writer gets the next one.
    regions.mirror(US).await.unwrap_err();
    regions.set_writer(US).await;
    regions.mirror(US).await.unwrap();
    regions.mirror(EU).await.unwrap();
    assert_eq!(
        [regions.account(EU).await, regions.account(US).await],
        ["new"; 2]
    );
    let copy = key("default", &format!("mirror/{ACCOUNT}"));
    assert_eq!(regions.global.get(&copy).await.as_deref(), Some("new"));
}

/// C4.
#[tokio::test]
async fn large_apply_arrives_in_one_transaction_with_its_deletions() {
    let regions = Regions::start();
    let [eu, us] = &regions.stores;
    let pruned = "/config/v1/default/gateway/limits.yaml";
    let copy = async || {
        regions.mirror(EU).await.unwrap();
        regions.mirror(US).await.unwrap();
    };
    eu.put(pruned, "limit: 1", 0).await;
    regions.set_writer(EU).await;
    copy().await;

    let documents = (0..300).map(|number| format!("/config/v1/default/gateway/{number}.yaml"));
    let puts = documents.map(|key| request::put(key, "a: 1").op());
    let operations = puts.chain([request::delete(pruned).op()]).collect();
    write(&*eu.kv, Vec::new(), operations).await.unwrap();
    copy().await;

    let all = request::get_prefix("/config/");
    let after = us.kv.range(all.clone()).await.unwrap().kvs;
    assert_eq!(after.len(), 300);
    let revision = after.iter().map(|kv| kv.view().mod_revision).max().unwrap() - 1;
    let before = us.kv.range(RangeRequest { revision, ..all }).await.unwrap();
    let keys: Vec<_> = before.kvs.iter().map(|kv| kv.key()).collect();
    assert_eq!(keys, [pruned]);
}
