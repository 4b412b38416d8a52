//! Graceful shutdown, long-lived streams, health and reflection.

use std::time::Duration;

use catena_api::example::{UserRequest, user_service_client::UserServiceClient};
use catena_middleware::serve::ConnectionLimits;
use tokio::net::TcpStream;
use tokio_stream::StreamExt;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};
use tonic_reflection::pb::{
    v1::{
        ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
        server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
    },
    v1alpha::{
        self, server_reflection_request::MessageRequest as OldRequest,
        server_reflection_response::MessageResponse as OldResponse,
    },
};

use crate::fixture::{
    Options, TestGateway, channel,
    http_client::{Client, VERSIONS},
    loopback,
};

/// Requests in flight are answered; new connections are refused.
#[tokio::test]
async fn stopped_listener_finishes_requests_in_flight() {
    for version in VERSIONS {
        let gateway = TestGateway::start().await;
        let address = gateway.address();
        let mut client = Client::connect(version, address).await;
        let request = client.request("GET", "/trouble/gate", &[], "");
        let response = tokio::spawn(async move { client.try_send(request).await });

        framework::wait_until(
            "the request is in flight",
            Duration::from_secs(20),
            async || {
                let mut other = Client::connect(version, gateway.admin_address()).await;
                let metrics = other.call("GET", "/metrics", None).await.body;
                metrics
                    .contains("catena_requests_in_flight{protocol=\"http\"} 2")
                    .then_some(())
            },
        )
        .await
        .unwrap();

        let gate = gateway.gate.clone();
        let open_when_closed = async {
            framework::wait_until(
                "new connections are refused",
                Duration::from_secs(20),
                async || TcpStream::connect(address).await.err(),
            )
            .await
            .unwrap();
            gate.release(1);
        };

        tokio::join!(gateway.app.shut_down(), open_when_closed);
        assert_eq!(response.await.unwrap().unwrap().status, 200, "{version:?}");
        gateway.user.close().await;
    }
}

/// A watch of gRPC's health service outlives the idle and write timeouts several times. The write
/// timeout counts from the last byte that the client accepted.
#[tokio::test]
async fn streams_outlive_connection_timeouts() {
    let mut options = Options::default();
    let idle = Duration::from_secs(1);
    options.connections = ConnectionLimits {
        idle,
        write_idle: Duration::from_millis(50),
        ..ConnectionLimits::GRPC
    };

    let limits = options.connections;
    let gateway = TestGateway::start_with(options).await;
    let listener = loopback().await;
    let grpc = catena_middleware::serve::serve(listener, gateway.user.app(), limits).unwrap();
    let mut client = HealthClient::new(channel(grpc.address()));
    let mut watch = client
        .watch(HealthCheckRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        watch.next().await.unwrap().unwrap().status(),
        ServingStatus::Serving
    );

    tokio::time::sleep(3 * idle).await;
    gateway
        .app
        .health()
        .set("registration", Err("lease lost".to_owned()));
    assert_eq!(
        watch.next().await.unwrap().unwrap().status(),
        ServingStatus::NotServing
    );
}

/// The service provides health checks and reflection, in both versions of the reflection API.
#[tokio::test]
async fn health_and_reflection_are_served() {
    let gateway = TestGateway::start().await;
    let mut health = HealthClient::new(gateway.user_channel());
    for service in ["", "example.UserService", "catena.user.v1.Users"] {
        let request = HealthCheckRequest {
            service: service.to_owned(),
        };
        // A background task updates the gRPC health status from the readiness checks.
        framework::wait_until(service, Duration::from_secs(20), async || {
            let response = health.check(request.clone()).await.ok()?.into_inner();
            (response.status() == ServingStatus::Serving).then_some(())
        })
        .await
        .unwrap();
    }

    let mut reflection = ServerReflectionClient::new(gateway.user_channel());
    let request = ServerReflectionRequest {
        message_request: Some(MessageRequest::ListServices(String::new())),
        ..ServerReflectionRequest::default()
    };
    let mut answers = reflection
        .server_reflection_info(tokio_stream::iter([request]))
        .await
        .unwrap()
        .into_inner();

    let response = answers.next().await.unwrap().unwrap().message_response;
    let Some(MessageResponse::ListServicesResponse(list)) = response else {
        panic!("{response:?}");
    };

    let mut names: Vec<_> = list
        .service
        .into_iter()
        .map(|service| service.name)
        .collect();
    names.sort();

    let served = [
        "catena.user.v1.Users",
        "example.UserService",
        "grpc.health.v1.Health",
        "grpc.reflection.v1.ServerReflection",
        "grpc.reflection.v1alpha.ServerReflection",
    ];
    assert_eq!(names, served);

    let request = v1alpha::ServerReflectionRequest {
        message_request: Some(OldRequest::FileContainingSymbol(
            "example.UserService".to_owned(),
        )),
        ..v1alpha::ServerReflectionRequest::default()
    };

    let mut old =
        v1alpha::server_reflection_client::ServerReflectionClient::new(gateway.user_channel());
    let answers = old
        .server_reflection_info(tokio_stream::iter([request]))
        .await
        .unwrap();
    let response = answers.into_inner().next().await.unwrap().unwrap();
    assert!(matches!(
        response.message_response,
        Some(OldResponse::FileDescriptorResponse(_))
    ));

    let mut client = UserServiceClient::new(gateway.user_channel());
    let missing = client
        .get_user(UserRequest {
            user_id: String::new(),
        })
        .await
        .unwrap_err();
    assert_eq!(missing.code(), tonic::Code::InvalidArgument);
}
