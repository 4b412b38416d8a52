//! Instances that require TLS, with certificates created by the tests.

use std::{
    fs,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use catena_batched_io::BatchedStream;
use catena_http_client::{HTTP2, TlsClient};
use http_body_util::{BodyExt, Empty, Full};
use hyper::{
    body::Incoming,
    server::conn::{http1, http2},
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, Issuer, KeyPair};
use tempfile::TempDir;
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        RootCertStore, ServerConfig,
        pki_types::PrivateKeyDer,
        server::{NoClientAuth, WebPkiClientVerifier, danger::ClientCertVerifier},
    },
};
use tonic::body::Body;

use super::{
    fixtures::{List, instance, options, wait_until},
    grpc_server::{self, Client, Server},
    http_server::HttpServer,
};
use crate::{
    Instance, Scheme,
    channel::{ChannelOptions, Error, HttpClient, Identity, Roots, TlsOptions},
    health,
};

/// A certificate authority.
struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: Certificate,
    dir: TempDir,
}

impl Authority {
    fn new() -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&key).unwrap();
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("ca.pem"), certificate.pem()).unwrap();
        Self {
            issuer: Issuer::new(params, key),
            certificate,
            dir,
        }
    }

    /// Creates a certificate for these names, and its key.
    fn sign(&self, names: &[&str]) -> (Certificate, KeyPair) {
        let key = KeyPair::generate().unwrap();
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let params = CertificateParams::new(names).unwrap();
        (params.signed_by(&key, &self.issuer).unwrap(), key)
    }

    fn identity(&self) -> Identity {
        let (certificate, key) = self.sign(&["caller"]);
        let write = |name: &str, text: String| -> PathBuf {
            let path = self.dir.path().join(name);
            fs::write(&path, text).unwrap();
            path
        };
        Identity {
            certificates: write("caller.pem", certificate.pem()),
            key: write("caller.key", key.serialize_pem()),
        }
    }

    /// Options that trust only this authority.
    fn trusted(&self) -> TlsOptions {
        TlsOptions {
            roots: Roots::File(self.dir.path().join("ca.pem")),
            ..TlsOptions::default()
        }
    }

    /// Requires client certificates signed by this authority.
    fn verifier(&self) -> Arc<dyn ClientCertVerifier> {
        let mut roots = RootCertStore::empty();
        roots.add(self.certificate.der().clone()).unwrap();
        let provider = Arc::new(catena_tls::ring_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
        verifier.build().unwrap()
    }
}

/// A server with TLS.
struct TlsServer {
    instance: Instance,
    calls: Arc<AtomicUsize>,
    _tasks: JoinSet<()>,
}

impl TlsServer {
    /// Starts a server whose certificate is signed by `authority` for `names`.
    async fn start(scheme: Scheme, authority: &Authority, names: &[&str]) -> Self {
        Self::start_with(scheme, authority, names, Arc::new(NoClientAuth)).await
    }

    async fn start_with(
        scheme: Scheme,
        authority: &Authority,
        names: &[&str],
        verifier: Arc<dyn ClientCertVerifier>,
    ) -> Self {
        let (certificate, key) = authority.sign(names);
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
        let mut config = ServerConfig::builder_with_provider(Arc::new(catena_tls::ring_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![certificate.into()], key)
            .unwrap();
        if scheme.is_grpc() {
            config.alpn_protocols = vec!["h2".into()];
        }

        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("{}://{}", scheme.as_str(), listener.local_addr().unwrap());
        let calls = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&calls);

        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let (acceptor, calls) = (acceptor.clone(), Arc::clone(&counted));
                connections.spawn(async move {
                    let Ok(stream) = acceptor.accept(stream).await else {
                        return;
                    };

                    let io = TokioIo::new(stream);
                    let service = service_fn(|_: http::Request<Incoming>| {
                        calls.fetch_add(1, Ordering::SeqCst);
                        let answer = match scheme.is_grpc() {
                            true => grpc_server::message(b"secret"),
                            false => http::Response::new(Body::new(Full::from("secret"))),
                        };
                        async move { Ok::<_, std::convert::Infallible>(answer) }
                    });

                    // It does not matter how the client disconnects.
                    let _closed = match scheme.is_grpc() {
                        true => {
                            http2::Builder::new(TokioExecutor::new())
                                .serve_connection(io, service)
                                .await
                        }
                        false => http1::Builder::new().serve_connection(io, service).await,
                    };
                });
            }
        });

        Self {
            instance: instance("a", &endpoint),
            calls,
            _tasks: tasks,
        }
    }

    fn calls(&self) -> usize {
        self.calls.load(Ordering::SeqCst)
    }
}

fn with_tls(tls: TlsOptions) -> ChannelOptions {
    ChannelOptions {
        tls: Some(tls),
        ..options()
    }
}

/// Calls the only instance, over gRPC or HTTP depending on its scheme.
async fn call(instance: &Instance, options: ChannelOptions) -> Result<String, String> {
    let list = List::of(std::slice::from_ref(instance));
    if instance.endpoints[0].scheme.is_grpc() {
        let client = Client::new(list.channel(options));
        return client.call("Id").await.map_err(|status| {
            let error = Error::of(&status);
            assert!(
                error.is_some_and(|error| !error.is_unknown_outcome()),
                "{status:?}"
            );
            status.message().to_owned()
        });
    }

    let client: HttpClient = list.client(options);
    let request = http::Request::get("/").body(Empty::<Bytes>::new()).unwrap();
    let answer = client
        .send(request)
        .await
        .map_err(|error| error.to_string())?;
    let body = answer.into_body().collect().await.unwrap().to_bytes();
    Ok(String::from_utf8_lossy(&body).into_owned())
}

const TLS_SCHEMES: [Scheme; 2] = [Scheme::Grpcs, Scheme::Https];

#[tokio::test]
async fn certificate_of_a_trusted_root_is_accepted() {
    let authority = Authority::new();
    for scheme in TLS_SCHEMES {
        let server = TlsServer::start(scheme, &authority, &["127.0.0.1"]).await;
        let answer = call(&server.instance, with_tls(authority.trusted())).await;
        assert_eq!(answer.as_deref(), Ok("secret"), "{scheme:?}");
    }
}

#[tokio::test]
async fn roots_can_be_given_as_text() {
    let authority = Authority::new();
    let server = TlsServer::start(Scheme::Https, &authority, &["127.0.0.1"]).await;
    let trusting = |authority: &Authority| {
        with_tls(TlsOptions {
            roots: Roots::from_pem(&authority.certificate.pem()).unwrap(),
            ..TlsOptions::default()
        })
    };
    let answer = call(&server.instance, trusting(&authority)).await;
    assert_eq!(answer.as_deref(), Ok("secret"));

    let error = call(&server.instance, trusting(&Authority::new()))
        .await
        .unwrap_err();
    assert!(error.contains("in the configured certificates"), "{error}");
    assert!(Roots::from_pem("ca.pem").is_err());
}

#[tokio::test]
async fn certificate_of_an_unknown_root_is_rejected() {
    let (authority, other) = (Authority::new(), Authority::new());
    for scheme in TLS_SCHEMES {
        let server = TlsServer::start(scheme, &authority, &["127.0.0.1"]).await;
        for options in [with_tls(other.trusted()), options()] {
            let error = call(&server.instance, options).await.unwrap_err();
            let expected = "the certificate is not signed by an authority in";
            // The message on a machine without any trusted root certificate.
            let no_roots = "no trusted root certificates found in the system";
            assert!(
                error.contains(expected) || error.contains(no_roots),
                "{scheme:?}: {error}"
            );
        }

        let named = other.trusted().roots.to_string();
        let error = call(&server.instance, with_tls(other.trusted())).await;
        assert!(error.unwrap_err().contains(&named), "{named}");
        assert_eq!(server.calls(), 0);
    }
}

#[tokio::test]
async fn certificate_for_another_name_is_rejected() {
    let authority = Authority::new();
    for scheme in TLS_SCHEMES {
        let server = TlsServer::start(scheme, &authority, &["user.internal"]).await;
        let error = call(&server.instance, with_tls(authority.trusted())).await;
        let error = error.unwrap_err();
        assert!(
            error.contains("the certificate is not valid for 127.0.0.1: ")
                && error.contains("user.internal"),
            "{scheme:?}: {error}"
        );
        assert_eq!(server.calls(), 0);

        let named = |name: &str| {
            with_tls(TlsOptions {
                server_name: Some(name.to_owned()),
                ..authority.trusted()
            })
        };
        let answer = call(&server.instance, named("user.internal")).await;
        assert_eq!(answer.as_deref(), Ok("secret"), "{scheme:?}");

        let error = call(&server.instance, named("order.internal")).await;
        let error = error.unwrap_err();
        assert!(
            error.contains("the certificate is not valid for order.internal: "),
            "{error}"
        );
    }
}

#[tokio::test]
async fn client_certificate_is_presented() {
    let authority = Authority::new();
    for scheme in TLS_SCHEMES {
        let server =
            TlsServer::start_with(scheme, &authority, &["127.0.0.1"], authority.verifier()).await;
        let without_certificate = call(&server.instance, with_tls(authority.trusted())).await;
        assert!(without_certificate.is_err(), "{scheme:?}");
        assert_eq!(server.calls(), 0);
        let with_certificate = TlsOptions {
            identity: Some(authority.identity()),
            ..authority.trusted()
        };
        let answer = call(&server.instance, with_tls(with_certificate)).await;
        assert_eq!(answer.as_deref(), Ok("secret"), "{scheme:?}");
    }
}

#[tokio::test]
async fn changed_files_are_reloaded() {
    let (old, new) = (Authority::new(), Authority::new());
    let start = async |authority: &Authority| {
        TlsServer::start_with(
            Scheme::Grpcs,
            authority,
            &["127.0.0.1"],
            authority.verifier(),
        )
        .await
    };

    let (of_old, of_new) = (start(&old).await, start(&new).await);
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let tls = TlsClient::new(
        TlsOptions {
            roots: Roots::File(path("ca.pem")),
            identity: Some(Identity {
                certificates: path("caller.pem"),
                key: path("caller.key"),
            }),
            ..TlsOptions::default()
        },
        HTTP2,
    );

    let connect = async |server: &TlsServer| {
        let endpoint = &server.instance.endpoints[0];
        let stream = TcpStream::connect((endpoint.host.as_str(), endpoint.port)).await;
        let stream = BatchedStream::new(stream.unwrap());
        let connected = tls.connect("127.0.0.1", stream).await;
        connected.map(drop).map_err(|error| error.to_string())
    };

    // Replaces a file atomically, as tools that renew certificates do.
    let replace = |name: &str, text: &[u8]| {
        fs::write(path("beside"), text).unwrap();
        fs::rename(path("beside"), path(name)).unwrap();
    };
    let renew = |by: &Authority, names: &[&str]| {
        by.identity();
        for name in names {
            replace(name, &fs::read(by.dir.path().join(name)).unwrap());
        }
    };

    let error = connect(&of_old).await.unwrap_err();
    assert!(error.starts_with("cannot use "), "{error}");
    renew(&old, &["ca.pem", "caller.pem", "caller.key"]);
    assert_eq!(connect(&of_old).await, Ok(()));

    let refused = connect(&of_new).await.unwrap_err();
    assert!(
        refused.contains("not signed by an authority in"),
        "{refused}"
    );

    // If a file cannot be used, the previous configuration remains, whether it contains no
    // certificate or its new key is not there yet.
    replace("ca.pem", b"no certificate");
    assert_eq!(connect(&of_old).await, Ok(()));

    renew(&new, &["ca.pem", "caller.pem"]);
    assert_eq!(connect(&of_old).await, Ok(()));
    renew(&new, &["caller.pem", "caller.key"]);
    assert_eq!(connect(&of_new).await, Ok(()));

    let refused = connect(&of_old).await.unwrap_err();
    assert!(
        refused.contains("not signed by an authority in"),
        "{refused}"
    );
}

#[tokio::test]
async fn error_names_a_wrong_scheme() {
    let authority = Authority::new();
    let (grpc, http) = (Server::start("a").await, HttpServer::start("a").await);
    let plain = [
        (grpc.instance(), Scheme::Grpcs),
        (http.instance(), Scheme::Https),
    ];

    for (mut instance, scheme) in plain {
        instance.endpoints[0].scheme = scheme;
        let error = call(&instance, with_tls(authority.trusted()))
            .await
            .unwrap_err();
        assert!(
            error.contains("is registered with TLS, but the instance does not support it"),
            "{error}"
        );
    }

    let mut server = TlsServer::start(Scheme::Grpcs, &authority, &["127.0.0.1"]).await;
    server.instance.endpoints[0].scheme = Scheme::Grpc;

    let error = call(&server.instance, options()).await.unwrap_err();
    assert!(
        error.contains("the instance expects TLS, but its endpoint is registered as grpc://"),
        "{error}"
    );

    let mut server = TlsServer::start(Scheme::Https, &authority, &["127.0.0.1"]).await;
    server.instance.endpoints[0].scheme = Scheme::Grpcs;
    let error = call(&server.instance, with_tls(authority.trusted()))
        .await
        .unwrap_err();
    assert!(
        error.contains("the instance does not support h2 over TLS"),
        "{error}"
    );
}

#[tokio::test]
async fn channel_without_tls_skips_tls_endpoints() {
    let authority = Authority::new();
    let without_tls = || ChannelOptions {
        tls: None,
        ..options()
    };
    for scheme in TLS_SCHEMES {
        let server = TlsServer::start(scheme, &authority, &["127.0.0.1"]).await;
        let error = call(&server.instance, without_tls()).await.unwrap_err();
        let expected = "none of 1 known instances is available: 1 only reachable over TLS, which this client has turned off";
        assert!(error.contains(expected), "{scheme:?}: {error}");
        assert_eq!(server.calls(), 0);
    }
}

#[tokio::test]
async fn error_names_an_unusable_file() {
    let authority = Authority::new();
    let server = TlsServer::start(Scheme::Grpcs, &authority, &["127.0.0.1"]).await;
    let path = authority.dir.path().join("late.pem");
    let options = with_tls(TlsOptions {
        roots: Roots::File(path.clone()),
        ..TlsOptions::default()
    });

    let list = List::of(std::slice::from_ref(&server.instance));
    let client = Client::new(list.channel(options));
    let call_error = async || client.call("Id").await.unwrap_err().message().to_owned();
    let shown = path.display().to_string();
    let error = call_error().await;
    assert!(error.contains(&format!("cannot use {shown}: ")), "{error}");
    fs::write(&path, "").unwrap();

    let error = call_error().await;
    let expected = format!("cannot use {shown}: it has no certificate in PEM format");
    assert!(error.contains(&expected), "{error}");

    // The next connection reads the file again.
    fs::write(&path, authority.certificate.pem()).unwrap();
    assert_eq!(client.call("Id").await.unwrap(), "secret");
}

#[tokio::test]
async fn health_checks_use_tls() {
    let authority = Authority::new();
    for scheme in TLS_SCHEMES {
        let server = TlsServer::start(scheme, &authority, &["127.0.0.1"]).await;
        let options = ChannelOptions {
            health: Some(health::Options {
                interval: Duration::from_millis(20),
                ..health::Options::default()
            }),
            ..with_tls(authority.trusted())
        };

        let list = List::of(std::slice::from_ref(&server.instance));
        // Keep them: the health checks end when they are dropped.
        let (_channel, _client) = match scheme.is_grpc() {
            true => (Some(list.channel(options)), None),
            false => (None, Some(list.client(options))),
        };
        wait_until("the instance is checked", || server.calls() > 0).await;
    }
}
