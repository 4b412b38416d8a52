//! The chain as separate processes on database servers, Redis and Kafka.

use anyhow::{Context, Result};
use framework::{
    Suite, Target, http_get,
    programs::{
        DatabaseKind, DatabaseServer, MissingProgram, RedisServer, Release, ShardingProxy,
        kafka::Kafka,
    },
    with_time_limit,
};
use sqlx::Connection;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    TIME_LIMIT,
    fixture::{Chain, SERVICES},
    orders::faults::kill_under_load,
    poll,
};

const PROXY_TEST: &str = "orders::servers::shardingsphere_proxy";

pub(crate) fn add(suite: &mut Suite) {
    suite.add(
        "orders::servers::mysql_redis_and_kafka".to_owned(),
        mysql_redis_and_kafka,
    );
    suite.add(PROXY_TEST.to_owned(), shardingsphere_proxy);
    suite.add("orders::servers::postgres".to_owned(), postgres);
}

fn use_databases(chain: &mut Chain, url: impl Fn() -> Result<String>) -> Result<()> {
    for service in SERVICES {
        chain.set(&format!("{service}-database"), &url()?);
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn mysql_redis_and_kafka() -> Result<()> {
    catena_queue::check_url("kafka://127.0.0.1:1")
        .map_err(|error| MissingProgram::new("Kafka", error))?;
    let Some(redis) = RedisServer::start("the chain on MySQL, Redis and Kafka").await? else {
        return Ok(());
    };
    let (kafka, mysql) =
        tokio::try_join!(Kafka::start(), DatabaseServer::start(DatabaseKind::MySql))?;
    for registry in [Target::Catena, Target::Etcd(Release::V37)] {
        let mut chain = Chain::new(registry).await?;
        use_databases(&mut chain, || mysql.create_database())?;
        chain.set("order-redis", redis.url().expose());
        chain.set("queue-url", &kafka.url());
        // A broker on a busy machine loses shorter sessions again and again.
        chain.set("queue-lease-time", "6s");
        let run = with_time_limit(TIME_LIMIT, async {
            chain.start_separately(&[]).await?;
            kill_under_load(&mut chain, &[&SERVICES]).await?;
            poll("the stock is in Redis", async || {
                chain.gateway.get("/stock/tea").await.ok()?;
                has_stock(&redis).await.ok()?.then_some(())
            })
            .await?;
            // The next run uses the same topics, and must not get the messages of this one.
            let is_idle = |lines: &[String]| lines[1..].iter().all(|line| line.ends_with(" 0 0"));
            assert_eq!(chain.ctl_until("queue lag", is_idle).await?.len(), 5);
            let doctor = format!("doctor order --queue-url {}", kafka.url());
            let report = chain.catena(&doctor).await?.stdout;
            assert!(
                report.contains("order-results") && report.contains("too few copies"),
                "{report}"
            );

            chain.set("queue-url", &chain.sqlite("forgotten"));
            chain.add("order2", &["order"])?;
            poll("an instance with another queue is refused", async || {
                let ready = http_get(chain.address("order2", "order"), "/readyz")
                    .await
                    .ok()?;
                (ready.status == 503 && ready.body.contains("--queue-url")).then_some(())
            })
            .await?;
            // The command must still find Kafka, or the next run is refused as another environment.
            chain.ctl("queue release").await?;
            Ok(())
        });
        let result = run.await;
        chain
            .finish(result)
            .with_context(|| format!("registry {registry:?}"))?;
    }
    Ok(())
}

/// Deletes the cached stock, and returns whether it was there.
async fn has_stock(redis: &RedisServer) -> Result<bool> {
    let url = redis.url();
    let mut stream = TcpStream::connect(url.expose().trim_start_matches("redis://")).await?;
    stream
        .write_all(b"DEL catena:default:stock:tea\r\n")
        .await?;
    let mut reply = [0; 2];
    stream.read_exact(&mut reply).await?;
    Ok(reply == *b":1")
}

#[tokio::main(flavor = "current_thread")]
async fn postgres() -> Result<()> {
    let server = DatabaseServer::start(DatabaseKind::Postgres).await?;
    run_on(|| server.create_database()).await
}

/// All services and the queue share one database.
#[tokio::main(flavor = "current_thread")]
async fn shardingsphere_proxy() -> Result<()> {
    if !ShardingProxy::isolate(PROXY_TEST)? {
        return Ok(());
    }
    let mysql = DatabaseServer::start(DatabaseKind::MySql).await?;
    let proxy = ShardingProxy::start(&mysql).await?;
    // On a busy machine, its first login takes longer than a service waits at its start.
    poll("the proxy accepts a login", async || {
        sqlx::MySqlConnection::connect(&proxy.url()).await.ok()
    })
    .await?;
    run_on(|| Ok(proxy.url())).await
}

/// Runs the services and the queue on these databases.
async fn run_on(url: impl Fn() -> Result<String>) -> Result<()> {
    let mut chain = Chain::new(Target::Catena).await?;
    use_databases(&mut chain, &url)?;
    chain.set("queue-url", &url()?);
    chain.set("queue-lease-time", "2s");
    let run = with_time_limit(TIME_LIMIT, async {
        chain.start_separately(&[]).await?;
        kill_under_load(&mut chain, &[&["order", "payment"]]).await
    });
    let result = run.await;
    chain.finish(result)
}
