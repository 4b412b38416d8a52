//! The TLS flags: which combinations are refused, and what the others mean.

use std::os::unix::fs::PermissionsExt;

use catena_server::Url;

use crate::config::{ServerSettings, config_file, parse, settings::settings};

fn read(flags: &str) -> Result<ServerSettings, String> {
    let arguments: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
    settings(parse::command_line(&arguments).unwrap().values)
}

#[test]
fn flags_that_cannot_work_are_refused() {
    #[rustfmt::skip]
    let cases = [
        ("--cert-file=a", "--cert-file and --key-file belong together"),
        ("--peer-client-key-file=a", "--peer-client-cert-file and --peer-client-key-file belong together"),
        ("--listen-client-http-urls=unixs://a", "TLS key/cert (--cert-file, --key-file) must be provided for client url unixs://a"),
        ("--listen-peer-urls=https://[::]:1 --auto-tls", "(--peer-cert-file, --peer-key-file) must be provided for peer url"),
        ("--listen-metrics-urls=https://[::]:1", "must be provided for metrics secure url"),
        ("--listen-peer-urls=https://a:1", "expected IP in URL for binding (https://a:1)"),
        ("--peer-cert-allowed-cn=a --peer-cert-allowed-hostname=b", "mutually exclusive"),
        ("--peer-cert-allowed-cn=a", "--peer-cert-allowed-cn needs --peer-trusted-ca-file"),
        ("--client-crl-file=a", "--client-crl-file needs --trusted-ca-file"),
        ("--peer-auto-tls --peer-client-cert-auth", "members cannot verify the certificates of --peer-auto-tls"),
        ("--listen-client-urls=https://0.0.0.0:1 --advertise-client-urls=https://a:1 --cert-file=a --key-file=a --client-cert-auth", "name the trusted authorities in --trusted-ca-file"),
        ("--auto-tls --self-signed-cert-validity=0", "must be between 1 and"),
        ("--cipher-suites=X", "unexpected TLS cipher suite \"X\""),
        ("--cipher-suites=TLS_RSA_WITH_RC4_128_SHA --tls-max-version=TLS1.2", "none of the cipher suites is supported"),
    ];

    for (flags, expected) in cases {
        let error = read(flags).unwrap_err();
        assert!(error.contains(expected), "{flags}: {error}");
    }
}

#[test]
fn urls_with_tls_are_never_served_without_it() {
    let urls = "--listen-peer-urls=https://127.0.0.1:1,http://127.0.0.1:2";
    let read = read(&format!("{urls} --peer-auto-tls")).unwrap();
    assert_eq!(read.tls.urls.listen_peer, [Url::http("127.0.0.1", 1)]);
    assert_eq!(read.server.listen_peer, [Url::http("127.0.0.1", 2)]);
}

#[test]
fn keys_of_the_client_section_do_not_affect_peers() {
    let file = "client-transport-security:\n  auto-tls: true\n  trusted-ca-file: CA\n  allowed-cn: [a, b]\n  \
                skip-client-san-verification: true\n";
    let dir = tempfile::tempdir().unwrap();
    let authority = dir.path().join("fixtures/client/cert.pem");
    let values = config_file::read(&file.replace("CA", authority.to_str().unwrap())).unwrap();
    assert_eq!(values.notices, []);
    let tls = settings(values).unwrap().tls.open(dir.path()).unwrap();
    assert_eq!(tls.client.settings().allowed_common_names, ["a", "b"]);
    assert!(tls.client.settings().verifies_clients);
    assert_eq!(tls.peer.settings(), &Default::default());
    assert!(!tls.skips_peer_address_check);
}

#[test]
fn generated_key_is_private_and_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let (flags, key) = (
        read("--peer-auto-tls").unwrap().tls,
        dir.path().join("fixtures/peer/key.pem"),
    );
    let keys = [(); 2].map(|()| {
        flags.open(dir.path()).unwrap();
        std::fs::read(&key).unwrap()
    });
    assert_eq!(keys[0], keys[1]);
    assert_eq!(key.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}
