//! Calls over gRPC and HTTP: instances that fail, restart, drain or are missing.

use std::time::Duration;

use bytes::Bytes;
use catena_telemetry::trace::{Kind, Recorder, Sampling, SpanKind};
use catena_util::task::spawn;
use futures_util::stream;
use http_body_util::{BodyExt, Empty, StreamBody};
use hyper::body::Frame;
use tokio::{
    net::TcpListener,
    time::{Instant, sleep},
};
use tokio_util::task::AbortOnDropHandle;
use tonic::Code;
use tower::Service;

use super::{
    faulty_server::{self, Fault, FaultyServer},
    fixtures::{List, Load, TIMEOUT, instance, options, wait_until},
    grpc_server::{Client, Server},
    http_server::HttpServer,
};
use crate::{
    Instance, Status as InstanceStatus, balance,
    channel::{CallOptions, CallTimeout, ChannelOptions, Error, UsedInstances},
    health,
};

#[tokio::test]
async fn calls_reach_every_instance() {
    let servers = [
        Server::start("a").await,
        Server::start("b").await,
        Server::start("c").await,
    ];
    let list = List::of(&[
        servers[0].instance(),
        servers[1].instance(),
        servers[2].instance(),
    ]);

    let channel = list.channel(options());
    let client = Client::new(channel.clone());
    for _ in 0..30 {
        client.call("Id").await.unwrap();
    }
    assert!(servers.iter().all(|server| server.calls() == 10));
    assert_eq!(channel.connections(), 3, "one for each instance");

    let totals = channel.totals();
    assert_eq!((totals.calls, totals.repeats), (30, 0));

    let instances = channel.instances();
    assert!(
        instances
            .iter()
            .all(|view| view.in_flight == 0 && view.rtt.is_some())
    );
}

#[tokio::test]
async fn status_unknown_counts_in_figures_and_ejects_no_instance() {
    let servers = [Server::start("a").await, Server::start("b").await];
    let list = List::of(&[servers[0].instance(), servers[1].instance()]);
    let channel = list.channel(options());
    let client = Client::new(channel.clone());
    let recorder = Recorder::new(Sampling::default());
    recorder.start_figures();

    let span = recorder.tracer("caller").accept(None, SpanKind::Server);
    span.scope(async {
        for _ in 0..40 {
            assert_eq!(
                client.call("Throw").await.unwrap_err().code(),
                Code::Unknown
            );
        }
    })
    .await;

    let calls = recorder
        .take_figures()
        .into_iter()
        .filter(|it| it.kind == Kind::Call);
    assert_eq!(calls.map(|it| it.errors).sum::<u32>(), 40);
    assert!(servers.iter().all(|server| server.calls() == 20));
}

#[tokio::test]
async fn rolling_restart_under_load_fails_no_call() {
    for announced in [true, false] {
        let mut servers = Vec::new();
        for id in ["a", "b", "c"] {
            servers.push(Server::start(id).await);
        }

        let instances = |servers: &[Server]| -> Vec<Instance> {
            servers.iter().map(Server::instance).collect()
        };
        let list = List::of(&instances(&servers));

        let balance = balance::Options {
            slow_start: Duration::ZERO,
            ..balance::Options::default()
        };
        let channel = list.channel(ChannelOptions {
            balance,
            ..options()
        });

        let load = Load::start(&channel);
        for index in 0..servers.len() {
            load.wait_for_calls(200).await;
            if announced {
                let mut draining = instances(&servers);
                draining[index].status = InstanceStatus::Draining;
                list.set(&draining);
                load.wait_for_calls(200).await;
            }

            let id = servers[index].id.clone();
            servers[index].stop().await;

            // Without an announcement, the list contains the old address for a while.
            load.wait_for_calls(200).await;
            servers[index] = Server::start(&id).await;
            list.set(&instances(&servers));
        }

        wait_until("every instance is called", || {
            servers.iter().all(|server| server.calls() > 0)
        })
        .await;

        let calls = load.finish().await;
        println!(
            "announced {announced}: 0 of {calls} calls failed, {:?}",
            channel.totals()
        );
    }
}

#[tokio::test]
async fn connection_closed_by_age_fails_no_call() {
    let server = Server::start_with_age("a", Duration::from_millis(30)).await;
    let list = List::of(&[server.instance()]);
    let channel = list.channel(options());
    let load = Load::start(&channel);
    load.wait_for_calls(2000).await;
    let calls = load.finish().await;
    println!("0 of {calls} calls failed, {:?}", channel.totals());
    assert_eq!(server.calls(), calls, "no call is made twice");
}

#[tokio::test]
async fn dead_instance_is_skipped() {
    let server = Server::start("a").await;
    let list = List::of(&[
        server.instance(),
        instance(
            "dead1",
            &format!("grpc://{}", faulty_server::dead_address(1)),
        ),
        instance(
            "dead2",
            &format!("grpc://{}", faulty_server::dead_address(2)),
        ),
    ]);

    let channel = list.channel(options());
    let client = Client::new(channel.clone());
    for _ in 0..50 {
        assert_eq!(client.call("Id").await.unwrap(), "a");
    }
    assert!(channel.totals().repeats > 0);
}

#[tokio::test]
async fn instance_that_never_responds_is_skipped() {
    let server = Server::start("a").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent = format!("grpc://{}", listener.local_addr().unwrap());
    let list = List::of(&[server.instance(), instance("silent", &silent)]);
    let channel = list.channel(ChannelOptions {
        connect_timeout: Duration::from_secs(3),
        ..options()
    });
    let client = Client::new(channel.clone());
    for _ in 0..20 {
        assert_eq!(client.call("Id").await.unwrap(), "a");
    }
}

#[tokio::test]
async fn refused_stream_is_retried_at_another_instance() {
    let faulty_server = FaultyServer::start("r", Fault::RefuseStream).await;
    let server = Server::start("a").await;
    let list = List::of(&[server.instance(), faulty_server.instance()]);
    let client = Client::new(list.channel(options()));
    for _ in 0..10 {
        assert_eq!(client.call("Id").await.unwrap(), "a");
    }
    assert!(
        faulty_server.requests() >= 5,
        "the faulty server received calls as well"
    );
}

#[tokio::test]
async fn call_with_unknown_outcome_is_not_retried() {
    let faulty_server = FaultyServer::start("x", Fault::HangUp).await;
    let server = Server::start("a").await;
    let list = List::of(&[server.instance(), faulty_server.instance()]);
    let client = Client::new(list.channel(options()));

    let mut lost = 0;
    for _ in 0..8 {
        if let Err(status) = client.call("Id").await {
            assert_eq!(status.code(), Code::Unavailable);
            let error = Error::of(&status).unwrap();
            assert!(matches!(error, Error::Lost { .. }), "{error}");
            assert!(error.is_unknown_outcome());
            lost += 1;
        }
    }

    assert!(lost > 0);
    assert_eq!(faulty_server.requests(), lost, "each request was seen once");
    assert_eq!(
        server.calls(),
        8 - lost,
        "lost calls were not retried at another instance"
    );
}

#[tokio::test]
async fn repeated_call_prefers_another_instance() {
    let servers = [Server::start("a").await, Server::start("b").await];
    let list = List::of(&[servers[0].instance(), servers[1].instance()]);
    let balance = balance::Options {
        algorithm: balance::Algorithm::Random,
        ..options().balance
    };
    let client = Client::new(list.channel(ChannelOptions {
        balance,
        ..options()
    }));

    for _ in 0..20 {
        let used = UsedInstances::default();
        let first = client.call_with("Id", used.clone()).await.unwrap();
        let second = client.call_with("Id", used.clone()).await.unwrap();
        assert_ne!(first, second);
        // Both have been used, so any may be used again.
        client.call_with("Id", used).await.unwrap();
    }
}

#[tokio::test]
async fn deadline_covers_head_and_messages() {
    let server = Server::start("a").await;
    let list = List::of(&[server.instance()]);
    let channel = list.channel(options());
    let client = Client::new(channel.clone());
    for method in ["Hang", "HangInBody"] {
        let limit = CallOptions {
            limit: CallTimeout::Within(Duration::from_millis(100)),
            ..CallOptions::default()
        };
        let status = client.call_with(method, limit).await.unwrap_err();
        assert_eq!(
            status.code(),
            Code::DeadlineExceeded,
            "{method}: {status:?}"
        );
    }

    // The server learns about the deadline and stops both calls.
    wait_until("the server stops the call", || server.running() == 0).await;
    assert!(channel.instances().iter().all(|view| view.in_flight == 0));

    let remaining = client.call("Timeout").await.unwrap();
    assert!(
        remaining.ends_with('u') || remaining.ends_with('m'),
        "the server should get the remaining time: {remaining:?}"
    );

    let never = CallOptions {
        limit: CallTimeout::Never,
        ..CallOptions::default()
    };
    assert_eq!(client.call_with("Timeout", never).await.unwrap(), "");
}

#[tokio::test]
async fn deadline_ends_a_response_that_always_has_data_ready() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("grpc://{}", listener.local_addr().unwrap());

    // Unlike a gRPC server, this one ignores the deadline.
    let _server = AbortOnDropHandle::new(spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        let mut connection = h2::server::handshake(stream).await.unwrap();
        let (_request, mut respond) = connection.accept().await.unwrap().unwrap();
        let head = http::Response::new(());
        let mut body = respond.send_response(head, false).unwrap();
        for _ in 0..2 {
            body.send_data(Bytes::from_static(b"data"), false).unwrap();
        }
        // Sends what was queued, until the client closes the connection.
        let _closed = connection.accept().await;
    }));

    let list = List::of(&[instance("a", &endpoint)]);
    let mut channel = list.channel(options());
    let request = http::Request::post("/test.Echo/Id").body(tonic::body::Body::empty());
    let mut body = channel.call(request.unwrap()).await.unwrap().into_body();
    body.frame().await.unwrap().unwrap();
    tokio::time::pause();
    tokio::time::advance(TIMEOUT).await;

    let error = body.frame().await.unwrap().unwrap_err();
    assert_eq!(error.code(), Code::DeadlineExceeded);
    assert_eq!(channel.instances()[0].in_flight, 0);
}

#[tokio::test]
async fn callers_without_patience_do_not_eject_the_instance() {
    let server = Server::start("a").await;
    let list = List::of(&[server.instance()]);
    let channel = list.channel(options());
    let client = Client::new(channel.clone());
    client.call("Id").await.unwrap();
    for _ in 0..10 {
        let limit = CallOptions {
            limit: CallTimeout::Within(Duration::from_millis(5)),
            ..CallOptions::default()
        };
        client.call_with("Hang", limit).await.unwrap_err();
    }
    assert_eq!(channel.totals().ejections, 0);
}

#[tokio::test]
async fn dropped_call_is_cancelled() {
    let server = Server::start("a").await;
    let list = List::of(&[server.instance()]);
    let channel = list.channel(options());
    let client = Client::new(channel.clone());
    let call = spawn(async move { client.call("Hang").await });
    wait_until("the call runs", || server.running() == 1).await;
    assert_eq!(channel.instances()[0].in_flight, 1);
    call.abort();
    wait_until("the server stops the call", || server.running() == 0).await;
    wait_until("the call is no longer counted", || {
        channel.instances()[0].in_flight == 0
    })
    .await;
    assert!(!channel.instances()[0].ejected);
}

#[tokio::test]
async fn failing_instance_is_ejected_by_its_outcomes() {
    let servers = [
        Server::start("a").await,
        Server::start("b").await,
        Server::start("c").await,
    ];
    servers[1].fail(true);

    let list = List::of(&[
        servers[0].instance(),
        servers[1].instance(),
        servers[2].instance(),
    ]);

    let channel = list.channel(options());
    let client = Client::new(channel.clone());
    for _ in 0..60 {
        // The channel returns the error of the instance. It counts against the instance but is no
        // reason for a retry.
        let _unavailable_from_b = client.call("Id").await;
    }
    assert!(servers[1].calls() < 10, "{} calls", servers[1].calls());
    assert!(channel.totals().ejections > 0);
}

#[tokio::test]
async fn removed_instance_completes_running_calls() {
    let servers = [Server::start("a").await, Server::start("b").await];
    let list = List::of(&[servers[0].instance()]);
    let channel = list.channel(options());
    let client = Client::new(channel.clone());
    let pending = spawn({
        let client = client.clone();
        async move { client.call("Wait").await }
    });

    wait_until("the call runs", || servers[0].running() == 1).await;
    list.set(&[servers[1].instance()]);
    wait_until("the new list is applied", || {
        channel.instances()[0].instance.id == "b"
    })
    .await;
    assert_eq!(client.call("Id").await.unwrap(), "b");
    assert_eq!(
        channel.connections(),
        1,
        "the connection to the removed instance is closed"
    );

    servers[0].release();
    assert_eq!(pending.await.unwrap().unwrap(), "a");
}

#[tokio::test]
async fn idle_connection_is_closed_and_reopened() {
    let server = Server::start("a").await;
    let list = List::of(&[server.instance()]);
    let channel = list.channel(ChannelOptions {
        idle: Duration::from_millis(200),
        ..options()
    });
    let client = Client::new(channel.clone());
    for _ in 0..2 {
        assert_eq!(client.call("Id").await.unwrap(), "a");
        wait_until("the idle connection is closed", || {
            channel.connections() == 0
        })
        .await;
    }
}

#[tokio::test]
async fn call_waits_for_discovery_then_explains_the_failure() {
    let server = Server::start("a").await;
    let list = List::new();
    let client = Client::new(list.channel(ChannelOptions {
        discovery_wait: TIMEOUT,
        ..options()
    }));
    let waiting_call = spawn({
        let client = client.clone();
        async move { client.call("Id").await }
    });
    sleep(Duration::from_millis(20)).await;

    let mut draining = server.instance();
    list.set(&[draining.clone()]);
    assert_eq!(waiting_call.await.unwrap().unwrap(), "a");
    draining.status = InstanceStatus::Draining;
    list.set(&[draining]);

    let started = Instant::now();
    let status = loop {
        match client.call("Id").await {
            Ok(_) => assert!(started.elapsed() < TIMEOUT),
            Err(status) => break status,
        }
    };
    assert_eq!(status.code(), Code::Unavailable);

    let text = "service echo: NO_INSTANCE: none of 1 known instances is available: 1 not up";
    assert_eq!(status.message(), text);
}

#[tokio::test]
async fn instance_reporting_not_serving_gets_no_calls() {
    let servers = [Server::start("a").await, Server::start("b").await];
    let list = List::of(&[servers[0].instance(), servers[1].instance()]);
    let channel = list.channel(ChannelOptions {
        health: Some(health::Options {
            interval: Duration::from_millis(50),
            ..health::Options::default()
        }),
        ..options()
    });

    let alive = || -> Vec<bool> {
        let views = channel.instances();
        views.iter().map(|view| view.alive).collect()
    };
    servers[0].set_serving(false);
    wait_until("the failed check is noticed", || alive() == [false, true]).await;

    let client = Client::new(channel.clone());
    for _ in 0..10 {
        assert_eq!(client.call("Id").await.unwrap(), "b");
    }
    servers[0].set_serving(true);
    wait_until("the instance is healthy again", || alive() == [true, true]).await;
}

#[tokio::test]
async fn http_client_balances_and_checks_health() {
    let servers = [HttpServer::start("a").await, HttpServer::start("b").await];
    let dead = format!("http://{}", faulty_server::dead_address(3));
    let list = List::of(&[
        servers[0].instance(),
        servers[1].instance(),
        instance("dead", &dead),
    ]);

    let client = list.client(ChannelOptions {
        health: Some(health::Options {
            interval: Duration::from_millis(50),
            ..health::Options::default()
        }),
        ..options()
    });

    let get = |path: &'static str| {
        let client = client.clone();
        async move {
            let request = http::Request::get(path)
                .body(Empty::<Bytes>::new())
                .unwrap();
            let answer = client.send(request).await?;
            let body = answer.into_body().collect().await?.to_bytes();
            Ok::<_, Error>(String::from_utf8_lossy(&body).into_owned())
        }
    };

    let mut seen = [0, 0];
    for _ in 0..20 {
        match get("/id").await.unwrap().as_str() {
            "a" => seen[0] += 1,
            "b" => seen[1] += 1,
            other => panic!("{other}"),
        }
    }
    assert!(seen.iter().all(|count| *count > 0), "{seen:?}");
    assert!(get("/timeout").await.unwrap().parse::<u64>().unwrap() > 0);

    wait_until("checks find the dead instance", || {
        let views = client.instances();
        views
            .iter()
            .all(|view| view.alive == (view.instance.id != "dead"))
    })
    .await;
}

#[tokio::test]
async fn http_client_retries_only_safe_methods() {
    let hangs_up = FaultyServer::start("x", Fault::HangUpHttp).await;
    let server = HttpServer::start("a").await;
    let mut faulty_server = hangs_up.instance();
    faulty_server.endpoints[0].scheme = crate::Scheme::Http;
    let list = List::of(&[server.instance(), faulty_server]);

    // Without ejection, both instances keep receiving calls.
    let mut options = options();
    options.balance.ejection = None;

    let client = list.client(options);
    let send = |method: http::Method| {
        let client = client.clone();
        async move {
            let request = http::Request::builder().method(method).uri("/id");
            let request = request.body(Empty::<Bytes>::new()).unwrap();
            client.send(request).await.map(|answer| answer.status())
        }
    };

    for _ in 0..10 {
        assert_eq!(send(http::Method::GET).await.unwrap(), 200);
    }

    let before = hangs_up.requests();
    let mut lost = 0;
    for _ in 0..10 {
        if let Err(error) = send(http::Method::POST).await {
            assert!(error.is_unknown_outcome(), "{error}");
            lost += 1;
        }
    }
    assert_eq!(hangs_up.requests() - before, lost);
    assert!(lost > 0);
}

#[tokio::test]
async fn invalid_http_response_is_recognised() {
    let faulty_server = FaultyServer::start("x", Fault::InvalidHttp).await;
    let mut instance = faulty_server.instance();
    instance.endpoints[0].scheme = crate::Scheme::Http;
    let client = List::of(&[instance]).client(options());
    let request = http::Request::get("/id").body(Empty::<Bytes>::new());
    let error = client.send(request.unwrap()).await.unwrap_err();
    assert!(matches!(error, Error::InvalidResponse { .. }), "{error}");
    assert_eq!(error.reason(), "INSTANCE_LOST");
    assert_eq!(faulty_server.requests(), 1);
}

#[tokio::test]
async fn failed_request_bodies_do_not_eject_the_instance() {
    let server = HttpServer::start("a").await;
    let client = List::of(&[server.instance()]).client(options());
    for _ in 0..10 {
        let body = stream::iter([
            Ok(Frame::data(Bytes::from_static(b"begun"))),
            Err(std::io::Error::other("the caller's client is gone")),
        ]);
        let request = http::Request::post("/id").body(StreamBody::new(body));
        // The server may respond before it has read the body.
        let _sent = client.send(request.unwrap()).await;
    }
    assert!(client.instances().iter().all(|view| !view.ejected));

    let server = Server::start("a").await;
    let channel = List::of(&[server.instance()]).channel(options());
    for _ in 0..10 {
        let body = stream::iter([
            Ok(Frame::data(Bytes::from_static(b"begun"))),
            Err(tonic::Status::cancelled("the caller's client is gone")),
        ]);
        let body = tonic::body::Body::new(StreamBody::new(body));
        let request = http::Request::post("/test.Echo/Id").body(body);
        let status = channel.clone().call(request.unwrap()).await.unwrap_err();
        assert_eq!(status.code(), Code::Unavailable);
    }
    assert!(channel.instances().iter().all(|view| !view.ejected));
}
