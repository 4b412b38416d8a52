//! The gateway with TLS.

use std::{fs, io, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use catena_middleware::serve::{ConnectionLimits, ServerTlsFiles};
use rcgen::KeyPair;
use tempfile::TempDir;
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        ClientConfig, RootCertStore,
        pki_types::{PrivateKeyDer, ServerName},
    },
};

use crate::fixture::{
    Options, STEP_TIMEOUT, TestGateway,
    http_client::{Client, Version, exchange},
};

/// A certificate that is its own authority, and its key.
type Identity = rcgen::CertifiedKey<KeyPair>;

/// Creates a certificate for `localhost`.
pub(crate) fn identity() -> Identity {
    rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap()
}

/// Writes the files of a server. Replaces each file atomically, as tools that renew certificates
/// do.
pub(crate) fn write_files(dir: &Path, own: &Identity) -> ServerTlsFiles {
    let replace = |name: &str, text: String| {
        let (new, path) = (dir.join("new"), dir.join(name));
        fs::write(&new, text).unwrap();
        fs::rename(new, &path).unwrap();
        path
    };
    ServerTlsFiles {
        certificate: replace("server.pem", own.cert.pem()),
        key: replace("server.key", own.signing_key.serialize_pem()),
        client_ca: None,
    }
}

/// A gateway with a certificate of its own.
struct Server {
    gateway: TestGateway,
    identity: Identity,
    dir: TempDir,
}

impl Server {
    async fn start(options: Options, client_ca: Option<&Identity>) -> Self {
        let (dir, identity) = (tempfile::tempdir().unwrap(), identity());
        let mut files = write_files(dir.path(), &identity);
        if let Some(client_ca) = client_ca {
            let path = dir.path().join("clients.pem");
            fs::write(&path, client_ca.cert.pem()).unwrap();
            files.client_ca = Some(path);
        }

        let gateway = TestGateway::start_with(Options {
            tls: Some(files),
            ..options
        });
        Self {
            gateway: gateway.await,
            identity,
            dir,
        }
    }

    fn address(&self) -> SocketAddr {
        self.gateway.address()
    }
}

/// The options of a client that trusts these servers and has this certificate.
pub(crate) fn client_config(trusted: &[&Identity], own: Option<&Identity>) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    for server in trusted {
        roots.add(server.cert.der().clone()).unwrap();
    }

    let config = ClientConfig::builder_with_provider(Arc::new(catena_tls::ring_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    match own {
        None => config.with_no_client_auth(),
        Some(own) => {
            let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
            let chain = vec![own.cert.der().clone()];
            config.with_client_auth_cert(chain, key).unwrap()
        }
    }
}

async fn connect(address: SocketAddr, config: ClientConfig) -> io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(address).await?;
    let name = ServerName::try_from("localhost").unwrap();
    let connector = TlsConnector::from(Arc::new(config));
    connector.connect(name, stream).await
}

#[tokio::test]
async fn clients_select_the_version_of_http() {
    let server = Server::start(Options::default(), None).await;
    let connect_with = async |protocols: &[&str]| {
        let mut config = client_config(&[&server.identity], None);
        let protocols = protocols.iter().map(|name| name.as_bytes().to_vec());
        config.alpn_protocols = protocols.collect();
        connect(server.address(), config).await
    };

    for (offered, selected, version) in [
        (&["http/1.1", "h2"][..], Some("h2"), Version::Http2),
        (&["http/1.1"], Some("http/1.1"), Version::Http1),
        (&[], None, Version::Http1),
    ] {
        let stream = connect_with(offered).await.unwrap();
        let found = stream.get_ref().1.alpn_protocol();
        assert_eq!(found, selected.map(str::as_bytes), "{offered:?}");
        let mut client = Client::over(version, stream).await;
        let response = client.call("GET", "/ping", None).await;
        assert_eq!(response.status, 200, "{offered:?}");
    }
    assert!(connect_with(&["smtp"]).await.is_err());
}

/// Requests on old and new connections succeed the whole time.
#[tokio::test]
async fn new_connections_get_the_replaced_certificate() {
    let server = Server::start(Options::default(), None).await;
    let (address, new) = (server.address(), identity());
    let trusts_old = client_config(&[&server.identity], None);
    let stream = connect(address, trusts_old.clone()).await.unwrap();
    let mut old_client = Client::over(Version::Http1, stream).await;
    let request = old_client.request("GET", "/trouble/gate", &[], "");
    let in_flight = tokio::spawn(async move {
        let response = old_client.try_send(request).await;
        (response, old_client)
    });

    let trusts_both = client_config(&[&server.identity, &new], None);
    let expected = new.cert.der().clone();
    let until_replaced = tokio::spawn(async move {
        loop {
            let stream = connect(address, trusts_both.clone()).await.unwrap();
            let presented = stream.get_ref().1.peer_certificates().unwrap()[0].clone();
            let mut client = Client::over(Version::Http1, stream).await;
            assert_eq!(client.call("GET", "/ping", None).await.status, 200);
            if presented == expected {
                break;
            }
        }
    });
    write_files(server.dir.path(), &new);
    let replaced = timeout(STEP_TIMEOUT, until_replaced).await;
    replaced.unwrap().unwrap();
    assert!(connect(address, trusts_old).await.is_err());

    server.gateway.gate.release(1);
    let (response, mut old_client) = in_flight.await.unwrap();
    assert_eq!(response.unwrap().status, 200);
    assert_eq!(old_client.call("GET", "/ping", None).await.status, 200);
}

#[tokio::test]
async fn clients_need_a_certificate_of_the_given_authority() {
    let (known, unknown) = (identity(), identity());
    let server = Server::start(Options::default(), Some(&known)).await;
    for (own, is_served) in [(Some(&known), true), (Some(&unknown), false), (None, false)] {
        let config = client_config(&[&server.identity], own);
        // With TLS 1.3, the client learns only after the handshake that it is refused.
        let response = async {
            let stream = connect(server.address(), config).await.ok()?;
            let mut client = Client::over(Version::Http1, stream).await;
            let request = client.request("GET", "/ping", &[], "");
            client.try_send(request).await.ok()
        };
        let status = response.await.map(|response| response.status);
        assert_eq!(status, is_served.then_some(200));
    }
}

#[tokio::test]
async fn plain_http_is_refused_with_an_explanation() {
    let server = Server::start(Options::default(), None).await;
    let mut client = Client::connect(Version::Http1, server.address()).await;
    let response = client.call("GET", "/ping", None).await;
    assert_eq!(
        (response.status, response.reason()),
        (400, "HTTPS_REQUIRED".to_owned())
    );
    assert_eq!(response.json()["message"], "this port needs https");

    // The response arrives although the server reads no request, and the connection is closed.
    let body = "x".repeat(1 << 20);
    let request = format!(
        "POST /users HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let response = exchange(server.address(), request).await;
    assert!(
        response.starts_with("HTTP/1.1 400 ") && response.ends_with('}'),
        "{response}"
    );
}

/// The first message of a client whose latest version is TLS 1.1. A server of OpenSSL accepts it if
/// it allows this version.
fn tls_1_1_hello() -> Vec<u8> {
    let hello: Vec<u8> = [
        // Version, random bytes, no session.
        &[3, 2][..],
        &[7; 32],
        &[0],
        // TLS_RSA_WITH_AES_128_CBC_SHA, without compression.
        &[0, 2, 0, 0x2f, 1, 0],
        // Extension signature_algorithms: rsa_pkcs1_sha256.
        &[0, 8, 0, 13, 0, 4, 0, 2, 4, 1],
    ]
    .concat();

    let length = hello.len() as u8;
    [
        &[0x16, 3, 1, 0, length + 4, 1, 0, 0, length][..],
        hello.as_slice(),
    ]
    .concat()
}

#[tokio::test]
async fn other_protocols_get_an_alert() {
    let server = Server::start(Options::default(), None).await;
    // A fatal alert is the record 15 03 03 00 02 with the bytes 02 and its number.
    let alert = exchange(server.address(), tls_1_1_hello()).await;
    assert_eq!(alert, "\x15\x03\x03\0\x02\x02\x46", "protocol_version");
    let http2 = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    let alert = exchange(server.address(), http2).await;
    assert!(alert.starts_with("\x15\x03\x03\0\x02\x02"), "{alert:?}");
}

#[tokio::test]
async fn unfinished_handshake_times_out() {
    let options = Options {
        connections: ConnectionLimits {
            head: Duration::from_millis(200),
            ..ConnectionLimits::HTTP
        },
        ..Options::default()
    };
    let server = Server::start(options, None).await;
    for bytes in [&[][..], &tls_1_1_hello()[..10]] {
        assert_eq!(exchange(server.address(), bytes).await, "");
    }
}
