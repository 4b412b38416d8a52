//! Clients with tokens, and a cluster with users.

use anyhow::{Context, Result};
use catena_api::etcd::{
    authpb::{Permission, permission::Type},
    etcdserverpb::{self as pb, watch_request::RequestUnion},
};
use framework::{Client, message};
use futures_util::{StreamExt, stream};
use tonic::{Request, Status, Streaming};

/// Flags of a cluster with simple tokens and cheap passwords.
pub(super) const SIMPLE: &[&str] = &["--bcrypt-cost=4"];

/// The same with signed tokens.
pub(super) const JWT: &[&str] = &[
    "--bcrypt-cost=4",
    concat!(
        "--auth-token=jwt,sign-method=RS256,priv-key=",
        env!("CARGO_MANIFEST_DIR"),
        "/../server/tests/keys/rsa.key"
    ),
];

/// Calls an RPC with the token of a [`User`]. The fields that are not given have their defaults.
macro_rules! call {
    ($user:expr, $service:ident.$method:ident { $($field:ident: $value:expr),* $(,)? } as $request:ty) => {{
        type Message = $request;
        #[allow(clippy::needless_update, clippy::redundant_field_names, reason = "the form fits all calls")]
        let message = Message { $($field: $value,)* ..Default::default() };
        call!($user, $service.$method(message))
    }};
    ($user:expr, $service:ident.$method:ident($message:expr)) => {
        $user.client.$service().$method($user.request($message)).await.map(tonic::Response::into_inner)
    };
}
pub(super) use call;

/// A client that sends a token, if it has one.
#[derive(Clone)]
pub(super) struct User {
    pub(super) client: Client,
    pub(super) token: Option<String>,
}

/// The password of each user of these tests.
pub(super) fn password(name: &str) -> String {
    format!("secret of {name}")
}

pub(super) fn permission(kind: Type, key: &'static str, range_end: &'static str) -> Permission {
    Permission {
        perm_type: kind.into(),
        key: key.into(),
        range_end: range_end.into(),
    }
}

impl User {
    pub(super) fn anonymous(client: &Client) -> Self {
        Self {
            client: client.clone(),
            token: None,
        }
    }

    /// The same user as a client of another member.
    pub(super) fn on(&self, client: Client) -> Self {
        Self {
            client,
            token: self.token.clone(),
        }
    }

    pub(super) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = self.token.as_ref().and_then(|token| token.parse().ok()) {
            request.metadata_mut().insert("token", token);
        }
        request
    }

    pub(super) async fn login(&self, name: &str) -> Result<Self, Status> {
        self.login_with(name, &password(name)).await
    }

    pub(super) async fn login_with(&self, name: &str, password: &str) -> Result<Self, Status> {
        let response = call!(self, auth.authenticate { name: name.into(), password: password.into() } as pb::AuthenticateRequest)?;
        Ok(Self {
            client: self.client.clone(),
            token: Some(response.token),
        })
    }

    /// Adds a user, and a role of the same name with these permissions.
    pub(super) async fn add_user(&self, name: &str, permissions: &[Permission]) -> Result<()> {
        call!(self, auth.user_add { name: name.into(), password: password(name) } as pb::AuthUserAddRequest)?;
        call!(self, auth.role_add { name: name.into() } as pb::AuthRoleAddRequest)?;
        for permission in permissions {
            call!(self, auth.role_grant_permission { name: name.into(), perm: Some(permission.clone()) } as pb::AuthRoleGrantPermissionRequest)?;
        }
        call!(self, auth.user_grant_role { user: name.into(), role: name.into() } as pb::AuthUserGrantRoleRequest)?;
        Ok(())
    }

    /// Adds `root`, enables authentication and logs in.
    pub(super) async fn enable(&self) -> Result<Self> {
        self.add_user("root", &[]).await?;
        call!(self, auth.auth_enable(pb::AuthEnableRequest {}))?;
        Ok(self.login("root").await?)
    }

    pub(super) async fn put(&self, key: &'static str) -> Result<pb::PutResponse, Status> {
        call!(self, kv.put(message::put(key, "v")))
    }

    pub(super) async fn get(&self, key: &'static str) -> Result<pb::RangeResponse, Status> {
        call!(self, kv.range(message::get(key)))
    }

    /// Opens a stream and requests a watch for each range.
    pub(super) async fn watch(
        &self,
        ranges: &[(&'static str, &'static str)],
    ) -> Result<Streaming<pb::WatchResponse>, Status> {
        let create = |&(key, range_end): &(&'static str, &'static str)| pb::WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(pb::WatchCreateRequest {
                key: key.into(),
                range_end: range_end.into(),
                ..Default::default()
            })),
        };
        let requests: Vec<_> = ranges.iter().map(create).collect();
        call!(
            self,
            watch.watch(stream::iter(requests).chain(stream::pending()))
        )
    }
}

pub(super) async fn next<T>(stream: &mut Streaming<T>) -> Result<T> {
    stream.message().await?.context("the stream has ended")
}
