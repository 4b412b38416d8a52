//! Checks of this machine: ports, open files, and the latency of disk syncs.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use catena_app::module::{Finding, ModuleSettings};
use catena_gateway::admin;
use catena_server::Url;
use catena_util::platform::{listen_alone, open_files_max};

use super::http::{get, member_url};
use crate::{
    remote_store::TlsFiles,
    run::settings::{RunSettings, StoreSettings},
};

/// Open files that a process should be allowed: one for each client connection, and some for
/// itself.
const FILES_MIN: u64 = 16_384;

/// Number of writes to measure: enough for a 99th percentile, and done within a second on a
/// suitable disk.
const WRITES: usize = 100;

/// Bytes of a write: about as much as one batch of proposals takes in the log.
const WRITE_BYTES: usize = 4096;

/// Time limit for the measurement on a slow disk.
const MEASUREMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// Above this latency, elections and leases depend on the disk. The limit is from etcd's
/// documentation.
const FSYNC_P99_MAX: Duration = Duration::from_millis(10);

/// Time for a program on this machine to answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// All addresses that the services would listen on, each with its flag.
fn addresses(settings: &RunSettings) -> Vec<(String, String)> {
    let mut all = Vec::new();
    for name in settings.services.iter().map(|module| module.name()) {
        let address = settings.values.text(&format!("{name}.listen"));
        all.push((address.to_owned(), format!("--{name}-listen")));
    }
    if settings
        .services
        .iter()
        .any(|module| module.is_entry_point())
    {
        all.push((
            admin::address(&settings.values),
            admin::LISTEN_FLAG.to_owned(),
        ));
    }

    if let StoreSettings::Embedded(member) = &settings.store {
        let (server, tls) = (&member.server, &member.tls.urls);
        for (plain, secure, flag) in [
            (
                &server.listen_client,
                &tls.listen_client,
                "--listen-client-urls",
            ),
            (
                &server.listen_client_http,
                &tls.listen_client_http,
                "--listen-client-http-urls",
            ),
            (
                &server.listen_metrics,
                &tls.listen_metrics,
                "--listen-metrics-urls",
            ),
            (&server.listen_peer, &tls.listen_peer, "--listen-peer-urls"),
        ] {
            let urls = plain
                .iter()
                .chain(secure.iter().filter(|url| !plain.contains(url)));
            let urls = urls.filter(|url| matches!(url, Url::Http { .. }));
            all.extend(urls.map(|url| (url.address(), flag.to_owned())));
        }
    }
    all
}

/// Checks that every port is free, and has only one use. If the services `may_run` already, their
/// readiness is checked instead.
pub(super) async fn ports(settings: &RunSettings, may_run: bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    // Each port stays in use until all are checked, so that a second use is noticed.
    let mut listeners: Vec<(TcpListener, String)> = Vec::new();
    for (address, flag) in addresses(settings) {
        let has_same_port = |listener: &TcpListener| {
            let port = listener.local_addr().map_or(0, |own| own.port());
            address.ends_with(&format!(":{port}"))
        };
        let finding = match listen_alone(&address) {
            // The system chooses the port.
            Ok(_) if address.ends_with(":0") => continue,
            Ok(listener) => {
                listeners.push((listener, flag));
                Finding::ok("port", format!("{address} is free"))
            }
            Err(error) => {
                let other = listeners.iter().find(|(other, _)| has_same_port(other));
                match other.filter(|_| error.kind() == io::ErrorKind::AddrInUse) {
                    Some((_, other)) => Finding::failure(
                        "port",
                        format!("cannot listen on {address}: {other} has the same port"),
                        format!("set another port with {flag}"),
                    ),
                    None if may_run => match running_service(&address).await {
                        Some(finding) => finding,
                        None => port_taken(&address, &flag, &error),
                    },
                    None => port_taken(&address, &flag, &error),
                }
            }
        };
        findings.push(finding);
    }
    findings
}

/// The state of the service that listens on an address; `None` if another program listens there.
async fn running_service(address: &str) -> Option<Finding> {
    let (url, files) = (member_url(address)?, TlsFiles::default());
    let response = tokio::time::timeout(PROBE_TIMEOUT, get(format!("{url}/readyz"), &files));
    let Ok(response) = response.await.ok()? else {
        return speaks_tls(address).then(|| {
            let detail = format!("{address} is in use by a server with TLS");
            Finding::warning(
                "port",
                detail,
                "if this is not a running service, stop it or choose another port",
            )
        });
    };

    let body: serde_json::Value = serde_json::from_str(&response.body).ok()?;
    let checks = body["checks"].as_object()?.iter();
    let failed = checks
        .filter_map(|(name, state)| Some((name, state.as_str()?)))
        .filter(|(_, state)| *state != "ok");
    let failed: Vec<String> = failed
        .map(|(name, state)| format!("{name}: {}", catena_text::printable(state)))
        .collect();
    Some(match failed.is_empty() {
        true => Finding::ok(
            "port",
            format!("{address} is in use by a service that is ready"),
        ),
        false => Finding::warning(
            "port",
            format!("{address} is in use by a service that is not ready"),
            failed.join("; "),
        ),
    })
}

/// Whether a server answers a malformed TLS record with a TLS alert.
fn speaks_tls(address: &str) -> bool {
    const HANDSHAKE: u8 = 22;
    const ALERT: u8 = 21;
    let first_byte = || {
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(PROBE_TIMEOUT))?;
        stream.write_all(&[HANDSHAKE, 3, 1, 0, 4, 1, 0, 0, 0])?;
        let mut byte = [0];
        stream.read_exact(&mut byte).map(|()| byte[0])
    };
    first_byte().is_ok_and(|byte: u8| byte == ALERT)
}

fn port_taken(address: &str, flag: &str, error: &io::Error) -> Finding {
    Finding::failure(
        "port",
        format!("cannot listen on {address}: {error}"),
        catena_app::listen_remedy(address, flag, error),
    )
}

/// Checks the TLS files of an embedded member, if it has any.
pub(super) fn member_tls(settings: &RunSettings) -> Vec<Finding> {
    let member = match &settings.store {
        StoreSettings::Embedded(member) if member.tls.is_used() => member,
        _ => return Vec::new(),
    };

    // Generated certificates must not be left in the data directory.
    let scratch = tempfile::tempdir().map_err(|error| error.to_string());
    if let Err(error) = scratch.and_then(|dir| member.tls.open(dir.path())) {
        let remedy = "correct the file, or the flag that names it";
        return vec![Finding::failure("tls", error, remedy)];
    }

    let mut findings: Vec<Finding> = Vec::new();
    for fault in member.tls.certificate_faults(&member.server) {
        let remedy =
            "replace it; `catena cluster renew` renews the certificates of `catena cluster init`";
        let finding = match fault.is_fatal {
            true => Finding::failure("tls", fault.to_string(), remedy),
            false => Finding::warning("tls", fault.to_string(), remedy),
        };
        // One file can serve clients and peers.
        if !findings.contains(&finding) {
            findings.push(finding);
        }
    }

    if findings.is_empty() {
        findings.push(Finding::ok(
            "tls",
            "the member can use its certificates and keys",
        ));
    }
    findings
}

/// Checks the limit of open files. `catena run` raises it to the maximum when it starts.
pub(super) fn files() -> Finding {
    catena_server::raise_descriptor_limit();
    file_limit_finding(open_files_max())
}

/// Whether the limit is high enough; `None` means unlimited.
fn file_limit_finding(limit: Option<u64>) -> Finding {
    match limit {
        Some(limit) if limit < FILES_MIN => Finding::warning(
            "file limit",
            format!("{limit} open files, which also limits the number of connections"),
            format!(
                "run `ulimit -n {FILES_MIN}` before the start, or set LimitNOFILE={FILES_MIN} in the systemd unit"
            ),
        ),
        Some(limit) => Finding::ok("file limit", format!("{limit} open files")),
        None => Finding::ok("file limit", "unlimited"),
    }
}

/// The directories whose disks matter: the data directory of an embedded member, or else those of
/// the services. If one does not exist yet, its nearest parent stands for it.
pub(super) fn data_directories(settings: &RunSettings) -> BTreeSet<PathBuf> {
    if let StoreSettings::Embedded(member) = &settings.store {
        return [nearest_existing(&member.server.data_dir).to_owned()].into();
    }
    let services = settings.services.iter();
    let dirs = services
        .filter_map(|module| module.data_directory(&ModuleSettings::of(*module, &settings.values)));
    dirs.map(|dir| nearest_existing(&dir).to_owned()).collect()
}

fn nearest_existing(dir: &Path) -> &Path {
    let existing = dir.ancestors().find(|dir| dir.is_dir());
    // The parent of a bare file name is empty, which stands for the current directory.
    existing.unwrap_or(Path::new("."))
}

/// Measures how long a synced write takes. `has_member` says whether a store member writes there.
pub(super) fn disk(dir: &Path, has_member: bool) -> Finding {
    let existing = nearest_existing(dir);
    match measure(existing) {
        Ok(times) => sync_latency_finding(existing, times, has_member),
        Err(error) => Finding::failure(
            "disk",
            format!("cannot write in {}: {error}", existing.display()),
            "set a writable directory: --data-dir for a store member, or the database of a service",
        ),
    }
}

fn measure(dir: &Path) -> io::Result<Vec<Duration>> {
    let mut file: File = tempfile::tempfile_in(dir)?;
    let (begin, block) = (Instant::now(), [0x5a; WRITE_BYTES]);
    let mut times = Vec::with_capacity(WRITES);
    while times.len() < WRITES && begin.elapsed() < MEASUREMENT_TIMEOUT {
        let began = Instant::now();
        file.write_all(&block)?;
        file.sync_data()?;
        times.push(began.elapsed());
    }
    Ok(times)
}

fn sync_latency_finding(dir: &Path, mut times: Vec<Duration>, has_member: bool) -> Finding {
    times.sort_unstable();
    let index = (times.len() * 99).div_ceil(100).saturating_sub(1);
    let p99 = times.get(index).copied().unwrap_or(MEASUREMENT_TIMEOUT);
    let millis = p99.as_secs_f64() * 1000.0;
    let detail = format!("fsync p99 {millis:.2} ms in {}", dir.display());
    if p99 <= FSYNC_P99_MAX {
        return Finding::ok("disk", detail);
    }

    let max = FSYNC_P99_MAX.as_millis();
    let remedy = match has_member {
        true => {
            "slow syncs delay leases and elections: put the directory on a local SSD, keep other programs from writing to it, or \
             raise --heartbeat-interval and --election-timeout of all members"
        }
        false => {
            "slow syncs delay requests that write: put the directory on a local SSD, or keep other programs from writing to it"
        }
    };
    Finding::warning("disk", detail, format!("above {max} ms, {remedy}"))
}

#[cfg(test)]
mod tests {
    use catena_app::module::Severity;

    use super::*;
    use crate::run::{RunOptions, settings::SettingValues};

    #[test]
    fn ipv6_addresses_have_brackets() {
        let url = "http://[::1]:2379";
        let variables = [
            ("CATENA_SERVICES", "user"),
            ("CATENA_REGISTRY", "embedded"),
            ("ETCD_LISTEN_CLIENT_URLS", url),
            ("ETCD_ADVERTISE_CLIENT_URLS", url),
        ];
        let variables = variables.map(|(name, text)| (name.to_owned(), text.to_owned()));
        let values = SettingValues::read(&RunOptions::default(), &variables).unwrap();
        let addresses = addresses(&values.settings().unwrap());
        let expected = ("[::1]:2379".to_owned(), "--listen-client-urls".to_owned());
        assert!(addresses.contains(&expected), "{addresses:?}");
    }

    #[tokio::test]
    async fn port_with_two_uses_is_reported() {
        let address = format!("127.0.0.1:{}", framework::free_port());
        let variables = [
            ("CATENA_SERVICES", "user,gateway"),
            ("CATENA_USER_LISTEN", address.as_str()),
            ("CATENA_GATEWAY_LISTEN", address.as_str()),
        ];
        let variables = variables.map(|(name, text)| (name.to_owned(), text.to_owned()));
        let values = SettingValues::read(&RunOptions::default(), &variables).unwrap();
        let findings = ports(&values.settings().unwrap(), true).await;
        let severities: Vec<Severity> = findings.iter().map(|found| found.severity).collect();
        assert_eq!(severities, [Severity::Ok, Severity::Failure, Severity::Ok]);

        let detail = &findings[1].detail;
        assert!(
            detail.ends_with("--user-listen has the same port"),
            "{detail}"
        );
    }

    #[test]
    fn port_in_use_is_reported_with_its_flag() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = taken.local_addr().unwrap().to_string();
        let error = TcpListener::bind(&address).unwrap_err();
        let found = port_taken(&address, "--user-listen", &error);
        assert_eq!(found.severity, Severity::Failure);
        let remedy = found.remedy.unwrap();
        assert!(
            remedy.contains("shows the process") && remedy.contains("--user-listen"),
            "{remedy}"
        );
    }

    #[test]
    fn low_file_limit_is_a_warning() {
        assert_eq!(file_limit_finding(Some(1024)).severity, Severity::Warning);
        assert_eq!(file_limit_finding(Some(FILES_MIN)).severity, Severity::Ok);
        assert_eq!(file_limit_finding(None).severity, Severity::Ok);
    }

    #[test]
    fn slow_disk_is_a_warning() {
        let dir = Path::new("/d");
        let mut times = vec![Duration::from_millis(1); WRITES];
        times[0] = Duration::from_secs(1);
        assert_eq!(
            sync_latency_finding(dir, times.clone(), true).severity,
            Severity::Ok
        );
        times[1] = Duration::from_millis(20);

        for has_member in [true, false] {
            let found = sync_latency_finding(dir, times.clone(), has_member);
            assert_eq!(found.severity, Severity::Warning);
            assert!(found.detail.contains("20.00 ms"), "{}", found.detail);
            // Only a member has this flag.
            let remedy = found.remedy.unwrap();
            assert_eq!(remedy.contains("--election-timeout"), has_member);
        }

        // The disk was so slow that no write finished in time.
        assert_eq!(
            sync_latency_finding(dir, Vec::new(), true).severity,
            Severity::Warning
        );
    }

    #[test]
    fn missing_directory_is_measured_at_its_parent() {
        let dir = tempfile::tempdir().unwrap();
        let found = disk(&dir.path().join("not/yet"), true);
        assert!(
            found.detail.contains(&dir.path().display().to_string()),
            "{found:?}"
        );
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        let nowhere = disk(Path::new("/proc/x"), true);
        assert_eq!(nowhere.severity, Severity::Failure);
    }
}
