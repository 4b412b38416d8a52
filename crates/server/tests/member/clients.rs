//! The list of the clients of all members.

use catena_audit::clients::{ClientList, ClientUsage};
use catena_client::{Kv, Options, Remote, pb, request};
use framework::eventually;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    fixture::{MemberFixture, TIMEOUT},
    three_members::Cluster,
};

fn connect(fixture: &MemberFixture) -> Remote {
    Remote::connect(&[fixture.url("")], Options::default()).unwrap()
}

/// Waits until the remote clients of the member with this name, added up, satisfy a condition.
async fn expect(asked: &MemberFixture, name: &str, condition: impl Fn(&ClientUsage) -> bool) {
    let check = async || {
        let mut list = ClientList::fetch(&*asked.member.kv()).await.unwrap();
        list.clients.retain(|client| client.members.contains(name));
        list.group_by_host();
        let mut remote = list
            .clients
            .iter()
            .filter(|client| client.address == "127.0.0.1");
        remote.any(&condition).then_some(()).ok_or(list)
    };
    eventually("the expected figures", TIMEOUT, check)
        .await
        .unwrap();
}

#[tokio::test]
async fn requests_bytes_and_watches_are_counted_also_after_the_connection_has_closed() {
    let fixture = MemberFixture::start().await;
    let kv = connect(&fixture);
    kv.put(request::put("a", vec![0; 10_000])).await.unwrap();
    for _ in 0..3 {
        kv.range(request::get("a")).await.unwrap();
    }
    let watch = pb::WatchCreateRequest {
        key: "a".into(),
        ..Default::default()
    };
    let watcher = kv.watch(watch).await.unwrap();
    expect(&fixture, "one", |client| {
        client.connections > 0 && client.watches == 1
    })
    .await;

    drop((watcher, kv));
    expect(&fixture, "one", |client| {
        let traffic = client.total;
        let kilobytes = (traffic.request_bytes / 1000, traffic.response_bytes / 1000);
        client.connections + client.watches == 0 && traffic.requests >= 5 && kilobytes == (10, 30)
    })
    .await;
}

#[tokio::test]
async fn idle_connection_of_the_json_api_is_listed() {
    let fixture = MemberFixture::start().await;
    let address = fixture.url("").replace("http://", "");
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request =
        "POST /v3/kv/range HTTP/1.1\r\nhost: a\r\ncontent-length: 14\r\n\r\n{\"key\":\"YQ==\"}";
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.read_u8().await.unwrap();
    expect(&fixture, "one", |client| client.connections == 1).await;

    drop(stream);
    expect(&fixture, "one", |client| client.connections == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_counts_for_its_last_renewal_and_a_stopped_member_is_named() {
    let mut cluster = Cluster::start().await;
    let [first, second, asked] = &cluster.members[..] else {
        panic!("the cluster has three members");
    };

    let grant = pb::LeaseGrantRequest { id: 7, ttl: 600 };
    connect(first).lease_grant(grant).await.unwrap();
    expect(asked, "m0", |client| client.leases == 1).await;

    let moved = connect(second);
    moved.range(request::get("a")).await.unwrap();
    moved.lease_renew(7).await.unwrap();
    expect(asked, "m1", |client| client.leases == 1).await;
    expect(asked, "m0", |client| client.leases == 0).await;

    moved.lease_revoke(7).await.unwrap();
    expect(asked, "m1", |client| client.leases == 0).await;

    cluster.members.remove(0).stop().await;
    let list = ClientList::fetch(&moved).await.unwrap();
    assert!(list.missing.iter().any(|missing| missing.member == "m0"));
}
