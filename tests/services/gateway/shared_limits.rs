//! Rate limits that gateways share through the store or Redis.

use catena_redis::{Redis, Script};
use framework::{programs::RedisServer, wait_until};
use serde_json::json;

use crate::fixture::{Options, STEP_TIMEOUT, TestGateway, http_client::Client, start_store};

#[tokio::test]
async fn gateways_share_a_limit() {
    let (mut store, kv) = start_store().await;
    let limit = json!({"rate": "60/24h", "burst": 30, "by": "route", "shared": true});
    let policies = json!({"paths": [{"path": "/hello", "limits": [limit]}]});

    let mut clients = Vec::new();
    let mut gateways = Vec::new();
    for _ in 0..3 {
        let options = Options {
            store: Some(kv.clone()),
            ..Options::default()
        };
        let gateway = TestGateway::start_with(options).await;
        gateway.set_policies(policies.clone());
        clients.push(gateway.client().await);
        gateways.push(gateway);
    }

    let known = r#"catena_policy_limit_gateways{limit="60/24h by route",policy="/hello"} 3"#;
    for gateway in &gateways {
        gateway.wait_for_metric(known).await;
    }

    let mut allowed = 0;
    for _ in 0..20 {
        for client in &mut clients {
            let response = client.call("GET", "/hello", None).await;
            allowed += u32::from(response.status == 200);
        }
    }
    assert!((27..=33).contains(&allowed), "{allowed} requests");

    // Without the store, the gateways keep their shares.
    store.members[0].kill().unwrap();
    for client in &mut clients {
        assert_eq!(client.call("GET", "/hello", None).await.status, 429);
        assert_eq!(client.call("GET", "/ping", None).await.status, 200);
    }
}

/// The requests whose shared limits were checked without Redis.
fn redis_fallbacks(gateway: &TestGateway) -> u64 {
    let metrics = gateway.app.metrics().render().unwrap();
    let mut lines = metrics.lines();
    let value = lines.find_map(|line| line.strip_prefix("catena_policy_redis_fallbacks_total "));
    value.unwrap().parse().unwrap()
}

/// Sends 15 requests for each of four users of a group, in turn to each gateway. Returns how many
/// requests of each user were allowed.
async fn allowed_in_group(clients: &mut [Client], group: &str) -> Vec<u32> {
    let mut allowed = Vec::new();
    for user in ["a", "b", "c", "d"] {
        let mut count = 0;
        for _ in 0..5 {
            for client in &mut *clients {
                let user = format!("{group}-{user}");
                let headers = [("x-group", group), ("x-user", &user)];
                let response = client.call_with("GET", "/hello", &headers, "").await;
                assert!(matches!(response.status, 200 | 429), "{response:?}");
                count += u32::from(response.status == 200);
            }
        }
        allowed.push(count);
    }
    allowed
}

#[tokio::test]
async fn gateways_count_requests_for_shared_limits_in_redis() -> anyhow::Result<()> {
    let Some(mut redis) = RedisServer::start("shared limits in Redis").await? else {
        return Ok(());
    };
    let (_store, kv) = start_store().await;
    let policies = json!({"paths": [{"path": "/hello", "limits": [
        {"rate": "30/24h", "burst": 30, "by": {"header": "x-group"}, "shared": true},
        {"rate": "10/24h", "burst": 10, "by": {"header": "x-user"}, "shared": true},
    ]}]});
    let mut clients = Vec::new();
    let mut gateways = Vec::new();
    for _ in 0..3 {
        let options = Options {
            store: Some(kv.clone()),
            redis: Some(Redis::connect(&redis.url())?),
            ..Options::default()
        };
        let gateway = TestGateway::start_with(options).await;
        gateway.set_policies(policies.clone());
        clients.push(gateway.client().await);
        gateways.push(gateway);
    }
    // On a busy machine, Redis can be too slow for a request. Then the result is not exact.
    let fallbacks = || -> u64 { gateways.iter().map(redis_fallbacks).sum() };
    let mut attempts = 0;
    let allowed = wait_until("Redis answers in time", STEP_TIMEOUT, async || {
        attempts += 1;
        let before = fallbacks();
        let allowed = allowed_in_group(&mut clients, &format!("group-{attempts}")).await;
        (fallbacks() == before).then_some(allowed)
    });
    assert_eq!(allowed.await?, [10, 10, 10, 0]);

    let known = r#"catena_policy_limit_gateways{limit="30/24h by x-group",policy="/hello"} 3"#;
    for gateway in &gateways {
        gateway.wait_for_metric(known).await;
    }
    redis.kill();
    let used_up = format!("group-{attempts}");
    assert_eq!(allowed_in_group(&mut clients, &used_up).await, [0; 4]);

    let allowed = allowed_in_group(&mut clients, "without-redis").await;
    let total: u32 = allowed.iter().sum();
    assert!((27..=33).contains(&total), "{allowed:?}");
    Ok(())
}

#[tokio::test]
async fn limits_in_redis_hold_after_its_clock_was_set_back() -> anyhow::Result<()> {
    let Some(server) = RedisServer::start("shared limits after a change of the clock").await?
    else {
        return Ok(());
    };

    let redis = Redis::connect(&server.url())?;
    let policies = json!({"paths": [
        {"path": "/hello", "limits": [{"rate": "1/s", "shared": true}]},
    ]});
    let options = Options {
        redis: Some(redis.clone()),
        ..Options::default()
    };
    let gateway = TestGateway::start_with(options).await;
    gateway.set_policies(policies);

    let mut client = gateway.client().await;
    let response = client.call_with("GET", "/hello", &[], "").await;
    assert_eq!(response.status, 200);

    // Times that were stored before the change are in the future.
    let script = "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('SET', key, '9e15') end \
                  return {}";
    redis.run(&Script::new(script), &[], &[]).await;

    let allowed = wait_until("a request is allowed", STEP_TIMEOUT, async || {
        let response = client.call_with("GET", "/hello", &[], "").await;
        (response.status == 200).then_some(())
    });
    allowed.await
}
