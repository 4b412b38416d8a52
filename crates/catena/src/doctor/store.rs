//! Checks of a remote store: whether it answers, has a quorum, accepts the user and the password,
//! and agrees with this machine about the time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use catena_api::errors;
use catena_app::module::{Finding, Severity};
use catena_client::{Kv, Remote, request};
use catena_text::MemberUrl;
use tokio::time::timeout;

use super::http::{HealthResponse, get, member_url, tls_options};
use crate::remote_store::{PERMISSION_DENIED, RemoteStore};

/// Timeout of a health check. A member that has lost its leader needs some seconds to report that.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);

/// A larger difference makes logs, certificates and registration times hard to compare. HTTP's
/// `Date` header counts whole seconds, so a difference below two seconds is not visible.
const SKEW_MAX_SECS: u64 = 2;

/// Checks each member, and then the store with a read through the client. The last finding is
/// about the whole store.
pub(super) async fn check(store: &RemoteStore) -> Vec<Finding> {
    let client = store.connect();
    // The read reports an invalid file. A pipe, as in `--cert <(…)`, is empty by now.
    let mut findings =
        match store.uses_tls() && (client.is_err() || tls_options(&store.tls).is_err()) {
            true => Vec::new(),
            false => check_endpoints(store).await,
        };
    let is_lost =
        |finding: &Finding| finding.check == "quorum" && finding.severity == Severity::Failure;
    // Health checks need no password, but reads do. Without a quorum, a read fails in any case.
    if !findings.iter().any(is_lost) {
        let detail = format!("{store} answers, and serves linearizable reads");
        let all_answer = findings.iter().all(|it| it.severity != Severity::Failure);
        let success = (store.uses_tls() && all_answer).then(|| Finding::ok("store", detail));
        findings.extend(read_failure(store, client).await.or(success));
    }
    findings
}

/// Makes a read through the client, with the user and the password of the endpoints. Returns a
/// finding if the read fails.
async fn read_failure(store: &RemoteStore, client: anyhow::Result<Remote>) -> Option<Finding> {
    let read = async {
        match client?.range(request::get("\0")).await {
            Err(error) if error.to_string() != PERMISSION_DENIED => Err(anyhow::Error::from(error)),
            Ok(_) | Err(_) => Ok(()),
        }
    };
    let error = match timeout(RESPONSE_TIMEOUT, read).await {
        Ok(Ok(())) => return None,
        Ok(Err(error)) => format!("{error:#}"),
        Err(_) => "no answer".to_owned(),
    };
    let remedy = match [errors::USER_EMPTY.text, errors::AUTH_FAILED.text].contains(&error.as_str())
    {
        true => {
            "the store requires a valid login: write the endpoints as https://USER:PASSWORD@HOST:PORT in CATENA_ENDPOINTS"
        }
        false => "start the store, or correct --endpoints, --cacert, --cert and --key",
    };
    Some(Finding::failure(
        "store",
        format!("{store}: {error}"),
        remedy,
    ))
}

/// Checks every endpoint.
async fn check_endpoints(store: &RemoteStore) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut healthy = 0;
    let mut answered = 0;
    let mut is_full = false;
    for endpoint in &store.endpoints {
        let Some(url) = &member_url(endpoint) else {
            continue;
        };
        let member = store.member(endpoint);
        let result = timeout(RESPONSE_TIMEOUT, get(format!("{url}/health"), &store.tls)).await;
        let is_conclusive = matches!(&result, Ok(Ok(it)) if it.is_healthy() || it.is_full());
        match result {
            // A port or a proxy with TLS may serve only gRPC.
            Ok(_)
                if url.is_tls
                    && !is_conclusive
                    && read_failure(&member, member.connect()).await.is_none() =>
            {
                answered += 1;
                healthy += 1;
            }
            Ok(Ok(response)) => {
                answered += 1;
                healthy += usize::from(response.is_healthy());
                is_full |= response.is_full();
                findings.push(Finding::ok("store", format!("{url} answers")));
                findings.extend(clock(url, &response, SystemTime::now()));
            }
            Ok(Err(error)) => findings.push(unreachable(url, &error.to_string())),
            Err(_) => findings.push(unreachable(url, "no answer")),
        }
    }
    findings.push(match is_full {
        true => full(),
        false => quorum(healthy, answered),
    });
    findings
}

fn unreachable(url: &MemberUrl, error: &str) -> Finding {
    let flags = match url.is_tls {
        true => "--endpoints, --cacert, --cert and --key",
        false => "--endpoints",
    };
    Finding::failure(
        "store",
        format!("{url}: {error}"),
        format!(
            "start the member there, open its port in the firewall, or correct {flags}; `catena up` and `catena dev` start a store on this machine"
        ),
    )
}

fn full() -> Finding {
    Finding::failure(
        "store",
        "the store has exceeded its quota and refuses writes (alarm NOSPACE)",
        "delete keys, then run `etcdctl compaction REVISION`, `etcdctl defrag --cluster` and `etcdctl alarm disarm`; or start all members \
         with a higher --quota-backend-bytes, then run `etcdctl alarm disarm`",
    )
}

/// A member reports that it is healthy only if a majority has confirmed a linearizable read.
fn quorum(healthy: usize, answered: usize) -> Finding {
    match (healthy, answered) {
        (0, 0) => Finding::failure(
            "quorum",
            "no endpoint answers",
            "start the store, as described above",
        ),
        (0, _) => Finding::failure(
            "quorum",
            format!("none of the {answered} members that answer can serve linearizable reads"),
            "a majority of the members must run and reach each other: `etcdctl endpoint status -w table` with all endpoints shows which do; \
             start the others. If the majority is lost for good, restore a snapshot",
        ),
        _ if healthy < answered => Finding::warning(
            "quorum",
            format!("{healthy} of {answered} members serve linearizable reads"),
            "the others cannot reach the leader: `etcdctl endpoint health` shows which",
        ),
        _ => Finding::ok(
            "quorum",
            match answered {
1 => "the member serves linearizable reads; to check the others too, list them in --endpoints".to_owned(),
_ => format!("all {answered} members that answer serve linearizable reads"),
},
        ),
    }
}

fn clock(url: &MemberUrl, response: &HealthResponse, now: SystemTime) -> Option<Finding> {
    let theirs = response.date?;
    let ours = now
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs());
    let apart = ours.abs_diff(theirs);
    let detail = format!("the clocks of {url} and this machine are {apart} s apart");
    Some(match apart <= SKEW_MAX_SECS {
        true => Finding::ok("clock", detail),
        false => Finding::warning(
            "clock",
            detail,
            "synchronize both with a time server: `timedatectl set-ntp true` turns that on, `timedatectl` shows whether it works",
        ),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use catena_operations::cluster::{Authority, CA, Holder};
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::remote_store::TlsFiles;

    /// Starts a server that gives this answer to every request.
    async fn member(response: &'static str) -> RemoteStore {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 1024];
                let _read = stream.read(&mut request).await;
                let _written = stream.write_all(response.as_bytes()).await;
            }
        });
        RemoteStore::new(&format!("127.0.0.1:{port}"), TlsFiles::default()).unwrap()
    }

    const UNHEALTHY: &str = "HTTP/1.1 503 Service Unavailable\r\nDate: Tue, 24 Nov 2026 20:00:00 GMT\r\n\r\n{\"health\":\"false\"}";

    fn worst(findings: &[Finding], check: &str) -> Option<Severity> {
        let of = findings.iter().filter(|finding| finding.check == check);
        of.map(|finding| finding.severity).max()
    }

    #[tokio::test]
    async fn lost_quorum_differs_from_unreachable_member() {
        // Only root can listen on this port.
        let unreachable = RemoteStore::new("127.0.0.1:1", TlsFiles::default()).unwrap();
        let found = check_endpoints(&member(UNHEALTHY).await).await;
        assert_eq!(worst(&found, "store"), Some(Severity::Ok), "{found:?}");
        assert_eq!(
            worst(&found, "quorum"),
            Some(Severity::Failure),
            "{found:?}"
        );
        let found = check_endpoints(&unreachable).await;
        assert_eq!(worst(&found, "store"), Some(Severity::Failure), "{found:?}");
    }

    #[tokio::test]
    async fn full_store_is_not_a_lost_quorum() {
        let full = "HTTP/1.1 503 Service Unavailable\r\n\r\n{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}";
        let found = check_endpoints(&member(full).await).await;
        assert_eq!(worst(&found, "quorum"), None, "{found:?}");
        let mut remedies = found.iter().filter_map(|finding| finding.remedy.as_ref());
        let is_explained = remedies.any(|text| text.contains("alarm disarm"));
        assert!(is_explained, "{found:?}");
    }

    #[tokio::test]
    async fn member_that_requires_a_certificate_is_checked() {
        let dir = tempfile::tempdir().unwrap();
        let holder = Holder::Member("127.0.0.1".to_owned());
        let authority = Authority::create(dir.path()).unwrap();
        authority.issue(&holder, dir.path(), 1).unwrap();
        let path = |name| dir.path().join(name).display().to_string();
        let files = TlsFiles {
            cacert: path(CA),
            cert: path(holder.certificate_file()),
            key: path(holder.key_file()),
            skips_verification: false,
        };
        let options = tls_options(&files).unwrap();
        let server = options.trust.unwrap().server_config();
        let server = server.with_cert_resolver(options.identity.unwrap());
        let acceptor = TlsAcceptor::from(Arc::new(server));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = acceptor.accept(stream).await else {
                    continue;
                };
                let _request = stream.read(&mut [0; 1024]).await;
                let _written = stream.write_all(UNHEALTHY.as_bytes()).await;
                let _closed = stream.shutdown().await;
            }
        });
        let found = check(&RemoteStore::new(&address, files).unwrap()).await;
        assert_eq!(worst(&found, "store"), Some(Severity::Ok), "{found:?}");
        assert_eq!(worst(&found, "quorum"), Some(Severity::Failure));
    }

    #[test]
    fn partly_healthy_cluster_is_a_warning() {
        assert_eq!(quorum(3, 3).severity, Severity::Ok);
        assert_eq!(quorum(2, 3).severity, Severity::Warning);
        assert_eq!(quorum(0, 3).severity, Severity::Failure);
    }

    #[tokio::test]
    async fn clock_skew_of_an_hour_is_a_warning() {
        let url = member_url("a:1").unwrap();
        let response = HealthResponse {
            status: 200,
            date: Some(1_000_000),
            body: String::new(),
        };
        let at = |secs| UNIX_EPOCH + Duration::from_secs(secs);
        let severity = |secs| clock(&url, &response, at(secs)).unwrap().severity;
        assert_eq!(severity(1_000_001), Severity::Ok);
        assert_eq!(severity(1_003_600), Severity::Warning);
        assert_eq!(severity(996_400), Severity::Warning);
    }
}
