//! Subcommands for documents and their versions.

use std::{
    collections::BTreeMap,
    io::{self, Read},
    path::{Path, PathBuf},
    pin::pin,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use catena_app::module::{Module, main_name, table};
use catena_config::{
    AppName, Change, ConfigCenter, DocumentName, Error, ExpectedVersion, Format, Meta,
    center::{FOREIGN_BYTES_MAX, HistoryEntry},
};
use catena_telemetry::log::timestamp;
use catena_terminal::print_content;
use catena_text::printable;

use super::{archive, gray, schema, seal, verdict};

/// Formats of a document.
pub(super) const FORMATS: [&str; 5] = ["toml", "yaml", "json", "properties", "text"];

/// Adds the line to the reason for which a document was refused.
pub(super) fn with_line(error: Error, name: &DocumentName, change: &Change) -> anyhow::Error {
    let format = change.format.or(Format::of_file(name.doc()));
    match format.and_then(|format| error.line_in(format, &change.content)) {
        // An error of the syntax has its position already.
        Some(line) if !matches!(error, Error::Unreadable { .. }) => {
            anyhow::Error::new(error).context(format!("{} line {line}", name.doc()))
        }
        _ => error.into(),
    }
}

/// Subcommands of `catena ctl config`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum Command {
    /// List the applications, or the documents of one
    Ls {
        /// The application; `_shared` for documents of all applications, or `NAME@PROFILE`
        /// for its programs that run with --profile
        app: Option<String>,
    },
    /// Print a document, or an old version of it
    Get {
        #[command(flatten)]
        name: DocumentArgs,
        /// The version to print [default: the current version]
        #[arg(long, value_name = "VERSION")]
        version: Option<u64>,
    },
    /// Publish a document
    ///
    /// Running services that follow the document apply it at once, without a restart. A document
    /// is refused if it cannot be parsed, does not match its schema, or is not valid for a built-in
    /// service. An unchanged document gets no new version. After the publication, the command waits up to 3 seconds for the running instances,
    /// and fails if one of them rejects the document.
    Put {
        #[command(flatten)]
        name: DocumentArgs,
        /// File with the document; - reads standard input
        file: PathBuf,
        /// Format of the file [default: the format of the current version; for a new document, the
        /// format that its name implies]
        #[arg(long, value_name = "FORMAT", value_parser = FORMATS)]
        format: Option<String>,
        /// Publish only if this is the current version; 0 if the document must not exist yet
        #[arg(long, value_name = "VERSION")]
        expect: Option<u64>,
        /// Why the document changes, for its history
        #[arg(long, value_name = "TEXT", default_value = "")]
        comment: String,
        #[command(flatten)]
        author: AuthorArg,
        #[command(flatten)]
        force: ForceArg,
    },
    /// Delete a document and its gray rules
    ///
    /// Its history and its schema stay. If the document is published again, its versions continue
    /// from the last one.
    Rm {
        #[command(flatten)]
        name: DocumentArgs,
        /// Delete only if this is the current version; 0 for a document that a program has written
        /// directly into the store
        #[arg(long, value_name = "VERSION")]
        expect: Option<u64>,
        /// Delete even if other documents of a built-in service need this one
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        author: AuthorArg,
    },
    /// List the versions and deletions of a document with their authors, newest first
    History {
        #[command(flatten)]
        name: DocumentArgs,
    },
    /// Print the settings that differ between two versions of a document
    Diff {
        #[command(flatten)]
        name: DocumentArgs,
        /// The old version
        from: u64,
        /// The new version
        to: u64,
    },
    /// Publish an old version again, as a new version
    Rollback {
        #[command(flatten)]
        name: DocumentArgs,
        /// The version to publish again
        to: u64,
        #[command(flatten)]
        author: AuthorArg,
        #[command(flatten)]
        force: ForceArg,
    },
    /// Print every change of an application's documents until Ctrl-C
    Watch {
        /// The application
        app: String,
        /// The document to watch; without it, all documents of the application
        doc: Option<String>,
    },
    /// List the running instances that follow the documents, and whether they applied them
    Listeners {
        /// The application
        app: String,
    },
    /// Publish the documents from an archive that Nacos' console exported
    Import(archive::Import),
    /// Write the documents of the namespace to an archive that Nacos' console can import
    Export(archive::Export),
    /// Give a new version of a document to some instances first (gray release)
    #[command(subcommand)]
    Gray(gray::Command),
    /// Manage the JSON schema that a document must match
    #[command(subcommand)]
    Schema(schema::Command),
    /// Subcommands that need no store.
    #[command(flatten)]
    Secret(seal::Command),
}

/// Arguments that identify a document.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct DocumentArgs {
    /// The application; `_shared` for documents of all applications, or `NAME@PROFILE` for its
    /// programs that run with --profile
    app: String,
    /// Name of the document, such as app.toml
    doc: String,
}

/// Argument for the author of a change.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct AuthorArg {
    /// Author of the change; the history shows this name as unverified [default: the environment variable USER]
    #[arg(long, value_name = "NAME")]
    author: Option<String>,
}

/// Argument that skips the checks of the built-in services.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct ForceArg {
    /// Publish even if a built-in service of this version would refuse the document, for example
    /// because it has settings of a newer version; a request that escapes a rule is still refused
    #[arg(long)]
    pub(crate) force: bool,
}

impl ForceArg {
    /// The centre to publish with.
    pub(crate) fn center(&self, center: &ConfigCenter) -> ConfigCenter {
        match self.force {
            true => center.clone().without_parsers(),
            false => center.clone(),
        }
    }
}

impl AuthorArg {
    pub(crate) fn name(self) -> String {
        let author = self.author.or_else(|| std::env::var("USER").ok());
        author.unwrap_or_default()
    }
}

impl DocumentArgs {
    pub(super) async fn document(
        &self,
        center: &ConfigCenter,
        namespace: &str,
    ) -> Result<DocumentName> {
        let app = AppName::new(namespace, &self.app)?;
        let app = center.resolve(&app, Some(&self.doc)).await?;
        Ok(app.document(&self.doc)?)
    }

    /// The name under which a new document is published.
    pub(super) fn new_document(
        &self,
        namespace: &str,
        modules: &[&'static dyn Module],
    ) -> Result<DocumentName> {
        let app = main_name(modules, &self.app).unwrap_or(&self.app);
        Ok(DocumentName::new(namespace, app, &self.doc)?)
    }
}

async fn application(center: &ConfigCenter, namespace: &str, app: &str) -> Result<AppName> {
    Ok(center.resolve(&AppName::new(namespace, app)?, None).await?)
}

pub(super) async fn warn_unless_it_parses(center: &ConfigCenter, name: &DocumentName) {
    for warning in center.clone().without_parsers().warnings(name, None).await {
        crate::print_to_stderr(catena_text::printable(&format!(
            "warning: {name}: {warning}"
        )));
    }
}

/// Runs a subcommand.
pub(crate) async fn run(
    center: &ConfigCenter,
    namespace: &str,
    command: Command,
    modules: &[&'static dyn Module],
) -> Result<()> {
    match command {
        Command::Ls { app: None } => list_applications(center, namespace).await,
        Command::Ls { app: Some(app) } => {
            list(center, &application(center, namespace, &app).await?).await
        }
        Command::Get { name, version } => {
            let name = name.document(center, namespace).await?;
            get(center, &name, version).await?;
            if version.is_none() {
                warn_unless_it_parses(center, &name).await;
            }
            Ok(())
        }
        Command::Put {
            name,
            file,
            format,
            expect,
            comment,
            author,
            force,
        } => {
            let name = name.document(center, namespace).await?;
            let change = Change {
                content: read_document(&file)?.into(),
                format: format.as_deref().and_then(Format::from_name),
                author: author.name(),
                comment,
            };

            let expect = match expect {
                None => ExpectedVersion::Any,
                Some(0) => ExpectedVersion::Absent,
                Some(version) => ExpectedVersion::Version(version),
            };
            let before = current_version(center, &name).await;
            let published = force
                .center(center)
                .publish(&name, change.clone(), expect)
                .await;
            let meta = published.map_err(|error| with_line(error, &name, &change))?;
            verdict::report(center, &name, &meta, before).await
        }
        Command::Rm {
            name,
            expect,
            force,
            author,
        } => {
            let name = name.document(center, namespace).await?;
            let expect = expect.map_or(ExpectedVersion::Any, ExpectedVersion::Version);
            ForceArg { force }
                .center(center)
                .delete_by(&name, &author.name(), expect)
                .await?;
            crate::print(&format!("{name}: deleted; its history is kept"));
            Ok(())
        }
        Command::History { name } => {
            history(center, &name.document(center, namespace).await?).await
        }
        Command::Diff { name, from, to } => {
            diff(center, &name.document(center, namespace).await?, from, to).await
        }
        Command::Rollback {
            name,
            to,
            author,
            force,
        } => {
            let name = name.document(center, namespace).await?;
            let author = author.name();
            let before = current_version(center, &name).await;
            let rolled_back = force
                .center(center)
                .rollback(&name, to, &author, ExpectedVersion::Any)
                .await?;
            verdict::report(center, &name, &rolled_back, before).await
        }
        Command::Watch { app, doc } => {
            watch(center, &application(center, namespace, &app).await?, doc).await
        }
        Command::Listeners { app } => {
            listeners(center, &application(center, namespace, &app).await?).await
        }
        Command::Import(command) => archive::import(center, namespace, command, modules).await,
        Command::Export(command) => archive::export(center, namespace, command, modules).await,
        Command::Gray(command) => gray::run(center, namespace, command).await,
        Command::Schema(command) => schema::run(center, namespace, command).await,
        // `ctl` has handled these commands already, since they need no store.
        Command::Secret(command) => seal::run(namespace, command, modules),
    }
}

async fn current_version(center: &ConfigCenter, name: &DocumentName) -> Option<u64> {
    Some(center.get(name).await.ok()?.revision.meta.version)
}

async fn list_applications(center: &ConfigCenter, namespace: &str) -> Result<()> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for name in center.document_names(namespace).await? {
        *counts.entry(name.app().app().to_owned()).or_default() += 1;
    }
    let mut rows = vec![["APPLICATION", "DOCUMENTS"].map(str::to_owned)];
    rows.extend(
        counts
            .into_iter()
            .map(|(app, count)| [app, count.to_string()]),
    );
    crate::print(table(&rows).trim_end());
    Ok(())
}

async fn list(center: &ConfigCenter, app: &AppName) -> Result<()> {
    let documents = center.current_entries(app).await?;
    let listeners = center.listeners(app).await?;
    let mut rows = vec![row(["DOCUMENT", "VERSION", "FORMAT", "PUBLISHED", "BY"])];
    rows.extend(
        documents
            .iter()
            .map(|(doc, entry)| document_row(doc, entry)),
    );
    crate::print(table(&rows).trim_end());
    if !listeners.is_empty() {
        let names: Vec<&str> = listeners.keys().map(String::as_str).collect();
        crate::print(&format!("followed by {}", printable(&names.join(", "))));
    }
    Ok(())
}

async fn get(center: &ConfigCenter, name: &DocumentName, version: Option<u64>) -> Result<()> {
    let document = match version {
        Some(version) => center.version(name, version).await?,
        None => center.get(name).await?.revision,
    };
    Ok(print_content(&document.content)?)
}

/// Prints one line for each instance and document.
async fn listeners(center: &ConfigCenter, app: &AppName) -> Result<()> {
    let mut rows = vec![row(["INSTANCE", "DOCUMENT", "VERSION", "STATE", "WHY"])];
    for (instance, documents) in center.listeners(app).await? {
        for (doc, listener) in documents {
            let state = verdict::outcome_name(listener.state);
            let version = listener.version.to_string();
            rows.push(row([&instance, &doc, &version, state, &listener.error]));
        }
    }
    crate::print(table(&rows).trim_end());
    Ok(())
}

/// Reads a document from a file or from standard input. UTF-16 with a byte-order mark
/// becomes UTF-8; other text stays as it is.
pub(super) fn read_document(file: &Path) -> Result<String> {
    let content = read_input(file, FOREIGN_BYTES_MAX)?;
    match std::str::from_utf8(&content) {
        Ok(text) => Ok(text.to_owned()),
        Err(_) => {
            let text = catena_text::decode(&content);
            let text = text.with_context(|| format!("cannot read {}", input_name(file)))?;
            Ok(text.into_owned())
        }
    }
}

/// Reads a file or standard input, up to `bytes_max` bytes.
pub(crate) fn read_input(file: &Path, bytes_max: usize) -> Result<Vec<u8>> {
    let limit = bytes_max as u64 + 1;
    let mut content = Vec::new();
    let read = match file.as_os_str() == "-" {
        true => io::stdin().take(limit).read_to_end(&mut content),
        false => std::fs::File::open(file)
            .and_then(|opened| opened.take(limit).read_to_end(&mut content)),
    };
    read.with_context(|| format!("cannot read {}", input_name(file)))?;

    if content.len() > bytes_max {
        bail!(
            "{} is larger than the limit of {bytes_max} bytes",
            input_name(file)
        );
    }
    Ok(content)
}

/// The name of an input in messages.
fn input_name(file: &Path) -> String {
    match file.as_os_str() == "-" {
        true => "standard input".to_owned(),
        false => file.display().to_string(),
    }
}

async fn history(center: &ConfigCenter, name: &DocumentName) -> Result<()> {
    let mut rows = vec![row(["VERSION", "FORMAT", "PUBLISHED", "BY", "WHY"])];
    for entry in center.history_entries(name).await? {
        for deletion in &entry.deletions {
            let time = timestamp(Duration::from_millis(deletion.at_ms));
            let why = match deletion.comment.as_str() {
                "" => "deleted".to_owned(),
                comment => format!("deleted by {comment}"),
            };
            rows.push(row(["-", "-", &time, &deletion.shown_author(), &why]));
        }

        let meta = &entry.meta;
        if meta.version == 0 {
            continue;
        }

        rows.push(row([
            &meta.version.to_string(),
            meta.format.as_str(),
            &published_at(meta),
            &entry.shown_author(),
            &meta.comment,
        ]));
    }
    crate::print(table(&rows).trim_end());
    Ok(())
}

async fn diff(center: &ConfigCenter, name: &DocumentName, from: u64, to: u64) -> Result<()> {
    for difference in center.diff(name, from, to).await? {
        if let Some(before) = &difference.before {
            crate::print(&printable(&format!("- {} = {before}", difference.path)));
        }
        if let Some(after) = &difference.after {
            crate::print(&printable(&format!("+ {} = {after}", difference.path)));
        }
    }
    Ok(())
}

async fn watch(center: &ConfigCenter, app: &AppName, doc: Option<String>) -> Result<()> {
    let mut watch = match &doc {
        Some(doc) => center.watch_document(&app.document(doc)?, 0).await?,
        None => center.watch_app(app, 0).await?,
    };
    let mut line = format!(
        "= following changes after revision {}",
        watch.created_revision()
    );

    // Created before the loop, so that a signal that arrives during printing is not lost.
    let mut interrupt = pin!(tokio::signal::ctrl_c());
    while crate::print_to_reader(&printable(line.trim_end()))? {
        let event = tokio::select! {
            event = watch.next() => event?,
            interrupted = &mut interrupt => return Ok(interrupted?),
        };
        line = match &event.meta {
            Some(meta) => {
                let entry = async {
                    center
                        .history_entry(&app.document(&event.doc)?, meta.clone())
                        .await
                };

                // The watch outlasts a failed read.
                let author = entry
                    .await
                    .map(|entry| entry.shown_author())
                    .unwrap_or_default();
                format!(
                    "~ {}  version {}  {}  {author}",
                    event.doc,
                    meta.version,
                    published_at(meta)
                )
            }
            None => format!("- {}", event.doc),
        };
    }
    Ok(())
}

fn document_row(doc: &str, entry: &HistoryEntry) -> [String; 5] {
    let meta = &entry.meta;
    row([
        doc,
        &meta.version.to_string(),
        meta.format.as_str(),
        &published_at(meta),
        &entry.shown_author(),
    ])
}

fn published_at(meta: &Meta) -> String {
    timestamp(Duration::from_millis(meta.at_ms))
}

fn row(cells: [&str; 5]) -> [String; 5] {
    cells.map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_read_as_utf_8() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("app.yaml");
        let read = |content: &[u8]| {
            std::fs::write(&path, content).unwrap();
            read_document(&path)
        };
        assert_eq!(read(b"a: 1\r\n").unwrap(), "a: 1\r\n");
        let units = "\u{feff}a: é\n".encode_utf16();
        let utf_16: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(&utf_16).unwrap(), "a: é\n");
        let error = format!("{:#}", read(b"a: caf\xe9\n").unwrap_err());
        assert!(error.contains("line 1, column 7"), "{error}");
    }
}
