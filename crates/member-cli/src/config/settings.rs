//! Converts the values of flags into the settings of a member.

use std::{path::PathBuf, time::Duration};

use catena_server::{
    AutoCompaction, InitialState, MemberOptions, MetricsDetail, RecoveryConfig, ServerConfig, Url,
};
use catena_store::backend::Engine;
use catena_telemetry::log::{Format, LogConfig, Output};
use catena_text::MemberUrl;
use tracing::Level;

use super::{
    TlsFlags, auth, flags, gates, log_outputs, notice::Notice, syntax, validate, values::FlagValues,
};
use crate::{
    heal::Marker,
    kubernetes::StatefulSet,
    server::{MemberOutputs, SrvDiscovery},
};

/// All settings of `catena server`.
#[derive(Clone, Debug)]
pub struct ServerSettings {
    /// The configuration of the member.
    pub server: ServerConfig,
    /// The TLS flags of the client and peer ports.
    pub tls: TlsFlags,
    /// Without its TLS settings, which `tls` provides at the start.
    pub options: MemberOptions,
    /// `--bootstrap-defrag-threshold-megabytes` in bytes: the member defragments its store at start
    /// if so many bytes are unused; 0 = never.
    pub(crate) defragment_above: u64,
    /// `--auto-defrag`.
    pub(crate) auto_defrag: bool,
    /// Set with `--auto-heal`.
    pub(crate) marker: Option<Marker>,
    pub(crate) renewals_file: Option<PathBuf>,
    pub(crate) root_password_file: Option<PathBuf>,
    /// Whether `--auto-compaction-mode` or `--auto-compaction-retention` was given.
    pub has_compaction_flags: bool,
    pub(crate) discovery: Option<SrvDiscovery>,
    /// The level and the format of the log.
    pub log: LogConfig,
    pub(crate) log_outputs: MemberOutputs,
    /// Messages to log first.
    pub notices: Vec<Notice>,
}

impl ServerSettings {
    /// The value of `--stateful-set`.
    pub fn stateful_set(&self) -> Option<&StatefulSet> {
        match &self.marker {
            Some(Marker::ConfigMap(set)) => Some(set),
            Some(Marker::File(_)) | None => None,
        }
    }
}

/// Checks the values and converts them. The error is a message for the user.
pub(crate) fn settings(mut values: FlagValues) -> Result<ServerSettings, String> {
    let mut notices = std::mem::take(&mut values.notices);
    validate::validate(&values, &mut notices)?;

    let server = server(&values, &mut notices)?;
    let (outputs, log_outputs) = log_outputs::outputs(&values, &mut notices)?;
    let log = log(&values, outputs)?;
    let megabytes = values.uint("bootstrap-defrag-threshold-megabytes");
    Ok(ServerSettings {
        options: options(&values, &server, &mut notices)?,
        marker: marker(&values, &server)?,
        renewals_file: path(&values, "renewals-file"),
        root_password_file: path(&values, "root-password-file"),
        server,
        tls: TlsFlags::read(&values)?,
        defragment_above: megabytes.saturating_mul(1 << 20),
        auto_defrag: values.bool("auto-defrag"),
        has_compaction_flags: values.is_set("auto-compaction-mode")
            || values.is_set("auto-compaction-retention"),
        discovery: discovery(&values),
        log,
        log_outputs,
        notices,
    })
}

fn server(values: &FlagValues, notices: &mut Vec<Notice>) -> Result<ServerConfig, String> {
    let name = values.text("name").to_owned();
    let listen_peer = values.urls("listen-peer-urls");
    let listen_client = values.urls("listen-client-urls");
    let advertised = AdvertisedUrls::resolve(values, &listen_peer, &listen_client, notices);
    let mut config = ServerConfig::new(name, data_dir(values, notices));
    config.listen_peer = values.sockets("listen-peer-urls", false);
    config.listen_client = values.sockets("listen-client-urls", false);
    config.listen_client_http = values.sockets("listen-client-http-urls", false);
    config.listen_metrics = values.sockets("listen-metrics-urls", false);
    config.advertise_peer = advertised.peer;

    config.advertise_client = advertised.client;
    config.initial_cluster = syntax::parse_initial_cluster(&advertised.cluster);
    config.initial_state = match values.text("initial-cluster-state") {
        "existing" => InitialState::Existing,
        _ => InitialState::New,
    };
    if let Some(urls) = added_peer_urls(&config) {
        config.advertise_peer = urls;
    }

    config.token = values.text("initial-cluster-token").to_owned();
    config.snapshot_count = values.uint("snapshot-count");
    config.catchup_entries = values.uint("snapshot-catchup-entries");
    config.heartbeat = Duration::from_millis(values.uint("heartbeat-interval"));
    config.election = Duration::from_millis(values.uint("election-timeout"));
    config.pre_vote = values.bool("pre-vote");
    config.strict_reconfig = values.bool("strict-reconfig-check");
    config.max_learners = count(values.int("max-learners"));
    config.quota_bytes = values.int("quota-backend-bytes");
    config.max_request_bytes = size(values.uint("max-request-bytes"));

    config.max_txn_ops = size(values.uint("max-txn-ops"));
    config.max_concurrent_streams =
        u32::try_from(values.uint("max-concurrent-streams")).unwrap_or(u32::MAX);
    config.keepalive_interval = values.duration("grpc-keepalive-interval");
    config.keepalive_timeout = values.duration("grpc-keepalive-timeout");
    config.auto_compaction = auto_compaction(values)?;
    config.compaction_batch_limit = count(values.int("compaction-batch-limit"));
    config.compaction_pause = values.duration("compaction-sleep-interval");
    config.watch_progress_interval = values.duration("watch-progress-notify-interval");
    config.warning_unary_duration = values.duration("warning-unary-request-duration");

    config.metrics = match values.text("metrics") {
        "extensive" => MetricsDetail::Extensive,
        _ => MetricsDetail::Basic,
    };
    config.engine = match values.text("storage-engine") {
        "sled" => Engine::Sled,
        _ => Engine::Redb,
    };
    Ok(config)
}

fn options(
    values: &FlagValues,
    server: &ServerConfig,
    notices: &mut Vec<Notice>,
) -> Result<MemberOptions, String> {
    let mut options = MemberOptions::default();
    options.auth = auth::settings(values, notices)?;
    options.audit = super::audit::settings(values)?;
    options.http = super::http::settings(values)?;
    options.reuse_port = values.bool("socket-reuse-port");
    options.recovery = recovery(values, server);
    Ok(options)
}

fn recovery(values: &FlagValues, server: &ServerConfig) -> RecoveryConfig {
    let gates = gates::states(values);
    let interval = |flag| Some(values.duration(flag)).filter(|interval| !interval.is_zero());
    let mut config = RecoveryConfig::default();
    config.wal_dir = path(values, "wal-dir");
    config.force_new_cluster = values.bool("force-new-cluster");
    config.initial_check = gates["InitialCorruptCheck"];
    config.periodic_check = interval("corrupt-check-time");
    config.self_check = values.bool("auto-heal") && config.periodic_check.is_none();
    config.compaction_check =
        interval("compact-hash-check-time").filter(|_| gates["CompactHashCheck"]);
    config.rebuild_command = Some(crate::rebuild::command_line(&server.data_dir));
    config
}

fn path(values: &FlagValues, flag: &str) -> Option<PathBuf> {
    Some(values.text(flag))
        .filter(|text| !text.is_empty())
        .map(PathBuf::from)
}

fn marker(values: &FlagValues, server: &ServerConfig) -> Result<Option<Marker>, String> {
    let has_members = values.is_set("initial-cluster") || values.is_set("discovery-srv");
    match (values.bool("auto-heal"), path(values, "auto-heal-marker"), values.text("stateful-set")) {
        (false, None, "") => Ok(None),
        (false, ..) => Err("--auto-heal-marker and --stateful-set need --auto-heal".to_owned()),
        (true, file, "") => Marker::file(file, &server.data_dir)
            .map(Some)
            .map_err(|error| error.to_string()),
        (true, ..) if values.bool("force-new-cluster") => Err("with --stateful-set, --force-new-cluster would make each pod a cluster of its own: name one pod in the annotation catena/force-new-cluster".to_owned()),
        (true, None, name) if !has_members => Ok(Some(Marker::ConfigMap(StatefulSet::new(name, server)?))),
        (true, ..) => Err("--stateful-set replaces --initial-cluster, --discovery-srv and --auto-heal-marker: remove them".to_owned()),
    }
}

/// The peer URLs of a member that joins a running cluster. It was added with these URLs, so as in
/// etcd, they are taken from `--initial-cluster`, and `--initial-advertise-peer-urls` has no effect.
fn added_peer_urls(config: &ServerConfig) -> Option<Vec<String>> {
    let own = config
        .initial_cluster
        .iter()
        .filter(|(name, _)| *name == config.name);
    let urls: Vec<String> = own.map(|(_, url)| url.clone()).collect();
    (config.initial_state == InitialState::Existing && !urls.is_empty()).then_some(urls)
}

/// Converts a number that etcd stores as signed, although negative values are meaningless.
fn count(number: i64) -> usize {
    usize::try_from(number).unwrap_or(0)
}

fn size(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

fn data_dir(values: &FlagValues, notices: &mut Vec<Notice>) -> PathBuf {
    match values.text("data-dir") {
        "" => {
            let data_dir = format!("{}.etcd", values.text("name"));
            notices.push(Notice::DefaultDataDir {
                data_dir: data_dir.clone(),
            });
            data_dir.into()
        }
        dir => dir.into(),
    }
}

/// The URLs that the member advertises, with etcd's rules for missing flags.
#[derive(Debug, PartialEq, Eq)]
struct AdvertisedUrls {
    peer: Vec<String>,
    client: Vec<String>,
    cluster: String,
}

impl AdvertisedUrls {
    /// A member that listens on 0.0.0.0 and has no advertised URL advertises the address of the
    /// default route. A member with only a name is a one-member cluster of its own.
    fn resolve(
        values: &FlagValues,
        listen_peer: &[MemberUrl],
        listen_client: &[MemberUrl],
        notices: &mut Vec<Notice>,
    ) -> Self {
        let peer = advertised(values, "initial-advertise-peer-urls", listen_peer, notices);
        let client = advertised(values, "advertise-client-urls", listen_client, notices);
        let name = values.text("name");
        let given = values.text("initial-cluster");
        let cluster = match name != "default" && given == default_value("initial-cluster") {
            true => {
                let pairs: Vec<String> = peer.iter().map(|url| format!("{name}={url}")).collect();
                pairs.join(",")
            }
            false => given.to_owned(),
        };

        Self {
            peer,
            client,
            cluster,
        }
    }
}

fn default_value(name: &str) -> &'static str {
    flags::find(name).map_or("", |flag| flag.default)
}

fn advertised(
    values: &FlagValues,
    flag: &'static str,
    listen: &[MemberUrl],
    notices: &mut Vec<Notice>,
) -> Vec<String> {
    let texts: Vec<String> = values.urls(flag).iter().map(MemberUrl::to_string).collect();
    let (port, is_tls) = match listen.first().map(|url| (&url.socket, url.is_tls)) {
        Some((Url::Http { host, port }, is_tls)) if host == "0.0.0.0" => (*port, is_tls),
        _ => return texts,
    };
    if texts != [default_value(flag)] {
        return texts;
    }

    let Some(host) = catena_util::default_route_address() else {
        notices.push(Notice::NoDefaultHost);
        return texts;
    };

    notices.push(Notice::DefaultHost { host: host.clone() });
    let socket = Url::http(host, port);
    vec![MemberUrl { socket, is_tls }.to_string()]
}

/// Combines `--auto-compaction-mode` and `--auto-compaction-retention`. As in etcd, a plain number
/// means hours or revisions, and anything else is a duration. In revision mode, a duration stands
/// for one revision per nanosecond: `1s` keeps 1,000,000,000 revisions.
pub(crate) fn auto_compaction(values: &FlagValues) -> Result<Option<AutoCompaction>, String> {
    let periodic = match values.text("auto-compaction-mode") {
        "periodic" => true,
        "revision" => false,
        "" => return Err("undefined auto-compaction-mode".to_owned()),
        other => return Err(format!("unknown auto-compaction-mode \"{other}\"")),
    };

    let text = values.text("auto-compaction-retention");
    let number = text.parse::<i64>().ok().filter(|number| *number >= 0);
    let retained = match number {
        Some(number) => number,
        None => catena_text::nanoseconds(text).map_err(|_| {
            format!("error parsing CompactionRetention: time: invalid duration \"{text}\"")
        })?,
    };

    let retained = u64::try_from(retained).unwrap_or(0);
    Ok(match (retained, periodic) {
        (0, _) => None,
        (retained, true) if number.is_some() => Some(AutoCompaction::Periodic(
            Duration::from_secs(retained.saturating_mul(3600)),
        )),
        (retained, true) => Some(AutoCompaction::Periodic(Duration::from_nanos(retained))),
        (retained, false) => Some(AutoCompaction::Revision(retained.cast_signed())),
    })
}

fn discovery(values: &FlagValues) -> Option<SrvDiscovery> {
    let domain = values.text("discovery-srv");
    (!domain.is_empty()).then(|| SrvDiscovery {
        domain: domain.to_owned(),
        suffix: values.text("discovery-srv-name").to_owned(),
        trusts_public_authorities: values.text("peer-trusted-ca-file").is_empty()
            && !values.bool("peer-auto-tls"),
    })
}

fn log(values: &FlagValues, outputs: Vec<Output>) -> Result<LogConfig, String> {
    Ok(LogConfig {
        level: log_level(values.text("log-level"))?,
        format: match values.text("log-format") {
            "console" => Format::Console,
            _ => Format::Json,
        },
        outputs,
    })
}

/// Parses a log level in any letter case. etcd's levels above error map to error: where etcd logs
/// panic or fatal, Catena logs an error and exits.
pub(crate) fn log_level(text: &str) -> Result<Level, String> {
    match text.to_ascii_lowercase().as_str() {
        "debug" => Ok(Level::DEBUG),
        "info" | "" => Ok(Level::INFO),
        "warn" | "warning" => Ok(Level::WARN),
        "error" | "dpanic" | "panic" | "fatal" => Ok(Level::ERROR),
        _ => Err(format!("unrecognized level: \"{text}\"")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::parse;

    fn read(arguments: &[&str]) -> ServerSettings {
        let arguments: Vec<String> = arguments.iter().map(|text| (*text).to_owned()).collect();
        settings(parse::command_line(&arguments).unwrap().values).unwrap()
    }

    fn pair(name: &str, url: &str) -> (String, String) {
        (name.to_owned(), url.to_owned())
    }

    #[test]
    fn defaults_match_etcd() {
        let settings = read(&[]);
        assert_eq!(
            settings.server,
            ServerConfig::new("default", "default.etcd")
        );
        assert_eq!(settings.log, LogConfig::default());
    }

    #[test]
    fn name_alone_creates_a_one_member_cluster() {
        let server = read(&["--name", "a"]).server;
        assert_eq!(server, ServerConfig::new("a", "a.etcd"));
        assert_eq!(server.initial_cluster, [pair("a", "http://localhost:2380")]);
        let peers = "http://10.0.0.1:2380,http://10.0.0.1:7001";
        let server = read(&["--name", "a", "--initial-advertise-peer-urls", peers]).server;
        assert_eq!(
            server.initial_cluster,
            [
                pair("a", "http://10.0.0.1:2380"),
                pair("a", "http://10.0.0.1:7001")
            ]
        );
    }

    #[test]
    fn joining_member_has_the_peer_urls_in_the_initial_cluster() {
        let cluster = "--initial-cluster=a=http://a:1,b=http://b:2,b=http://b:1";
        for (state, urls) in [
            ("new", &["http://localhost:2380"][..]),
            ("existing", &["http://b:2", "http://b:1"]),
        ] {
            let server = read(&["--name=b", cluster, "--initial-cluster-state", state]).server;
            assert_eq!(server.advertise_peer, urls, "{state}");
        }
    }

    #[test]
    fn every_setting_of_the_member_can_be_set() {
        let flags = "--name=a --data-dir=d --listen-peer-urls=http://127.0.0.1:1 \
            --listen-client-urls=http://127.0.0.1:2 --listen-client-http-urls=http://127.0.0.1:3 \
            --enable-grpc-gateway=false --cors=https://o --host-whitelist=h --socket-reuse-port \
            --listen-metrics-urls=http://127.0.0.1:4 --initial-advertise-peer-urls=http://p:1 \
            --advertise-client-urls=http://c:2 --initial-cluster=a=http://p:1,b=http://q:1 \
            --initial-cluster-state=existing --initial-cluster-token=t --snapshot-count=12 --snapshot-catchup-entries=13 \
            --heartbeat-interval=10 \
            --election-timeout=50 --pre-vote=false --strict-reconfig-check=false --max-learners=2 \
            --quota-backend-bytes=-1 --max-request-bytes=7 --max-txn-ops=8 --max-concurrent-streams=9 \
            --grpc-keepalive-interval=1s --grpc-keepalive-timeout=2s --auto-compaction-mode=revision \
            --auto-compaction-retention=1000 --compaction-batch-limit=11 --compaction-sleep-interval=2s \
            --watch-progress-notify-interval=3s --warning-unary-request-duration=4s --metrics=extensive \
            --storage-engine=sled";

        let flags: Vec<&str> = flags.split_whitespace().collect();
        let url = |port| vec![Url::http("127.0.0.1", port)];
        let mut http = catena_server::HttpConfig::default();
        http.json_gateway = false;
        http.allowed_origins = vec!["https://o".to_owned()];
        http.allowed_hosts = vec!["h".to_owned()];

        let expected = ServerConfig {
            name: "a".to_owned(),
            data_dir: "d".into(),
            listen_client: url(2),
            listen_client_http: url(3),
            listen_metrics: url(4),
            listen_peer: url(1),
            advertise_client: vec!["http://c:2".to_owned()],
            advertise_peer: vec!["http://p:1".to_owned()],
            initial_cluster: vec![pair("a", "http://p:1"), pair("b", "http://q:1")],
            initial_state: InitialState::Existing,
            token: "t".to_owned(),
            snapshot_count: 12,
            catchup_entries: 13,
            heartbeat: Duration::from_millis(10),
            election: Duration::from_millis(50),
            pre_vote: false,
            strict_reconfig: false,
            max_learners: 2,
            quota_bytes: -1,
            max_request_bytes: 7,
            max_txn_ops: 8,
            max_concurrent_streams: 9,
            keepalive_interval: Duration::from_secs(1),
            keepalive_timeout: Duration::from_secs(2),
            auto_compaction: Some(AutoCompaction::Revision(1000)),
            compaction_batch_limit: 11,
            compaction_pause: Duration::from_secs(2),
            watch_progress_interval: Duration::from_secs(3),
            warning_unary_duration: Duration::from_secs(4),
            metrics: MetricsDetail::Extensive,
            engine: Engine::Sled,
        };

        let settings = read(&flags);
        assert_eq!(settings.server, expected);
        assert_eq!(settings.options.http, http);
        assert!(settings.options.reuse_port);
    }

    #[test]
    fn listening_on_all_addresses_advertises_the_default_route() {
        let flags = ["--listen-peer-urls", "http://0.0.0.0:7", "--name", "a"];
        let settings = read(&flags);
        let found = settings.notices.iter().find_map(|notice| match notice {
            Notice::DefaultHost { host } => Some(host.clone()),
            _ => None,
        });

        // Without a default route, localhost is advertised.
        let expected = match &found {
            Some(host) => Url::http(host.clone(), 7).to_string(),
            None => "http://localhost:2380".to_owned(),
        };
        assert_eq!(
            settings.server.advertise_peer,
            std::slice::from_ref(&expected)
        );
        assert_eq!(settings.server.initial_cluster, [pair("a", &expected)]);

        let explicit = [&flags[..], &["--initial-advertise-peer-urls", "http://x:7"]].concat();
        assert_eq!(read(&explicit).server.advertise_peer, ["http://x:7"]);
    }

    #[test]
    fn retention_is_hours_or_a_duration_or_revisions() {
        let hour = Duration::from_secs(3600);
        for (mode, retention, expected) in [
            ("periodic", "0", None),
            ("periodic", "2", Some(AutoCompaction::Periodic(2 * hour))),
            ("periodic", "30m", Some(AutoCompaction::Periodic(hour / 2))),
            ("periodic", "-1h", None),
            (
                "periodic",
                "9223372036854775807",
                Some(AutoCompaction::Periodic(Duration::from_secs(u64::MAX))),
            ),
            ("revision", "0", None),
            ("revision", "500", Some(AutoCompaction::Revision(500))),
            (
                "revision",
                "5000000000",
                Some(AutoCompaction::Revision(5_000_000_000)),
            ),
        ] {
            let mode = format!("--auto-compaction-mode={mode}");
            let retention = format!("--auto-compaction-retention={retention}");
            assert_eq!(read(&[&mode, &retention]).server.auto_compaction, expected);
        }
    }

    #[test]
    fn defragmentation_threshold_is_in_megabytes() {
        assert_eq!(read(&[]).defragment_above, 0);
        let flag = "--bootstrap-defrag-threshold-megabytes=100";
        assert_eq!(read(&[flag]).defragment_above, 100 << 20);
    }

    #[test]
    fn log_flags_are_applied() {
        let flags = [
            "--log-level=warn",
            "--log-format=console",
            "--log-outputs=stdout,/tmp/a.log",
        ];
        assert_eq!(
            read(&flags).log,
            LogConfig {
                level: Level::WARN,
                format: Format::Console,
                outputs: vec![Output::Stdout, Output::File("/tmp/a.log".into())],
            }
        );
    }
}
