//! Handshakes with the settings of a member, and certificates from authorities.

use std::{fs, path::PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer,
    CustomExtension, DnType, ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair,
    RevokedCertParams, SigningKey, date_time_ymd,
};
use tempfile::TempDir;
use tokio::io::duplex;

use super::section;
use crate::{
    Identity, Protocols, TlsContext, TlsSettings,
    TlsVersion::{V12, V13},
    der::{self, BIT_STRING, SEQUENCE},
    x509::Fields,
};

const SERIAL: u64 = 0x8001;

struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    /// The certificates that follow those which it issues.
    chain: String,
    dir: TempDir,
}

fn parameters(name: &str, change: fn(&mut CertificateParams)) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    change(&mut params);
    params
}

fn mark_as_authority(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

fn for_localhost(params: &mut CertificateParams) {
    let names = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.subject_alt_names = names.subject_alt_names;
}

impl Authority {
    fn new() -> Self {
        let params = parameters("root", mark_as_authority);
        Self {
            issuer: CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap(),
            chain: String::new(),
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn intermediate(&self) -> Self {
        let mut params = parameters("intermediate", mark_as_authority);
        params.serial_number = Some(SERIAL.into());
        let issuer = CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &self.issuer);
        let issuer = issuer.unwrap();
        Self {
            chain: issuer.pem(),
            issuer,
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let (new, path) = (self.dir.path().join("new"), self.dir.path().join(name));
        fs::write(&new, content).unwrap();
        fs::rename(new, &path).unwrap();
        path
    }

    fn save(&self, name: &str, certificate: &[u8], key: &KeyPair) -> Identity {
        let pem = section("CERTIFICATE", certificate) + &self.chain;
        Identity {
            certificate: self.write(&format!("{name}.pem"), pem),
            key: self.write(&format!("{name}.key"), key.serialize_pem()),
        }
    }

    fn issue(&self, name: &str, change: fn(&mut CertificateParams)) -> Identity {
        let key = KeyPair::generate().unwrap();
        let certificate = parameters(name, change).signed_by(&key, &self.issuer);
        self.save(name, certificate.unwrap().der(), &key)
    }

    /// Removes the version from a certificate without extensions, and signs it again.
    fn issue_version_1(&self, name: &str, change: fn(&mut CertificateParams)) -> Identity {
        let key = KeyPair::generate().unwrap();
        let certificate = parameters(name, change).signed_by(&key, &self.issuer);
        let certificate = certificate.unwrap();
        let fields = Fields::parse(certificate.der()).unwrap();
        let content = der::take(&mut &*fields.signed, SEQUENCE).unwrap();
        let signed = der::encode(
            SEQUENCE,
            &[&content[5..content.len() - fields.optional.len()]],
        );

        let algorithm = der::take_whole(&mut &*fields.signature, SEQUENCE).unwrap();
        let signature = self.issuer.key().sign(&signed).unwrap();
        let signature = der::encode(BIT_STRING, &[&[0], &signature]);
        let certificate = der::encode(SEQUENCE, &[&signed, algorithm, &signature]);
        assert!(Fields::parse(&certificate).unwrap().is_version_1);
        self.save(name, &certificate, &key)
    }

    /// A revocation list in DER format, which has expired.
    fn revocation_list(&self, serials: &[u64]) -> Vec<u8> {
        let revoked = serials.iter().map(|serial| RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time: date_time_ymd(2001, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });

        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(2001, 1, 1),
            next_update: date_time_ymd(2002, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.issuer).unwrap().der().to_vec()
    }

    /// Settings that present `identity`, and trust only this authority.
    fn settings(&self, identity: Identity) -> TlsSettings {
        TlsSettings {
            identity: Some(identity),
            authorities: Some(self.write("ca.pem", self.issuer.pem())),
            verifies_clients: true,
            ..TlsSettings::default()
        }
    }

    fn server(&self) -> TlsSettings {
        self.settings(self.issue("server", for_localhost))
    }
}

fn open(settings: &TlsSettings) -> TlsContext {
    TlsContext::open(settings.clone()).unwrap()
}

/// The common name of the client, or the refusals of both sides.
async fn handshake(client: &TlsContext, server: &TlsContext) -> String {
    let (near, far) = duplex(1 << 16);
    let client = client.connect("localhost", Box::new(near));
    match tokio::join!(client, server.accept(Box::new(far))) {
        (Ok(_), Ok(accepted)) => accepted.client.unwrap().common_name,
        (client, server) => format!("{:?} {:?}", client.err(), server.err()),
    }
}

#[track_caller]
fn assert_outcome(outcome: &str, expected: &str) {
    match expected {
        "ann" => assert_eq!(outcome, expected),
        _ => assert!(outcome.contains(expected), "{expected}: {outcome}"),
    }
}

#[tokio::test]
async fn unusual_client_certificates_pass_the_same_checks_as_others() {
    let (root, impostor) = (Authority::new(), Authority::new());
    let intermediate = root.intermediate();
    let expire: fn(&mut CertificateParams) = |params| params.not_after = date_time_ymd(2001, 1, 1);
    let only_server: fn(&mut CertificateParams) = |params| {
        mark_as_authority(params);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    };
    let cases = [
        (root.issue_version_1("ann", |_| {}), "ann"),
        (intermediate.issue_version_1("ann", |_| {}), "ann"),
        (
            impostor.issue_version_1("b", |_| {}),
            "is not signed by a trusted",
        ),
        (root.issue_version_1("c", expire), "has expired"),
        (root.issue("marked", mark_as_authority), "marked"),
        (
            impostor.issue("d", mark_as_authority),
            "not among the trusted",
        ),
        (root.issue("e", only_server), "not among the trusted"),
    ];

    for version in [V12, V13] {
        let mut server = root.server();
        server.protocols = Protocols::new(version..=version, &[]).unwrap();
        for (identity, expected) in &cases {
            let client = open(&root.settings(identity.clone()));
            assert_outcome(&handshake(&client, &open(&server)).await, expected);
        }
    }
}

#[tokio::test]
async fn changed_name_in_a_certificate_of_version_1_is_noticed() {
    let root = Authority::new();
    let identity = root.issue_version_1("ann", |_| {});
    let mut der = crate::read_certificates(&identity.certificate).unwrap()[0].to_vec();
    let name = der.windows(3).position(|bytes| bytes == b"ann").unwrap();
    der[name..name + 3].copy_from_slice(b"bob");
    root.write("ann.pem", section("CERTIFICATE", &der));
    let outcome = handshake(&open(&root.settings(identity)), &open(&root.server())).await;
    assert_outcome(&outcome, "is not signed by a trusted authority");
}

#[tokio::test]
async fn server_that_is_marked_as_an_authority_needs_the_name() {
    let root = Authority::new();
    let client = open(&root.settings(root.issue("ann", |_| {})));
    let named = root.issue("named", |params| {
        mark_as_authority(params);
        for_localhost(params);
    });
    let nameless = root.issue("localhost", mark_as_authority);
    for (identity, expected) in [(named, "ann"), (nameless, "not valid for name")] {
        let server = open(&root.settings(identity));
        assert_outcome(&handshake(&client, &server).await, expected);
    }
}

#[tokio::test]
async fn revocation_list_is_reloaded_and_covers_intermediate_certificates() {
    let root = Authority::new();
    let intermediate = root.intermediate();
    let client = open(&root.settings(intermediate.issue("ann", |_| {})));
    let mut server = root.server();
    server.revocation_list = Some(root.write("crl", root.revocation_list(&[])));

    let server = open(&server);
    let (other, revoking) = (
        root.revocation_list(&[7]),
        root.revocation_list(&[7, SERIAL]),
    );
    let both = [&other, &revoking].map(|list| section("X509 CRL", list));
    let both = format!("\u{feff}{}", both.concat().replace('\n', "\r\n"));
    assert_outcome(&handshake(&client, &server).await, "ann");

    for (content, expected) in [
        (&revoking[..], "is revoked"),
        // A damaged file leaves the previous list in use.
        (&other[..other.len() - 1], "is revoked"),
        (&other[..], "ann"),
        (both.as_bytes(), "is revoked"),
    ] {
        root.write("crl", content);
        assert_outcome(&handshake(&client, &server).await, expected);
    }
}

#[tokio::test]
async fn damaged_key_does_not_keep_other_files_from_being_reloaded() {
    let (root, other) = (Authority::new(), Authority::new());
    let mut client = root.settings(other.issue("ann", |_| {}));
    client.trusts_any_server = true;
    let (client, server) = (open(&client), open(&root.server()));
    assert_outcome(&handshake(&client, &server).await, "is not signed by");
    root.write("server.key", "");
    root.write("ca.pem", root.issuer.pem() + &other.issuer.pem());
    assert_outcome(&handshake(&client, &server).await, "ann");
}

#[tokio::test]
async fn allowed_names_apply_in_both_directions() {
    let root = Authority::new();
    let (client, server) = (root.settings(root.issue("ann", |_| {})), root.server());
    let allowing = |settings: &TlsSettings, common_names: &[&str], hosts: &[&str]| {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        open(&TlsSettings {
            allowed_common_names: owned(common_names),
            allowed_hosts: owned(hosts),
            ..settings.clone()
        })
    };

    let refusal = "the certificate of the client has none of the allowed names";
    for (client, server, expected) in [
        (
            allowing(&client, &[], &["localhost"]),
            allowing(&server, &["bob", "ann"], &[]),
            "ann",
        ),
        (open(&client), allowing(&server, &["Ann"], &[]), refusal),
        (open(&client), allowing(&server, &[], &["ann"]), refusal),
        (
            allowing(&client, &["bob"], &[]),
            open(&server),
            "remote error: tls: bad certificate",
        ),
    ] {
        assert_outcome(&handshake(&client, &server).await, expected);
    }
}

#[tokio::test]
async fn versions_and_cipher_suites_are_limited() {
    const AES: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    const CHACHA: &str = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305";
    let root = Authority::new();
    let (mut client, mut server) = (root.settings(root.issue("ann", |_| {})), root.server());
    client.protocols = Protocols::new(V12..=V12, &[AES.to_owned()]).unwrap();
    for (versions, suites, expected) in [
        (V12..=V13, &[CHACHA, AES][..], "ann"),
        (V12..=V13, &[CHACHA], "no cipher suite"),
        (V13..=V13, &[], "no TLS version in common"),
    ] {
        let suites: Vec<String> = suites.iter().map(|name| (*name).to_owned()).collect();
        server.protocols = Protocols::new(versions, &suites).unwrap();
        assert_outcome(&handshake(&open(&client), &open(&server)).await, expected);
    }
}

#[test]
fn file_without_a_revocation_list_is_refused() {
    let root = Authority::new();
    for content in [&b""[..], root.issuer.der(), root.issuer.pem().as_bytes()] {
        let mut settings = root.server();
        settings.revocation_list = Some(root.write("crl", content));
        let error = TlsContext::open(settings).unwrap_err().to_string();
        assert!(error.contains("no complete revocation list"), "{error}");
    }
}

fn for_any_purpose(params: &mut CertificateParams) {
    for_localhost(params);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::Any];
}

fn add_critical(params: &mut CertificateParams, id: &[u64]) {
    let any_policy = b"\x30\x08\x30\x06\x06\x04\x55\x1d\x20\x00";
    let mut extension = CustomExtension::from_oid_content(id, any_policy.to_vec());
    extension.set_criticality(true);
    params.custom_extensions.push(extension);
}

fn with_policies(params: &mut CertificateParams) {
    for_localhost(params);
    add_critical(params, &[2, 5, 29, 32]);
}

#[tokio::test]
async fn any_purpose_and_critical_policies_are_accepted_from_both_sides() {
    let (root, impostor) = (Authority::new(), Authority::new());
    let unknown = root.issue("a", |params| {
        with_policies(params);
        add_critical(params, &[1, 2, 3]);
    });

    let for_mail = root.issue("b", |params| {
        with_policies(params);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::EmailProtection];
    });
    let usual = open(&root.settings(root.issue("usual", for_localhost)));
    for (identity, refusal) in [
        (root.issue("c", for_any_purpose), None),
        (root.issue("d", with_policies), None),
        (impostor.issue("e", for_any_purpose), Some("not signed by")),
        (impostor.issue("f", with_policies), Some("not signed by")),
        (unknown, Some("a critical extension that is not supported")),
        (for_mail, Some("lacks the necessary extended key usage")),
    ] {
        let unusual = open(&root.settings(identity));
        for (client, server) in [(&unusual, &usual), (&usual, &unusual)] {
            let outcome = handshake(client, server).await;
            assert_eq!(outcome.contains("Refusal"), refusal.is_some(), "{outcome}");
            assert_outcome(&outcome, refusal.unwrap_or_default());
        }
    }

    let nameless = root.issue("g", |params| add_critical(params, &[2, 5, 29, 32]));
    let outcome = handshake(&usual, &open(&root.settings(nameless))).await;
    assert_outcome(&outcome, "not valid for name");
}

fn expired(params: &mut CertificateParams) {
    for_localhost(params);
    params.not_after = date_time_ymd(2001, 1, 1);
}

#[tokio::test]
async fn expired_certificate_does_not_replace_a_valid_one() {
    let root = Authority::new();
    let client = open(&root.settings(root.issue("ann", |_| {})));
    let server = open(&root.settings(root.issue("server", expired)));
    assert_outcome(&handshake(&client, &server).await, "has expired");
    for change in [for_localhost, expired] {
        root.issue("server", change);
        assert_outcome(&handshake(&client, &server).await, "ann");
    }
}

#[test]
fn faults_of_own_certificates_are_found() {
    let (root, other) = (Authority::new(), Authority::new());
    let intermediate = root.intermediate();
    let expiring = root.issue("a", |params| {
        for_localhost(params);
        let now = std::time::UNIX_EPOCH.elapsed().unwrap();
        params.not_after = date_time_ymd(1970, 1, 4) + now;
    });
    let only_server = root.issue("b", |params| {
        for_localhost(params);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });

    // The last column says whether the fault is fatal for clients and for peers.
    #[rustfmt::skip]
    let cases = [
        (intermediate.issue("f", for_any_purpose), "", [None, None]),
        (root.issue("c", expired), "has expired", [Some(true); 2]),
        (expiring, "expires within", [Some(false); 2]),
        (root.issue("d", |_| {}), "name for localhost", [Some(true); 2]),
        (only_server, "clientAuth", [None, Some(true)]),
        (other.issue("e", for_localhost), "not signed by", [Some(false), Some(true)]),
    ];

    for (identity, cause, expected) in cases {
        let settings = root.settings(identity);
        for (is_for_peers, expected) in [false, true].into_iter().zip(expected) {
            let mut faults = settings.date_faults();
            faults.extend(settings.usage_faults(&["localhost".to_owned()], is_for_peers));
            let found = faults.iter().map(|f| (f.cause.contains(cause), f.is_fatal));
            let expected = expected.map(|is_fatal| (true, is_fatal));
            assert!(found.eq(expected), "{cause}: {faults:?}");
        }
    }
}
