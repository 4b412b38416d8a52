//! Installs each program once into `target/peers`.

use std::{
    env, fmt,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

/// The time that this process has spent in [`installing`], in nanoseconds.
static INSTALL_NANOS: AtomicU64 = AtomicU64::new(0);

/// A program that cannot be installed on this machine, and why.
#[derive(Clone, Debug)]
pub struct MissingProgram(String);

impl MissingProgram {
    /// `what` cannot be installed because of `why`.
    pub fn new(what: &str, why: impl fmt::Display) -> Self {
        Self(format!("{what} is not available: {why}"))
    }
}

impl fmt::Display for MissingProgram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for MissingProgram {}

/// The root of the repository.
pub fn root() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
    root.expect("this package is tests/framework").to_owned()
}

/// The folder `tests/peers`, which has the sources of the programs in Go and Python.
pub fn peers_dir() -> PathBuf {
    root().join("tests/peers")
}

/// Cargo's target directory.
pub fn target_dir() -> PathBuf {
    env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), PathBuf::from)
}

/// Runs `install`, and adds its duration to [`install_time`].
fn installing<T>(install: impl FnOnce() -> T) -> T {
    let start = Instant::now();
    let installed = install();
    INSTALL_NANOS.fetch_add(start.elapsed().as_nanos() as u64, Relaxed);
    installed
}

/// How long the tests of this process have waited for programs to be installed or built.
pub(crate) fn install_time() -> Duration {
    Duration::from_nanos(INSTALL_NANOS.load(Relaxed))
}

/// Returns the directory `target/peers/<name>`. Calls `make` to fill it, unless it was filled
/// before with the same `pin`.
pub fn install_once(
    name: &str,
    pin: &[u8],
    make: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<PathBuf> {
    installing(|| install_if_changed(name, pin, make))
}

fn install_if_changed(
    name: &str,
    pin: &[u8],
    make: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<PathBuf> {
    let dir = target_dir().join("peers").join(name);
    fs::create_dir_all(&dir)?;
    let dir = dir.canonicalize()?;
    let lock = File::create(dir.join("lock"))?;
    lock.lock()?;

    let stamp = dir.join("pin");
    if fs::read(&stamp).is_ok_and(|had| had == pin) {
        return Ok(dir);
    }

    // The old pin must not match the files that a failed `make` leaves.
    if stamp.exists() {
        fs::remove_file(&stamp)?;
    }
    make(&dir)?;
    fs::write(stamp, pin)?;
    Ok(dir)
}

pub(super) fn files_with_extension(dir: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(dir)?.map(|entry| entry.map(|entry| entry.path()));
    let paths: Vec<_> = paths.collect::<Result<_, _>>()?;
    Ok(paths
        .into_iter()
        .filter(|path| path.extension().is_some_and(|had| had == extension))
        .collect())
}

/// Runs a command that installs a program. On failure the error says what the command `needs`.
pub fn run_install_command(mut command: Command, needs: &str) -> io::Result<()> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .map_err(|error| io::Error::other(format!("it needs {needs} ({error})")))?;
    if output.status.success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&output.stderr);
    let last = text
        .lines()
        .rfind(|line| !line.trim().is_empty())
        .unwrap_or("");
    Err(io::Error::other(format!("it needs {needs}: {last}")))
}
