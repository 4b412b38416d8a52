//! Performs the steps of `tests/store/clients/client_program.rs` with etcd-client, and prints one line for
//! each.

use std::{env, fs, time::Duration};

use etcd_client::{
    Certificate, Client, Compare, CompareOp, ConnectOptions, Error, EventType, GetOptions,
    PutOptions, TlsOptions, Txn, TxnOp, TxnOpResponse, WatchOptions,
};
use tokio::time::sleep;

const LEASE_TTL_SECS: u64 = 3;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let mut client = connect().await?;

    client.put("c/key", "one", None).await?;
    println!("put");
    let got = client.get("c/key", None).await?;
    println!("get {}", got.kvs()[0].value_str()?);

    for _ in 0..2 {
        let txn = Txn::new()
            .when([Compare::value("c/key", CompareOp::Equal, "one")])
            .and_then([TxnOp::put("c/key", "two", None)])
            .or_else([TxnOp::get("c/key", None::<GetOptions>)]);
        let answer = client.txn(txn).await?;
        match answer.op_responses().first() {
            Some(TxnOpResponse::Get(got)) => println!("txn else {}", got.kvs()[0].value_str()?),
            _ => println!("txn then"),
        }
    }

    let lease = client.lease_grant(LEASE_TTL_SECS as i64, None).await?.id();
    let options = PutOptions::new().with_lease(lease);
    let put = client.put("c/leased", "", Some(options)).await?;
    let renewing = tokio::spawn(keep_alive(client.clone(), lease));
    println!("lease");

    let revision = put.header().expect("the response has no header").revision();
    watch(&mut client, revision + 1).await;
    renewing.abort();
    client.lease_revoke(lease).await?;
    println!("done");
    Ok(())
}

/// The arguments are the endpoint, and optionally the file of an authority, a user and a password.
async fn connect() -> Result<Client, Error> {
    let args: Vec<String> = env::args().skip(1).collect();
    let mut options = ConnectOptions::new();
    if let [_, authority, user, password] = &args[..] {
        let authority = Certificate::from_pem(fs::read(authority)?);
        let tls = TlsOptions::new().ca_certificate(authority);
        options = options.with_tls(tls).with_user(user, password);
    }
    Client::connect(&args[..1], Some(options)).await
}

/// Renews the lease periodically: etcd-client renews once per call and does not retry after an
/// outage.
async fn keep_alive(mut client: Client, lease: i64) {
    loop {
        if let Ok((mut keeper, mut answers)) = client.lease_keep_alive(lease).await {
            while keeper.keep_alive().await.is_ok()
                && let Ok(Some(_)) = answers.message().await
            {
                println!("renewed");
                sleep(Duration::from_secs(LEASE_TTL_SECS) / 6).await;
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Prints events until the key is deleted. etcd-client ends a watch when the connection breaks, so a
/// new watch continues after the last event.
async fn watch(client: &mut Client, mut revision: i64) {
    let mut created = false;
    loop {
        let options = WatchOptions::new().with_start_revision(revision);
        if let Ok(mut stream) = client.watch("c/watched", Some(options)).await {
            while let Ok(Some(response)) = stream.message().await {
                if response.created() && !created {
                    println!("watching");
                    created = true;
                }

                for event in response.events() {
                    let kv = event.kv().expect("events carry a pair");
                    if event.event_type() == EventType::Delete {
                        println!("event delete");
                        return;
                    }
                    println!("event put {}", kv.value_str().expect("values are text"));
                    revision = kv.mod_revision() + 1;
                }
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}
