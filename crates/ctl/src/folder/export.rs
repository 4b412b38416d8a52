//! `catena export`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use catena_app::module::{Module, config_center};
use catena_config::{AppName, DocumentName, Format, center::folder::FolderDocument};
use catena_text::printable;
use catena_util::secrets::document::find;

use super::{
    apply::documents,
    layout::{Kind, NAMESPACES, SCHEMA_SUFFIX},
    manifest::{self, Manifest},
    secrets::SecretKeys,
};
use crate::{StoreOptions, private_file::create_private_file};

/// Arguments of `catena export`.
#[derive(clap::Args, Clone, Debug)]
pub struct ExportOptions {
    /// The folder to write; no file in it is replaced
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// The applications to export [default: all]
    #[arg(value_name = "APP")]
    applications: Vec<String>,
    /// The folder's name, which no other team may use [default: a random name]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    store: StoreOptions,
}

/// Runs `catena export`. `modules` are the built-in services of the program.
pub async fn export(options: &ExportOptions, modules: &[&'static dyn Module]) -> Result<()> {
    let random_name = || format!("folder-{:08x}", rand::random::<u32>());
    let name = options.name.clone().unwrap_or_else(random_name);
    manifest::check_name(&name).context("--name")?;

    let namespace = options.store.namespace();
    let center = config_center(Arc::new(options.store.connect().await?), modules, None);
    let mut applications = BTreeSet::new();
    for application in &options.applications {
        applications.insert(
            center
                .resolve(&AppName::new(namespace, application)?, None)
                .await?,
        );
    }
    if applications.is_empty() {
        let names = center.document_names(namespace).await?;
        applications.extend(names.iter().map(DocumentName::app).cloned());
    }

    let exported = center.export(&applications).await?;
    ensure!(
        !applications.is_empty(),
        "the namespace {namespace} has no documents"
    );
    let present: BTreeSet<_> = exported.keys().map(DocumentName::app).collect();
    if let Some(empty) = applications
        .iter()
        .find(|application| !present.contains(application))
    {
        bail!("the application {:?} has no documents", empty.app());
    }

    write_folder(&options.directory, name, &exported)?;
    let keys = SecretKeys::of(exported.values().map(|it| &it.content[..]));
    for (name, _) in exported
        .iter()
        .filter(|(_, document)| has_plain_secret(document, &keys))
    {
        let warning = "seems to have a secret in plain text: seal it before you commit the file";
        crate::print_to_stderr(printable(&format!(
            "warning: {} {warning}",
            name.in_namespace()
        )));
    }
    crate::print(&format!(
        "{}: {} exported",
        options.directory.display(),
        documents(exported.len())
    ));
    Ok(())
}

/// Writes no file unless all are new. Only their owner can read the files, because documents can have secrets.
pub(super) fn write_folder(
    directory: &Path,
    name: String,
    documents: &BTreeMap<DocumentName, FolderDocument>,
) -> Result<()> {
    let files = files_of(name, documents)?;
    let mut paths = BTreeSet::new();
    for (path, _) in files.iter().rev() {
        ensure!(
            paths.insert(path),
            "two files would have the name {path}: rename that document"
        );
        let path = directory.join(path);
        ensure!(
            !path.exists(),
            "{} exists already: export into a new directory",
            path.display()
        );
    }

    for (path, content) in &files {
        let path = directory.join(path);
        let parent = path.parent().unwrap_or(directory);
        fs::create_dir_all(parent)
            .with_context(|| format!("cannot create {}", parent.display()))?;
        create_private_file(&path, content)?;
    }
    Ok(())
}

/// The path and the content of each file. The manifest is last, so that an interrupted export cannot be applied.
fn files_of(
    name: String,
    documents: &BTreeMap<DocumentName, FolderDocument>,
) -> Result<Vec<(String, Bytes)>> {
    let mut manifest = Manifest {
        name,
        ..Manifest::default()
    };
    let mut files = Vec::new();
    for (name, document) in documents {
        let application = name.app().app();
        ensure!(
            !application.starts_with('.') && ![NAMESPACES, manifest::FILE].contains(&application),
            "a folder cannot have the application {application}: name the other applications after the directory"
        );

        let key = name.in_namespace();
        let is_implied = Kind::of(name.doc()) == Kind::Document
            && Format::of_file(name.doc()) == document.format;
        if let Some(format) = document.format.filter(|_| !is_implied) {
            manifest.formats.insert(key.clone(), format);
        }
        if let Some(schema) = &document.schema {
            files.push((format!("{key}{SCHEMA_SUFFIX}"), schema.clone()));
        }
        let path = if document.has_sealed_value(name.doc()) {
            format!("{NAMESPACES}/{}/{key}", name.app().ns())
        } else {
            key
        };
        files.push((path, document.content.clone()));
    }
    files.push((manifest::FILE.to_owned(), manifest.to_yaml().into()));
    Ok(files)
}

fn has_plain_secret(document: &FolderDocument, keys: &SecretKeys) -> bool {
    let text = String::from_utf8_lossy(&document.content);
    let is_plain = |secret: &str| !secret.contains("enc:v") && !secret.contains("${");
    let tree = || document.format?.tree("", &document.content).ok();
    find(&text)
        .into_iter()
        .any(|secret| is_plain(&text[secret]))
        || tree().is_some_and(|tree| keys.has_plain_value_in(&tree))
}
