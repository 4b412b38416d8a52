//! Service Auth. The conformance suite compares its behaviour with that of etcd.

use std::time::Duration;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use catena_api::etcd::etcdserverpb as pb;
use catena_server::{AuthConfig, AutoCompaction, Engine, MemberOptions, ServerConfig};
use tonic::{Code, Request, Status};

use crate::fixture::{MemberFixture, assert_error, get, put, with_timeout};

#[tokio::test]
async fn authentication_is_disabled() {
    let fixture = MemberFixture::start().await;
    let status = fixture
        .auth()
        .auth_status(pb::AuthStatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!((status.enabled, status.auth_revision), (false, 1));
    assert_eq!(status.header.unwrap().revision, 1);

    fixture
        .auth()
        .auth_disable(pb::AuthDisableRequest {})
        .await
        .unwrap();

    let refused = fixture
        .auth()
        .authenticate(pb::AuthenticateRequest::default())
        .await;
    assert_error(
        refused,
        Code::FailedPrecondition,
        "etcdserver: authentication is not enabled",
    );
}

fn with_token<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("token", token.parse().unwrap());
    request
}

/// Adds `root` with the hash of the password `secret`, enables authentication and logs in.
async fn enable(fixture: &MemberFixture) -> Result<String, Status> {
    let (mut auth, root) = (fixture.auth(), || "root".to_owned());
    let hashed_password = BASE64_STANDARD.encode(bcrypt::hash("secret", 4).unwrap());
    auth.user_add(pb::AuthUserAddRequest {
        name: root(),
        hashed_password,
        ..Default::default()
    })
    .await?;

    auth.user_grant_role(pb::AuthUserGrantRoleRequest {
        user: root(),
        role: root(),
    })
    .await?;
    auth.auth_enable(pb::AuthEnableRequest {}).await?;

    let login = pb::AuthenticateRequest {
        name: root(),
        password: "secret".into(),
    };
    Ok(auth.authenticate(login).await?.into_inner().token)
}

#[tokio::test]
async fn users_and_recent_tokens_survive_a_restart() {
    let on_disk = |config: &mut ServerConfig| config.engine = Engine::Redb;
    let fixture = MemberFixture::start_with(on_disk).await;
    let token = enable(&fixture).await.unwrap();
    let fixture = MemberFixture::start_in(fixture.stop().await, on_disk).await;
    let refused = fixture.kv().put(put("k", "v")).await;
    assert_error(
        refused,
        Code::InvalidArgument,
        "etcdserver: user name is empty",
    );

    fixture
        .kv()
        .put(with_token(&token, put("k", "v")))
        .await
        .unwrap();
}

#[tokio::test]
async fn member_without_tokens_refuses_every_login() {
    let mut options = MemberOptions::default();
    options.auth = AuthConfig::default().with_tokens("").unwrap();
    let fixture = MemberFixture::start_with_options(options).await;
    let text = "etcdserver: authentication failed, invalid user ID or password";
    assert_error(enable(&fixture).await, Code::InvalidArgument, text);
}

#[tokio::test]
async fn member_compacts_without_credentials() {
    let periodic = Some(AutoCompaction::Periodic(Duration::from_secs(1)));
    let fixture = MemberFixture::start_with(|config| config.auto_compaction = periodic).await;
    let token = enable(&fixture).await.unwrap();
    for value in ["1", "2"] {
        fixture
            .kv()
            .put(with_token(&token, put("k", value)))
            .await
            .unwrap();
    }

    let old = || {
        with_token(
            &token,
            pb::RangeRequest {
                revision: 2,
                ..get("k")
            },
        )
    };

    let refusal = with_timeout(async {
        loop {
            match fixture.kv().range(old()).await {
                Ok(_) => tokio::time::sleep(Duration::from_millis(20)).await,
                Err(refusal) => return refusal,
            }
        }
    });
    assert_eq!(refusal.await.code(), Code::OutOfRange);
}
