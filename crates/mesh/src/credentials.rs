//! [`Credentials`]: the certificate of a process, in files, and its renewal.

use std::{
    env,
    fs::{self, File},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Once,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result, anyhow};
use base64::{Engine, prelude::BASE64_STANDARD};
use catena_util::ExponentialBackoff;
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair},
};
use tempfile::TempDir;
use tokio::{sync::watch, time::sleep};

use crate::Issued;

/// The file with the certificate and its key. One rename replaces both.
pub const IDENTITY_FILE: &str = "identity.pem";

/// The file with only the certificate. grpc-java cannot read it from a file that also has a key.
pub const CERTIFICATE_FILE: &str = "certificate.pem";

/// The file with the certificate of the authority.
pub const AUTHORITY_FILE: &str = "authority.pem";

const DIRECTORY_PREFIX: &str = "catena-mesh-";

/// A certificate is renewed after this share of its lifetime. The spread keeps processes that have
/// started together from renewing together.
const RENEWAL_SHARE: std::ops::Range<f64> = 0.6..2.0 / 3.0;

const RETRY_PAUSE_MIN: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Timers stand still while a machine is suspended, so the clock is read at least this often.
const SLEEP_MAX: Duration = Duration::from_secs(30);

/// A private directory with [`IDENTITY_FILE`], [`CERTIFICATE_FILE`] and [`AUTHORITY_FILE`]. Dropping it
/// removes the files.
#[derive(Debug)]
pub struct Credentials {
    directory: TempDir,
    /// Tells other processes that the directory is in use.
    _lock: File,
    /// Why there is no valid certificate.
    state: watch::Sender<Result<(), String>>,
}

impl Credentials {
    /// Creates the directory, which is empty until the first certificate is issued.
    pub fn new() -> Result<Self> {
        static CLEANUP: Once = Once::new();

        CLEANUP.call_once(remove_abandoned);
        let directory = tempfile::Builder::new()
            .prefix(DIRECTORY_PREFIX)
            .permissions(fs::Permissions::from_mode(0o700))
            .tempdir();
        let directory =
            directory.context("cannot create a directory for certificates in TMPDIR")?;
        let lock = File::open(&directory)?;
        // On a file system without locks, other processes cannot lock it either.
        let _has_no_locks = lock.lock();

        Ok(Self {
            directory,
            _lock: lock,
            state: watch::Sender::new(Err("no certificate yet".to_owned())),
        })
    }

    /// The directory.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The path of a file in the directory.
    pub fn path(&self, file: &str) -> PathBuf {
        self.directory().join(file)
    }

    /// Whether the files have a valid certificate, and otherwise why not.
    pub fn state(&self) -> watch::Receiver<Result<(), String>> {
        self.state.subscribe()
    }

    /// Completes when there is a valid certificate.
    pub fn issued(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut state = self.state();
        async move { drop(state.wait_for(Result::is_ok).await.map(drop)) }
    }

    /// Removes the files, for a process that exits while something still refers to this value.
    pub fn remove(&self) {
        let _is_gone = fs::remove_dir_all(self.directory());
    }

    /// Gets a certificate for a new key, and again before each one expires. `issue` gets the public
    /// key: a point of P-256. Never returns.
    pub async fn keep_renewed<F>(&self, issue: impl Fn(Vec<u8>) -> F)
    where
        F: Future<Output = Result<Issued>>,
    {
        let mut expiry = SystemTime::UNIX_EPOCH;
        let mut backoff = ExponentialBackoff::new(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
        let mut logged = String::new();
        loop {
            let asked = SystemTime::now();
            match self.renew(&issue).await {
                Ok(lifetime) => {
                    tracing::info!(?lifetime, "the mesh has issued a certificate");
                    self.state.send_modify(|state| *state = Ok(()));
                    expiry = asked + lifetime;
                    backoff.reset();
                    logged.clear();

                    let renewal = asked + lifetime.mul_f64(rand::random_range(RENEWAL_SHARE));
                    while let Ok(left) = renewal.duration_since(SystemTime::now()) {
                        sleep(left.min(SLEEP_MAX)).await;
                    }
                }
                Err(error) => {
                    let error = format!("{error:#}");
                    if std::mem::replace(&mut logged, error.clone()) != error {
                        tracing::warn!(error, "cannot get a certificate of the mesh, trying again");
                    }
                    if expiry <= SystemTime::now() {
                        let problem = Err(format!("no valid certificate: {error}"));
                        self.state.send_modify(|state| *state = problem);
                    }
                    sleep(backoff.next_pause()).await;
                }
            }
        }
    }

    /// Returns the lifetime of the new certificate.
    async fn renew<F>(&self, issue: &impl Fn(Vec<u8>) -> F) -> Result<Duration>
    where
        F: Future<Output = Result<Issued>>,
    {
        let (public_key, private_key) = generate_key()?;
        let issued = issue(public_key).await?;
        self.replace(AUTHORITY_FILE, &issued.authority)?;
        self.replace(CERTIFICATE_FILE, &issued.certificate)?;
        self.replace(IDENTITY_FILE, &(issued.certificate + &private_key))?;
        Ok(Duration::from_secs(issued.lifetime_secs.into()))
    }

    /// Replaces a file by renaming, which is the only change that Envoy notices.
    pub fn replace(&self, file: &str, text: &str) -> Result<()> {
        let (new, path) = (self.path(&format!("{file}.new")), self.path(file));
        let written = fs::write(&new, text).and_then(|()| fs::rename(&new, &path));
        written.with_context(|| format!("cannot write {}", path.display()))
    }
}

/// Removes the keys that killed processes have left behind.
fn remove_abandoned() {
    for entry in fs::read_dir(env::temp_dir())
        .into_iter()
        .flatten()
        .flatten()
    {
        // The owner locks its directory before it writes a certificate.
        if entry
            .file_name()
            .to_string_lossy()
            .starts_with(DIRECTORY_PREFIX)
            && entry.path().join(IDENTITY_FILE).exists()
            && File::open(entry.path()).is_ok_and(|it| it.try_lock().is_ok())
        {
            let _belongs_to_another_user = fs::remove_dir_all(entry.path());
        }
    }
}

/// Returns the public key, and the private key in PEM format.
fn generate_key() -> Result<(Vec<u8>, String)> {
    let (algorithm, random) = (&ECDSA_P256_SHA256_ASN1_SIGNING, SystemRandom::new());
    let der = EcdsaKeyPair::generate_pkcs8(algorithm, &random);
    let der = der.map_err(|_| anyhow!("the system provides no random numbers"))?;
    let pair = EcdsaKeyPair::from_pkcs8(algorithm, der.as_ref(), &random);
    let pair = pair.map_err(|error| anyhow!("the new key is unusable: {error}"))?;
    // Lines of PEM have 64 characters.
    let lines = der.as_ref().chunks(48);
    let lines = String::from_iter(lines.map(|bytes| BASE64_STANDARD.encode(bytes) + "\n"));
    let pem = format!("-----BEGIN PRIVATE KEY-----\n{lines}-----END PRIVATE KEY-----\n");
    Ok((pair.public_key().as_ref().to_vec(), pem))
}
