//! Which peers are accepted, and what both sides say about a refusal.

use std::sync::Arc;

use rcgen::{IsCa, date_time_ymd};
use tokio::io::{AsyncWriteExt, duplex};
use tokio_rustls::{
    TlsAcceptor, TlsConnector,
    rustls::{ClientConfig, pki_types::ServerName},
};

use super::{Pair, section};
use crate::{Trust, handshake_failure, parse_identity, pem::parse_certificates};

fn trust(pair: &Pair) -> Trust {
    Trust::parse(pair.certificate.as_bytes()).unwrap()
}

/// A client that trusts `server`, and presents `own`.
fn client(server: &Pair, own: Option<&Pair>) -> ClientConfig {
    let config = trust(server).client_config();
    match own {
        None => config.with_no_client_auth(),
        Some(Pair { certificate, key }) => {
            let identity = parse_identity(certificate.as_bytes(), key.as_bytes());
            config.with_client_cert_resolver(identity.unwrap())
        }
    }
}

/// A server that presents `own`, and trusts `client`.
fn server(own: &Pair, client: &Pair) -> TlsAcceptor {
    let identity = parse_identity(own.certificate.as_bytes(), own.key.as_bytes());
    let config = trust(client).server_config();
    Arc::new(config.with_cert_resolver(identity.unwrap())).into()
}

/// Connects to `localhost`. Returns the errors of the client and of the server, or empty texts.
async fn handshake(client: ClientConfig, server: TlsAcceptor) -> [String; 2] {
    handshake_with("localhost", client, server).await
}

async fn handshake_with(host: &str, client: ClientConfig, server: TlsAcceptor) -> [String; 2] {
    let (near, far) = duplex(1 << 16);
    let name = ServerName::try_from(host.to_owned()).unwrap();
    let client = TlsConnector::from(Arc::new(client));
    let (client, server) = tokio::join!(client.connect(name, near), server.accept(far));
    [(client.err(), "the server"), (server.err(), "the client")]
        .map(|(error, peer)| error.map(|error| handshake_failure(&error, peer)))
        .map(Option::unwrap_or_default)
}

fn expired() -> Pair {
    Pair::with("a", &["localhost"], |params| {
        params.not_after = date_time_ymd(2001, 1, 1)
    })
}

#[tokio::test]
async fn an_exact_certificate_needs_the_name_and_the_time() {
    let caller = Pair::new("caller", &[]);
    let future = Pair::with("a", &["localhost"], |params| {
        params.not_before = date_time_ymd(3001, 1, 1);
    });
    for (own, refusal) in [
        (Pair::new("a", &["localhost"]), None),
        (Pair::new("LocalHost", &[]), None),
        (
            Pair::with("localhost", &[], |params| params.is_ca = IsCa::NoCa),
            None,
        ),
        (
            Pair::new("localhost", &["other"]),
            Some("not valid for name"),
        ),
        (Pair::new("other", &[]), Some("not valid for name")),
        (expired(), Some("has expired")),
        (future, Some("is not valid yet")),
    ] {
        let errors = handshake(client(&own, Some(&caller)), server(&own, &caller)).await;
        match refusal {
            None => assert_eq!(errors, ["", ""]),
            Some(expected) => assert!(errors[0].contains(expected), "{errors:?}"),
        }
    }
}

#[tokio::test]
async fn another_self_signed_certificate_with_the_same_names_is_refused() {
    let [own, other] = [(); 2].map(|()| Pair::new("a", &["localhost"]));
    let [client, server] = handshake(client(&other, Some(&own)), server(&own, &own)).await;
    assert!(client.contains("not among the trusted"), "{client}");
    assert!(
        server.starts_with("the client does not trust the certificate"),
        "{server}"
    );
}

#[tokio::test]
async fn a_server_names_the_fault_of_a_client_certificate() {
    let (own, caller) = (Pair::new("localhost", &[]), Pair::new("caller", &[]));
    let unknown = Pair::with("b", &[], |params| params.is_ca = IsCa::NoCa);
    let (expired, old) = (expired(), Pair::of_version_1());
    for (presented, trusted, expected) in [
        (None, &caller, "the client sent no certificate"),
        (
            Some(&unknown),
            &caller,
            "is not signed by a trusted authority",
        ),
        (Some(&own), &caller, "not among the trusted"),
        (Some(&expired), &expired, "has expired"),
        (Some(&old), &caller, "is not signed by a trusted authority"),
    ] {
        let [_, error] = handshake(client(&own, presented), server(&own, trusted)).await;
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[tokio::test]
async fn a_server_names_what_a_client_sent_in_place_of_a_handshake() {
    let own = Pair::new("localhost", &[]);
    // A ClientHello of TLS 1.0 with one cipher suite.
    let start = b"\x16\x03\x01\x00\x2d\x01\x00\x00\x29\x03\x01";
    let hello = [&start[..], &[0; 32], b"\x00\x00\x02\x00\x2f\x01\x00"].concat();
    for (sent, expected) in [
        (&hello[..], "the client has no TLS version in common"),
        (b"PRI * HTTP/2.0\r\n\r\n", "the client does not use TLS"),
        (b"", "the client closed the connection"),
    ] {
        let (mut near, far) = duplex(1 << 16);
        near.write_all(sent).await.unwrap();
        near.shutdown().await.unwrap();
        let error = server(&own, &own).accept(far).await.unwrap_err();
        let error = handshake_failure(&error, "the client");
        assert!(error.starts_with(expected), "{error}");
    }
}

#[tokio::test]
async fn curves_hashes_and_wildcards_of_etcd_are_accepted() {
    const FILE: &str = include_str!("ecdsa.pem");

    let certificates = parse_certificates(FILE.as_bytes()).unwrap();
    let pair = |certificates: &[&[u8]]| Pair {
        certificate: String::from_iter(certificates.iter().map(|it| section("CERTIFICATE", it))),
        key: FILE.to_owned(),
    };

    let (authorities, members) = certificates.split_at(3);
    let authorities = pair(&Vec::from_iter(authorities.iter().map(|it| &it[..])));
    let connect = async |host, certificate: &[u8]| {
        let own = pair(&[certificate]);
        let client = client(&authorities, Some(&own));
        handshake_with(host, client, server(&own, &authorities)).await
    };
    assert_eq!(members.len(), 5);

    for member in members {
        assert_eq!(connect("a.etcd", member).await, ["", ""]);
        let mut forged = member.to_vec();
        *forged.last_mut().unwrap() ^= 1;
        let [error, _] = connect("a.etcd", &forged).await;
        assert!(error.contains("not signed by a trusted"), "{error}");
    }

    for host in ["etcd", "a.b.etcd", "a.other"] {
        let [error, _] = connect(host, &members[0]).await;
        assert!(error.contains("not valid for name"), "{host}: {error}");
    }
}
