//! Random changes of users and roles, logins, and requests with the resulting tokens or with client
//! certificates, on Catena and on etcd. Only the outcomes are compared: the other comparison covers
//! the contents of responses.

use anyhow::{Result, ensure};
use catena_api::etcd::{authpb::Permission, etcdserverpb as pb};
use framework::{Client, Cluster, Security, Setup, Target, message, message::Op};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tonic::{Request, Status};

const USERS: [&str; 4] = ["root", "alice", "bob", "carol"];
const ROLES: [&str; 4] = ["root", "r1", "r2", "r3"];
/// One password is more likely, so that most logins succeed.
const PASSWORDS: [&str; 4] = ["one", "one", "one", "two"];
const KEYS: [&str; 7] = ["\0", "a", "a\0", "b", "bb", "c", "d"];
const RANGE_ENDS: [&str; 8] = ["", "", "", "\0", "a\0", "b", "c", "d"];

/// The ranges of permissions. No two begin at the same key, since etcd would then add a second
/// permission for a range instead of changing its type.
const GRANTS: [(&str, &str); 6] = [
    ("\0", "a"),
    ("a", ""),
    ("a\0", "b"),
    ("b", "c"),
    ("c", "\0"),
    ("d", "b"),
];

/// How the users identify themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Credentials {
    /// With the tokens of their logins, without TLS.
    Tokens,
    /// With certificates that have their names. A token takes precedence, so one request in
    /// [`TOKEN_ONCE_IN`] also has the token of any user.
    Certificates,
}

const TOKEN_ONCE_IN: u32 = 5;

/// Runs the same operations on both stores. Fails at the first difference.
pub(crate) async fn compare(
    reference: Target,
    subject: Target,
    credentials: Credentials,
    seed: u64,
    ops: usize,
) -> Result<()> {
    println!(
        "comparing the authentication of {subject} with {reference}, using {credentials:?}: {ops} operations, seed {seed}"
    );

    let mut expected = Session::start(reference, credentials, seed).await?;
    let mut actual = Session::start(subject, credentials, seed).await?;
    expected.enable().await?;
    actual.enable().await?;

    let mut history = Vec::new();
    for _ in 0..ops {
        let (expected, actual) = tokio::join!(expected.step(), actual.step());
        let recent = || history[history.len().saturating_sub(30)..].join("\n");
        ensure!(
            expected == actual,
            "{}\n{reference}: {expected}\n{subject}: {actual}",
            recent()
        );
        history.push(expected);
    }

    let refusals = history
        .iter()
        .filter(|line| line.ends_with("permission denied"));
    println!("no difference; {} operations were denied", refusals.count());
    Ok(())
}

/// One store and its clients.
struct Session {
    cluster: Cluster,
    /// The connection of each user.
    clients: Vec<Client>,
    random: StdRng,
    /// The newest token of each user.
    tokens: [Option<String>; USERS.len()],
    /// The sender of the current operation, as an index of `tokens`.
    sender: usize,
    /// The user whose token the current operation has, if it has one.
    token_owner: Option<usize>,
}

/// Calls an RPC as the current sender. Returns the request and the outcome as text. `$shown`
/// selects the part of the response to compare.
macro_rules! call {
    ($session:ident, $service:ident.$method:ident($message:expr)) => {
        call!($session, $service.$method($message), |_response| ())
    };
    ($session:ident, $service:ident.$method:ident($message:expr), |$response:ident| $shown:expr) => {{
        let message = $message;
        let (sender, token) = (
            USERS[$session.sender],
            $session.token_owner.map(|user| USERS[user]),
        );
        let text = format!("{sender} with the token of {token:?}: {message:?}");
        let result = $session.clients[$session.sender]
            .$service()
            .$method($session.request(message))
            .await;
        let shown = result.map(|response| {
            let $response = response.into_inner();
            format!("{:?}", $shown)
        });
        format!("{text} -> {}", shown.unwrap_or_else(describe))
    }};
}

fn describe(status: Status) -> String {
    format!("{:?} {}", status.code(), status.message())
}

impl Session {
    async fn start(target: Target, credentials: Credentials, seed: u64) -> Result<Self> {
        let mut setup = Setup::new(target, 1).flags(&["--bcrypt-cost=4"]);
        if credentials == Credentials::Certificates {
            setup.security = Some(Security::new(&[])?.into());
        }

        let cluster = Cluster::start(setup).await?;
        let client = |user| match &cluster.setup.security {
            Some(security) => security.client_named(user, &cluster.endpoints()),
            None => cluster.client(0),
        };
        Ok(Self {
            clients: USERS.into_iter().map(client).collect::<Result<_>>()?,
            cluster,
            random: StdRng::seed_from_u64(seed),
            tokens: Default::default(),
            sender: 0,
            token_owner: None,
        })
    }

    /// Adds all users and roles and enables authentication, which random operations do only late.
    async fn enable(&self) -> Result<()> {
        let mut auth = self.clients[0].auth();
        for (user, role) in USERS.into_iter().zip(ROLES) {
            let (user, role, password) =
                (user.to_owned(), role.to_owned(), PASSWORDS[0].to_owned());
            auth.user_add(pb::AuthUserAddRequest {
                name: user.clone(),
                password,
                ..Default::default()
            })
            .await?;
            auth.role_add(pb::AuthRoleAddRequest { name: role.clone() })
                .await?;
            auth.user_grant_role(pb::AuthUserGrantRoleRequest { user, role })
                .await?;
        }
        auth.auth_enable(pb::AuthEnableRequest {}).await?;
        Ok(())
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.random).expect("there are choices")
    }

    /// A range that is not empty. Whether etcd permits an empty one depends on how the permissions
    /// around it are split.
    fn pick_range(&mut self) -> (&'static str, &'static str) {
        match (self.pick(&KEYS), self.pick(&RANGE_ENDS)) {
            (key, end) if end > key || end == "\0" => (key, end),
            (key, _) => (key, ""),
        }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let token = self.token_owner.and_then(|user| self.tokens[user].as_ref());
        if let Some(token) = token.and_then(|token| token.parse().ok()) {
            request.metadata_mut().insert("token", token);
        }
        request
    }

    async fn step(&mut self) -> String {
        let (kind, user) = (self.random.random_range(0..10), self.pick_user());
        self.sender = match kind {
            // Most changes are made by root, so that they succeed.
            2..5 => self.pick(&[0, 0, 0, user]),
            _ => user,
        };

        self.token_owner = match self.cluster.setup.security {
            Some(_) => self
                .random
                .random_ratio(1, TOKEN_ONCE_IN)
                .then(|| self.pick_user()),
            None => Some(self.sender),
        };
        match kind {
            0..2 => self.login().await,
            2..5 => self.manage().await,
            _ => self.use_keys().await,
        }
    }

    fn pick_user(&mut self) -> usize {
        self.random.random_range(0..USERS.len())
    }

    async fn login(&mut self) -> String {
        let (name, password) = (USERS[self.sender].into(), self.pick(&PASSWORDS).into());
        let request = pb::AuthenticateRequest { name, password };
        call!(self, auth.authenticate(request), |response| self.tokens
            [self.sender]
            .replace(response.token)
            .is_some())
    }

    #[rustfmt::skip]
    async fn manage(&mut self) -> String {
        let (name, role) = (self.pick(&USERS).to_owned(), self.pick(&ROLES).to_owned());
        let (password, (key, range_end)) = (self.pick(&PASSWORDS).to_owned(), self.pick(&GRANTS));
        let (key, range_end) = (key.into(), range_end.into());
        let perm_type = self.random.random_range(0..3);
        match self.random.random_range(0..48) {
            0..3 => call!(self, auth.auth_enable(pb::AuthEnableRequest {})),
            // Enabled again at once, or root would lose its role and most operations would be open.
            3 => call!(self, auth.auth_disable(pb::AuthDisableRequest {})) + "\n" + &call!(self, auth.auth_enable(pb::AuthEnableRequest {})),
            4..6 => call!(self, auth.auth_status(pb::AuthStatusRequest {}), |status| (status.enabled, status.auth_revision)),
            6..10 => call!(self, auth.user_add(pb::AuthUserAddRequest { name, password, ..Default::default() })),
            10 => call!(self, auth.user_delete(pb::AuthUserDeleteRequest { name })),
            11 => call!(self, auth.user_change_password(pb::AuthUserChangePasswordRequest { name, password, ..Default::default() })),
            12..20 => call!(self, auth.user_grant_role(pb::AuthUserGrantRoleRequest { user: name, role })),
            20..23 => call!(self, auth.user_revoke_role(pb::AuthUserRevokeRoleRequest { name, role })),
            23..26 => call!(self, auth.user_revoke_role(pb::AuthUserRevokeRoleRequest { name, role: "root".to_owned() })),
            26..28 => call!(self, auth.user_get(pb::AuthUserGetRequest { name }), |user| user.roles),
            28..32 => call!(self, auth.role_add(pb::AuthRoleAddRequest { name: role })),
            32 => call!(self, auth.role_delete(pb::AuthRoleDeleteRequest { role })),
            33..36 => call!(self, auth.role_get(pb::AuthRoleGetRequest { role }), |role| role.perm),
            36..39 => call!(self, auth.role_revoke_permission(pb::AuthRoleRevokePermissionRequest { role, key, range_end })),
            _ => call!(self, auth.role_grant_permission(pb::AuthRoleGrantPermissionRequest { name: role, perm: Some(Permission { perm_type, key, range_end }) })),
        }
    }

    #[rustfmt::skip]
    async fn use_keys(&mut self) -> String {
        let (id, prev_kv) = (self.pick(&[1, 2]), self.random.random_bool(0.3));
        let put = pb::PutRequest { prev_kv, lease: self.pick(&[0, id]), ..message::put(self.pick(&KEYS), "v") };
        let (key, range_end) = self.pick_range();
        let delete = pb::DeleteRangeRequest { prev_kv, ..message::delete(key, range_end) };
        let range = message::range(key, range_end);

        let compare = message::exists(self.pick(&KEYS), true);
        let nested = |operation| message::txn(vec![], vec![], vec![operation]).op();
        match self.random.random_range(0..14) {
            0..3 => call!(self, kv.range(range), |response| response.count),
            3..6 => call!(self, kv.put(put)),
            6 => call!(self, kv.delete_range(delete), |response| response.deleted),
            7 => call!(self, kv.txn(message::txn(vec![compare], vec![put.op()], vec![nested(range.op())])), |response| response.succeeded),
            8 => call!(self, kv.txn(message::txn(vec![], vec![nested(delete.op())], vec![]))),
            9 | 10 => call!(self, lease.lease_grant(pb::LeaseGrantRequest { id, ttl: 86_400 })),
            11 => call!(self, lease.lease_revoke(pb::LeaseRevokeRequest { id })),
            12 => call!(self, lease.lease_time_to_live(pb::LeaseTimeToLiveRequest { id, keys: true }), |lease| lease.keys.len()),
            _ => call!(self, lease.lease_leases(pb::LeaseLeasesRequest {}), |response| response.leases.len()),
        }
    }
}
