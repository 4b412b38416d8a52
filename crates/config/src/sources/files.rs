//! Files and directories with documents.
//!
//! After any event of inotify, all files are read again. There are only a few small files, and this way
//! the type of the event does not matter. Without inotify, the files are polled.

use std::{
    fs::{self, File},
    hash::{DefaultHasher, Hash, Hasher},
    io::{self, Read},
    path::{Path, PathBuf},
    time::Duration,
};

use catena_util::task::spawn_blocking;
use tokio::{sync::mpsc, time::sleep};

use super::{Source, SourceUpdate, file_events::FileEvents};
use crate::{
    DOCUMENT_BYTES_MAX, Error, Format, Layer, Result,
    documents::{Document, DocumentId},
    error::check_limit,
};

/// Interval between reads without inotify.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Interval between attempts while the file or directory does not exist.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The most documents in one directory.
const FILES_MAX: usize = 256;

/// Reads a file, or all documents in a directory, sorted by name.
pub(crate) fn read(layer: Layer, path: &Path) -> Result<Vec<Document>> {
    let file_error = |error: io::Error| Error::file(path, error);
    if !path.is_dir() {
        let document = read_file(layer, path).map_err(file_error)?;
        return Ok(vec![document]);
    }

    let mut paths = Vec::new();
    for entry in fs::read_dir(path).map_err(file_error)? {
        let entry = entry.map_err(file_error)?.path();
        if is_document(&entry) {
            paths.push(entry);
        }
        check_limit("documents in a directory", paths.len(), FILES_MAX)?;
    }

    paths.sort();
    let mut documents = Vec::new();
    for path in paths {
        match read_file(layer, &path) {
            Ok(document) => documents.push(document),
            // Deleted since the directory was listed, which causes another event.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(Error::file(&path, error)),
        }
    }
    Ok(documents)
}

/// Whether a file in a directory is a document: it has the extension of a format and is not hidden.
/// Temporary files of editors (`~`, `.swp`, Vim's `4913`) have no such extension.
fn is_document(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| !name.starts_with('.') && format_of(path).is_some()) && path.is_file()
}

fn format_of(path: &Path) -> Option<Format> {
    Format::of_file(&path.to_string_lossy())
}

fn read_file(layer: Layer, path: &Path) -> io::Result<Document> {
    let format = format_of(path).ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidInput,
            "the file extension must be .toml, .yaml, .yml, .json, .properties or .txt",
        )
    })?;

    let mut bytes = Vec::new();
    // One byte more than the limit, so that a larger file is refused instead of truncated.
    File::open(path)?
        .take(DOCUMENT_BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes)?;

    Ok(Document {
        id: DocumentId {
            layer,
            name: path.display().to_string().into(),
        },
        format,
        bytes: bytes.into(),
        version: 0,
        at_ms: 0,
        apply: None,
    })
}

/// Sends the documents at once and after each change, until the receiver is dropped.
pub(crate) async fn follow(layer: Layer, path: PathBuf, updates: mpsc::Sender<SourceUpdate>) {
    // The last error that was sent; `None` after a successful read.
    let mut sent_error = None;
    loop {
        let error = tokio::select! {
            ended = follow_events(FileEvents::start(), layer, &path, &updates, &mut sent_error) => match ended {
                Ok(()) => return,
                Err(error) => error,
            },
            () = updates.closed() => return,
        };

        // Each error is logged, so it is sent once and not after each attempt.
        if sent_error.as_ref() != Some(&error) {
            let update = SourceUpdate::Unavailable(Source::Layer(layer), error.clone());
            if updates.send(update).await.is_err() {
                return;
            }
            sent_error = Some(error);
        }

        tokio::select! {
            () = sleep(RETRY_INTERVAL) => {}
            () = updates.closed() => return,
        }
    }
}

/// Returns `Ok` when the receiver is dropped, and an error when a file cannot be read or watched.
/// Clears `sent_error` when the documents have been read.
async fn follow_events(
    events: Option<FileEvents>,
    layer: Layer,
    path: &Path,
    updates: &mpsc::Sender<SourceUpdate>,
    sent_error: &mut Option<Error>,
) -> Result<()> {
    let file_error = |error: io::Error| Error::file(path, error);
    loop {
        // Before reading, so that no change is missed. Repeated each time, because the directory
        // may have been replaced.
        if let Some(events) = &events {
            events.watch(path).map_err(file_error)?;
        }

        let documents = read_in_background(layer, path).await?;
        let sent = fingerprint(&documents);
        let update = SourceUpdate::Documents(Source::Layer(layer), documents);
        if updates.send(update).await.is_err() {
            return Ok(());
        }

        *sent_error = None;
        match &events {
            Some(events) => events.changed().await.map_err(file_error)?,
            None => poll_until_changed(layer, path, sent).await,
        }
    }
}

async fn read_in_background(layer: Layer, path: &Path) -> Result<Vec<Document>> {
    let path = path.to_owned();
    let documents = spawn_blocking(move || read(layer, &path)).await;
    documents.map_err(|_panicked_or_stopping| Error::Closed)?
}

/// Waits until the documents differ from `sent`. Two reads in a row must agree, because a single read
/// can find a file that is being written or replaced.
async fn poll_until_changed(layer: Layer, path: &Path, sent: u64) {
    let mut previous = Some(sent);
    loop {
        sleep(POLL_INTERVAL).await;
        let documents = read_in_background(layer, path).await.ok();
        let current = documents.as_deref().map(fingerprint);
        if current != Some(sent) && current == previous {
            return;
        }
        previous = current;
    }
}

fn fingerprint(documents: &[Document]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for document in documents {
        (&document.id.name, &document.bytes).hash(&mut hasher);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    /// Time limit for a change to be noticed on a busy machine.
    const TIMEOUT: Duration = Duration::from_secs(20);

    const LAYER: Layer = Layer::File(0);

    /// Waits for documents with these names and contents.
    async fn until(updates: &mut mpsc::Receiver<SourceUpdate>, expected: &[(&str, &str)]) {
        let matches = |documents: &[Document]| {
            let found = documents.iter().map(|document| {
                let name = document.id.name.rsplit('/').next().unwrap();
                (
                    name.to_owned(),
                    String::from_utf8(document.bytes.to_vec()).unwrap(),
                )
            });
            let expected = expected.iter();
            let expected = expected.map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
            found.eq(expected)
        };

        let found = async {
            loop {
                match updates.recv().await.expect("the follower is still running") {
                    SourceUpdate::Documents(_, documents) if matches(&documents) => return,
                    _other => {}
                }
            }
        };

        timeout(TIMEOUT, found)
            .await
            .expect("the change should be noticed");
    }

    #[tokio::test]
    async fn a_directory_is_followed_through_writes_renames_and_deletions() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::write(at("b.toml"), "b = 1").unwrap();
        let (sender, mut updates) = mpsc::channel(4);
        let task = catena_util::task::spawn(follow(LAYER, dir.path().to_owned(), sender));
        until(&mut updates, &[("b.toml", "b = 1")]).await;

        // Temporary files of editors are not documents.
        for name in ["a.toml~", ".a.toml.swp", "4913", ".hidden.toml", "README"] {
            fs::write(at(name), "x = ").unwrap();
        }

        fs::write(at("a.YAML"), "a: 1").unwrap();
        until(&mut updates, &[("a.YAML", "a: 1"), ("b.toml", "b = 1")]).await;
        fs::write(at("new"), "b = 2").unwrap();
        fs::rename(at("new"), at("b.toml")).unwrap();
        until(&mut updates, &[("a.YAML", "a: 1"), ("b.toml", "b = 2")]).await;
        fs::remove_file(at("a.YAML")).unwrap();
        until(&mut updates, &[("b.toml", "b = 2")]).await;
        drop(updates);
        timeout(TIMEOUT, task).await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn without_inotify_only_changes_are_sent() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::write(at("a.toml"), "a = 1").unwrap();

        let (sender, mut updates) = mpsc::channel(4);
        let path = dir.path().to_owned();
        let task = catena_util::task::spawn(async move {
            follow_events(None, LAYER, &path, &sender, &mut None).await
        });
        until(&mut updates, &[("a.toml", "a = 1")]).await;
        assert!(timeout(3 * POLL_INTERVAL, updates.recv()).await.is_err());

        fs::write(at("a.toml"), "a = 2").unwrap();
        until(&mut updates, &[("a.toml", "a = 2")]).await;
        fs::rename(at("a.toml"), at("b.toml")).unwrap();
        until(&mut updates, &[("b.toml", "a = 2")]).await;
        dir.close().unwrap();
        assert!(timeout(TIMEOUT, task).await.unwrap().unwrap().is_err());
    }

    #[tokio::test]
    async fn a_replaced_file_is_followed() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::write(at("app.toml"), "a = 1").unwrap();

        let (sender, mut updates) = mpsc::channel(4);
        let task = catena_util::task::spawn(follow(LAYER, at("app.toml"), sender));
        until(&mut updates, &[("app.toml", "a = 1")]).await;

        for n in 2..5 {
            let text = format!("a = {n}");
            fs::write(at(".app.toml.new"), &text).unwrap();
            fs::rename(at(".app.toml.new"), at("app.toml")).unwrap();
            until(&mut updates, &[("app.toml", &text)]).await;
        }

        // A missing file is reported as unavailable, and is read again when it reappears.
        fs::remove_file(at("app.toml")).unwrap();

        let unavailable =
            async { while !matches!(updates.recv().await, Some(SourceUpdate::Unavailable(..))) {} };
        timeout(TIMEOUT, unavailable).await.unwrap();
        fs::write(at("app.toml"), "a = 9").unwrap();
        until(&mut updates, &[("app.toml", "a = 9")]).await;
        drop(updates);
        timeout(TIMEOUT, task).await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_missing_file_is_reported_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("app.toml");
        let (sender, mut updates) = mpsc::channel(4);
        let task = catena_util::task::spawn(follow(LAYER, path.clone(), sender));
        let first = timeout(TIMEOUT, updates.recv()).await.unwrap();
        assert!(matches!(first, Some(SourceUpdate::Unavailable(..))));
        // The follower tries again in the meantime.
        sleep(2 * RETRY_INTERVAL).await;
        fs::write(&path, "a = 1").unwrap();
        let next = timeout(TIMEOUT, updates.recv()).await.unwrap();
        assert!(matches!(next, Some(SourceUpdate::Documents(..))));
        drop(updates);
        timeout(TIMEOUT, task).await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_changed_symbolic_link_is_followed() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for (version, text) in [("v1", "a = 1"), ("v2", "a = 2")] {
            fs::create_dir(at(version)).unwrap();
            fs::write(at(version).join("app.toml"), text).unwrap();
        }

        let link = |to: &str, name: &str| std::os::unix::fs::symlink(to, at(name)).unwrap();
        link("v1", "..data");
        link("..data/app.toml", "app.toml");

        let (sender, mut updates) = mpsc::channel(4);
        let task = catena_util::task::spawn(follow(LAYER, dir.path().to_owned(), sender));
        until(&mut updates, &[("app.toml", "a = 1")]).await;
        link("v2", "..new");
        fs::rename(at("..new"), at("..data")).unwrap();
        until(&mut updates, &[("app.toml", "a = 2")]).await;
        drop(updates);
        timeout(TIMEOUT, task).await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_changed_link_in_the_path_is_followed() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for (version, text) in [("v1", "a = 1"), ("v2", "a = 2")] {
            fs::create_dir_all(at(version).join("conf")).unwrap();
            for file in ["app.toml", "conf/app.toml"] {
                fs::write(at(version).join(file), text).unwrap();
            }
        }

        let link_to = |version: &str| {
            std::os::unix::fs::symlink(version, at("new")).unwrap();
            fs::rename(at("new"), at("current")).unwrap();
        };
        for path in ["current", "current/app.toml", "current/conf/app.toml"] {
            link_to("v1");
            let (sender, mut updates) = mpsc::channel(4);
            let task = catena_util::task::spawn(follow(LAYER, at(path), sender));
            until(&mut updates, &[("app.toml", "a = 1")]).await;
            link_to("v2");
            until(&mut updates, &[("app.toml", "a = 2")]).await;
            drop(updates);
            timeout(TIMEOUT, task).await.unwrap().unwrap();
        }
    }

    #[tokio::test]
    async fn the_target_of_a_linked_file_is_followed() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for name in ["etc", "opt"] {
            fs::create_dir(at(name)).unwrap();
        }
        fs::write(at("opt/shop.toml"), "a = 1").unwrap();

        let link = |to: &str, name: &str| std::os::unix::fs::symlink(to, at(name)).unwrap();
        link("opt/shop.toml", "shop.toml");
        link("../shop.toml", "etc/app.toml");

        let (sender, mut updates) = mpsc::channel(4);
        let task = catena_util::task::spawn(follow(LAYER, at("etc/app.toml"), sender));
        until(&mut updates, &[("app.toml", "a = 1")]).await;
        fs::write(at("opt/shop.toml"), "a = 2").unwrap();
        until(&mut updates, &[("app.toml", "a = 2")]).await;
        drop(updates);
        timeout(TIMEOUT, task).await.unwrap().unwrap();
    }

    #[test]
    fn errors_name_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("app.toml");
        let error = read(LAYER, &path).unwrap_err();
        assert_eq!(error.reason(), "CONFIG_FILE");
        assert!(error.to_string().contains("app.toml"), "{error}");
        let path = dir.path().join("app.ini");
        fs::write(&path, "a = 1").unwrap();
        assert!(
            read(LAYER, &path)
                .unwrap_err()
                .to_string()
                .contains("extension")
        );
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn an_unreadable_file_in_a_directory_is_named() {
        let dir = tempfile::tempdir().unwrap();
        // Reading address 0 of the process fails, even for root.
        std::os::unix::fs::symlink("/proc/self/mem", dir.path().join("b.toml")).unwrap();
        let error = read(LAYER, dir.path()).unwrap_err().to_string();
        assert!(error.contains("b.toml"), "{error}");
    }
}
