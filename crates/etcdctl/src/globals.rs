//! [`GlobalFlags`]: the flags that every command has.

use std::{sync::OnceLock, time::Duration};

use catena_client::{Options, Remote};

use crate::TlsFiles;

use super::{
    failure::Failure,
    flag_values::{parse_bool, parse_duration, parse_i64},
    output::Printer,
    password,
    session::Session,
    srv,
};

/// Go's gRPC client raises shorter intervals to this value. etcd's members close connections that
/// are pinged more often than every 5 seconds.
const PING_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// The default of `--command-timeout`.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// Longer than any request takes.
const UNLIMITED: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Global flags, with the names, defaults and environment variables of etcdctl.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct GlobalFlags {
    /// Endpoints of the store, separated by commas
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_ENDPOINTS",
        // Endpoints can contain a password.
        hide_env_values = true,
        default_value = "127.0.0.1:2379",
        value_delimiter = ','
    )]
    endpoints: Vec<String>,

    /// Output format: simple, fields, json, protobuf or table
    #[arg(
        short,
        long,
        global = true,
        env = "ETCDCTL_WRITE_OUT",
        default_value = "simple"
    )]
    write_out: String,

    /// Print keys, values and ids as hexadecimal numbers
    #[arg(long, global = true, env = "ETCDCTL_HEX")]
    hex: bool,

    /// Timeout for opening a connection
    #[arg(long, global = true, env = "ETCDCTL_DIAL_TIMEOUT", default_value = "2s", value_parser = parse_duration)]
    dial_timeout: Duration,

    /// Timeout of a request [default: 5s, or none for `snapshot save`]
    #[arg(long, global = true, env = "ETCDCTL_COMMAND_TIMEOUT", value_parser = parse_duration)]
    command_timeout: Option<Duration>,

    /// Time after which an idle connection is pinged; a value below 10s counts as 10s
    #[arg(long, global = true, env = "ETCDCTL_KEEPALIVE_TIME", default_value = "2s", value_parser = parse_duration)]
    keepalive_time: Duration,

    /// Time after which a connection is closed if a ping is not answered
    #[arg(long, global = true, env = "ETCDCTL_KEEPALIVE_TIMEOUT", default_value = "6s", value_parser = parse_duration)]
    keepalive_timeout: Duration,

    /// Name and password for authentication, as NAME:PASSWORD; if the password is left out, the
    /// program asks for it
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_USER",
        hide_env_values = true,
        default_value = ""
    )]
    user: String,

    /// Password for authentication
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_PASSWORD",
        hide_env_values = true,
        default_value = ""
    )]
    password: String,

    /// Token for authentication, in place of a name and a password
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_AUTH_JWT_TOKEN",
        hide_env_values = true,
        default_value = ""
    )]
    auth_jwt_token: String,

    /// Has no effect: only the store limits the size of requests
    #[arg(long, global = true, env = "ETCDCTL_MAX_REQUEST_BYTES", default_value = "0", value_parser = parse_i64)]
    max_request_bytes: i64,

    /// Has no effect: responses of any size are accepted
    #[arg(long, global = true, env = "ETCDCTL_MAX_RECV_BYTES", default_value = "0", value_parser = parse_i64)]
    max_recv_bytes: i64,

    /// Has no effect: requests are not logged
    #[arg(long, global = true, env = "ETCDCTL_DEBUG")]
    debug: bool,

    /// TLS certificate of the client, in PEM format
    #[arg(long, global = true, env = "ETCDCTL_CERT", default_value = "")]
    cert: String,

    /// TLS key of the client, in PEM format
    #[arg(long, global = true, env = "ETCDCTL_KEY", default_value = "")]
    key: String,

    /// CA certificates to trust, in PEM format
    #[arg(long, global = true, env = "ETCDCTL_CACERT", default_value = "")]
    cacert: String,

    /// For endpoints without a scheme: connect without TLS, unless --cacert, --cert or --key is set
    #[arg(
        long, global = true, env = "ETCDCTL_INSECURE_TRANSPORT", default_value = "true",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = parse_bool,
        action = clap::ArgAction::Set
    )]
    insecure_transport: bool,

    /// Use TLS without checking the certificate of the server
    #[arg(
        long, global = true, env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY", default_value = "false",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = parse_bool,
        action = clap::ArgAction::Set
    )]
    insecure_skip_tls_verify: bool,

    /// Domain whose SRV records name the endpoints, in place of --endpoints
    #[arg(
        short,
        long,
        global = true,
        env = "ETCDCTL_DISCOVERY_SRV",
        default_value = ""
    )]
    discovery_srv: String,

    /// Suffix of the names of the SRV records
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_DISCOVERY_SRV_NAME",
        default_value = ""
    )]
    discovery_srv_name: String,

    /// Accept SRV records of endpoints without TLS; if false, the certificates of the endpoints
    /// must be valid for the domain of --discovery-srv
    #[arg(
        long, global = true, env = "ETCDCTL_INSECURE_DISCOVERY", default_value = "true",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = parse_bool,
        action = clap::ArgAction::Set
    )]
    insecure_discovery: bool,

    /// The name and the password, so that the password is asked for only once.
    #[arg(skip)]
    login: OnceLock<(String, String)>,
}

impl GlobalFlags {
    /// The endpoints as the user wrote them.
    pub(super) fn endpoints(&self) -> Vec<String> {
        let endpoints = self.endpoints.iter().map(|endpoint| endpoint.trim());
        endpoints
            .filter(|endpoint| !endpoint.is_empty())
            .map(str::to_owned)
            .collect()
    }

    /// Replaces the endpoints by those in the SRV records of `--discovery-srv`, if it is set.
    pub(super) fn discover_endpoints(&mut self) -> Result<(), Failure> {
        if self.discovery_srv.is_empty() {
            return Ok(());
        }

        let found = srv::discover("etcd-client", &self.discovery_srv_name, &self.discovery_srv);
        let found = found.map_err(|error| Failure::error(error.to_string()))?;
        if let Some(warning) = found.warning {
            crate::print_to_stderr(format_args!("Warning: {warning}"));
        }

        let urls = found.urls.into_iter();
        let (secure, plain): (Vec<_>, Vec<_>) = urls.partition(|url| url.starts_with("https:"));
        // A client uses one scheme for all its endpoints.
        if secure.is_empty() && self.insecure_discovery {
            self.endpoints = plain;
            return Ok(());
        }

        for url in plain {
            crate::print_to_stderr(format_args!(
                "ignoring discovered insecure endpoint {url:?}"
            ));
        }
        self.endpoints = secure;
        Ok(())
    }

    /// The same flags, for a request that has a timeout only if `--command-timeout` is given.
    pub(super) fn without_default_timeout(&self) -> Self {
        Self {
            command_timeout: self.command_timeout.or(Some(UNLIMITED)),
            ..self.clone()
        }
    }

    fn timeout(&self) -> Duration {
        self.command_timeout.unwrap_or(COMMAND_TIMEOUT)
    }

    /// Connects to the store.
    pub(super) async fn connect(&self) -> Result<Session, Failure> {
        self.connect_to(&self.endpoints()).await
    }

    /// Connects to other endpoints of the store, with the same options.
    pub(super) async fn connect_to(&self, endpoints: &[String]) -> Result<Session, Failure> {
        let session = self.prepare(endpoints)?;
        if !self.user.is_empty() {
            log_in(&session).await?;
        }
        Ok(session)
    }

    /// Like [`connect_to`](Self::connect_to), but does not log in.
    pub(super) fn prepare(&self, endpoints: &[String]) -> Result<Session, Failure> {
        let tls = TlsFiles {
            cacert: self.cacert.clone(),
            cert: self.cert.clone(),
            key: self.key.clone(),
            skips_verification: self.insecure_skip_tls_verify,
        };

        // The first endpoint decides for those without a scheme.
        let mut endpoints = endpoints.to_vec();
        if let Some(first) = endpoints.first_mut()
            && !self.insecure_transport
            && !first.contains("://")
        {
            *first = format!("https://{}", with_host(first));
        }

        let printer = Printer::new(&self.write_out, self.hex)?;
        let user = match &self.auth_jwt_token[..] {
            "" if !self.user.is_empty() => Some(self.login()?),
            _ => None,
        };
        let session = self.session(&endpoints, &tls, user, printer)?;
        match &self.auth_jwt_token[..] {
            "" => Ok(session),
            token => {
                let store = session.store.with_token(token)?;
                Ok(Session { store, ..session })
            }
        }
    }

    fn login(&self) -> Result<(String, String), Failure> {
        if let Some(known) = self.login.get() {
            return Ok(known.clone());
        }
        let login = credentials(&self.user, &self.password, "Password: ")?;
        Ok(self.login.get_or_init(|| login).clone())
    }

    /// Connects to another store, which has its own certificates and users.
    pub(super) async fn connect_to_mirror(
        &self,
        endpoint: &str,
        tls: &TlsFiles,
        user: &str,
        password: &str,
    ) -> Result<Session, Failure> {
        let printer = Printer::new(&self.write_out, self.hex)?;
        let user = match user {
            "" => None,
            user => Some(credentials(user, password, "Destination Password: ")?),
        };
        let has_user = user.is_some();
        // The flags for discovery are for the source.
        let mut flags = self.clone();
        flags.discovery_srv.clear();
        let session = flags.session(&[endpoint.to_owned()], tls, user, printer)?;
        if has_user {
            log_in(&session).await?;
        }
        Ok(session)
    }

    /// Creates a session. `user` is a name and a password.
    fn session(
        &self,
        endpoints: &[String],
        tls: &TlsFiles,
        user: Option<(String, String)>,
        printer: Printer,
    ) -> Result<Session, Failure> {
        Ok(Session {
            store: self.remote(endpoints, tls, user)?,
            printer,
            timeout: self.timeout(),
        })
    }

    fn remote(
        &self,
        endpoints: &[String],
        tls: &TlsFiles,
        user: Option<(String, String)>,
    ) -> Result<Remote, Failure> {
        if endpoints.is_empty() {
            return Err(Failure::connection("etcdclient: no available endpoints"));
        }

        let options = Options {
            request_timeout: self.timeout(),
            connect_timeout: self.dial_timeout,
            ping_interval: self.keepalive_time.max(PING_INTERVAL_MIN),
            ping_timeout: self.keepalive_timeout,
            ..Options::default()
        };

        let addresses = endpoints.iter().map(|endpoint| with_host(endpoint));
        let addresses: Vec<_> = addresses.collect();
        let mut client = Remote::builder(&addresses).options(options);
        if !self.insecure_discovery && !self.discovery_srv.is_empty() {
            // DNS is not trusted, so the names in its records prove nothing.
            client = client.server_name(self.discovery_srv.trim_end_matches('.'));
        }
        if let Some((name, password)) = user {
            // The client gets a new token when the store refuses an old one.
            client = client.user(name, password);
        }

        let client = tls.apply(client);
        let client = client.map_err(|error| Failure::arguments(format!("{error:#}")))?;
        client
            .connect()
            .map_err(|error| Failure::arguments(error.to_string()))
    }
}

/// Checks the name and the password at once, so that a wrong password has its own exit code.
async fn log_in(session: &Session) -> Result<(), Failure> {
    let logged_in = session.log_in().await;
    logged_in.map_err(|error| Failure::from(error).with_code(2))
}

/// Go connects to this machine if an endpoint has only a port.
pub(super) fn with_host(endpoint: &str) -> String {
    match endpoint.strip_prefix(':') {
        Some(port) => format!("127.0.0.1:{port}"),
        None => endpoint.to_owned(),
    }
}

/// The name and the password. The password can be part of the name, or else is asked for.
fn credentials(user: &str, password: &str, prompt: &str) -> Result<(String, String), Failure> {
    let (name, password) = match (password, user.split_once(':')) {
        ("", Some((name, password))) => (name, password.to_owned()),
        ("", None) => (user, password::ask(prompt)?),
        (password, _) => (user, password.to_owned()),
    };
    Ok((name.to_owned(), password))
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    };

    use axum::{
        Router,
        http::HeaderMap,
        response::{IntoResponse, Response},
        routing::post,
    };
    use bytes::Bytes;
    use catena_api::etcd::etcdserverpb::AuthenticateResponse;
    use catena_client::{Kv, pb::RangeResponse, request};
    use clap::Parser;
    use prost::Message;
    use tokio::net::TcpListener;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        globals: GlobalFlags,
    }

    #[test]
    fn the_default_timeout_can_be_left_out() {
        let limit = Duration::from_secs(7);
        for (arguments, usual, without_default) in [
            (&["etcdctl"][..], COMMAND_TIMEOUT, UNLIMITED),
            (&["etcdctl", "--command-timeout=7s"], limit, limit),
        ] {
            let CommandLine { globals } = CommandLine::parse_from(arguments);
            assert_eq!(globals.timeout(), usual);
            assert_eq!(globals.without_default_timeout().timeout(), without_default);
        }
    }

    #[test]
    fn every_connection_gets_the_same_name_and_password() {
        let CommandLine { globals } = CommandLine::parse_from(["etcdctl", "--user=root:a:b"]);
        for _connection in 0..2 {
            assert_eq!(globals.login(), Ok(("root".into(), "a:b".into())));
        }
    }

    /// A successful gRPC response.
    fn answer(message: &impl Message) -> Response {
        let message = message.encode_to_vec();
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        let body = [&[0_u8][..], &length, &message].concat();
        ([("grpc-status", "0")], body).into_response()
    }

    /// Starts a store that refuses the first token, as if it had expired. Returns its address.
    async fn store() -> String {
        let logins = Arc::new(AtomicU8::new(0));
        let authenticate = move |_body: Bytes| {
            let token = logins.fetch_add(1, Ordering::Relaxed).to_string();
            async move {
                answer(&AuthenticateResponse {
                    token,
                    ..AuthenticateResponse::default()
                })
            }
        };

        let range = |headers: HeaderMap, _body: Bytes| async move {
            let refusal = "etcdserver: invalid auth token";
            match headers["token"] == "0" {
                true => [("grpc-status", "16"), ("grpc-message", refusal)].into_response(),
                false => answer(&RangeResponse::default()),
            }
        };
        let router = Router::new()
            .route("/etcdserverpb.Auth/Authenticate", post(authenticate))
            .route("/etcdserverpb.KV/Range", post(range));

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        catena_util::task::spawn(async { axum::serve(listener, router).await });
        address
    }

    #[tokio::test]
    async fn an_expired_token_is_replaced() {
        let endpoints = format!("--endpoints={}", store().await);
        let arguments = ["etcdctl", &endpoints, "--user=root:secret"];
        let CommandLine { globals } = CommandLine::parse_from(arguments);
        let session = globals.connect().await.unwrap();
        session.store.range(request::get("k")).await.unwrap();
    }
}
