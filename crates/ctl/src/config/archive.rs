//! `import` and `export`: the archives of Nacos' console.

use std::{collections::BTreeSet, fs::File, path::PathBuf};

use anyhow::{Context, Result, bail, ensure};
use catena_app::module::Module;
use catena_config::{ConfigCenter, DocumentName, Error, ExpectedVersion};
use catena_nacos::{
    archive::{self, Document},
    group,
};

use super::document::{AuthorArg, warn_unless_it_parses};
use crate::private_file::create_private_file;

// Arguments of `import`. A doc comment would replace the help text of the subcommand.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Import {
    /// The archive, a ZIP file
    file: PathBuf,
    /// What to do if a document exists with other content; abort changes no document
    #[arg(long, value_name = "ACTION", value_enum, default_value = "abort")]
    existing: Existing,
    #[command(flatten)]
    author: AuthorArg,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum Existing {
    Abort,
    Skip,
    Overwrite,
}

// Arguments of `export`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Export {
    /// The archive to create, a ZIP file
    file: PathBuf,
    /// The applications to export [default: all but those of Catena's own services]
    #[arg(value_name = "APP")]
    apps: Vec<String>,
}

/// The names of the built-in services.
fn module_names(modules: &[&dyn Module]) -> Vec<&'static str> {
    modules.iter().map(|module| module.name()).collect()
}

/// Publishes the documents that differ. A refused document does not stop the others, and a second run
/// completes an interrupted one.
pub(super) async fn import(
    center: &ConfigCenter,
    namespace: &str,
    command: Import,
    modules: &[&dyn Module],
) -> Result<()> {
    let shown = command.file.display();
    let file = File::open(&command.file);
    let documents = file.and_then(|file| archive::read(file, namespace, &module_names(modules)));
    let (documents, others) =
        documents.with_context(|| format!("cannot read the archive {shown}"))?;
    for reason in &others {
        crate::print_to_stderr(catena_text::printable(reason));
    }
    ensure!(!documents.is_empty(), "{shown} has no documents");

    if namespace == "public" {
        crate::print_to_stderr(
            "warning: clients of Nacos' namespace public read the namespace of the gateway; unless that is public too, import without --namespace".to_owned(),
        );
    }

    let (total, mut changes, mut conflicts) =
        (documents.len() + others.len(), Vec::new(), Vec::new());
    for document in documents {
        match center.get(&document.name).await {
            Err(Error::Absent { .. }) => changes.push((document, ExpectedVersion::Absent)),
            Err(error) => return Err(error.into()),
            Ok(current) if current.revision.content == document.change.content => {}
            Ok(_) if command.existing == Existing::Overwrite => {
                changes.push((document, ExpectedVersion::Any))
            }
            Ok(_) => conflicts.push(document.name.to_string()),
        }
    }
    ensure!(
        conflicts.is_empty() || command.existing == Existing::Skip,
        "nothing is imported, because these documents exist with other content: {}; add --existing overwrite or --existing skip",
        conflicts.join(", ")
    );
    let (author, mut published, mut refused) = (command.author.name(), 0, others.len());
    for (
        Document {
            name,
            mut change,
            attributes,
        },
        expected,
    ) in changes
    {
        change.author.clone_from(&author);
        match center
            .clone()
            .for_other_programs(attributes)
            .publish(&name, change, expected)
            .await
        {
            Ok(_) => {
                published += 1;
                warn_unless_it_parses(center, &name).await;
            }
            Err(error @ Error::Store(_)) => return Err(error.into()),
            Err(error) => {
                refused += 1;
                crate::print_to_stderr(catena_text::printable(&format!("{name}: {error}")));
            }
        }
    }
    let skipped = conflicts.len();
    let unchanged = total - published - refused - skipped;
    crate::print(&format!(
        "{published} published, {unchanged} unchanged, {skipped} skipped"
    ));
    ensure!(refused == 0, "{refused} of {total} documents are refused");
    Ok(())
}

pub(super) async fn export(
    center: &ConfigCenter,
    namespace: &str,
    command: Export,
    modules: &[&dyn Module],
) -> Result<()> {
    let mut names = center.document_names(namespace).await?;
    let app = |name: &DocumentName| name.app().app().to_owned();
    if let Some(empty) = command
        .apps
        .iter()
        .find(|it| !names.iter().any(|name| app(name) == **it))
    {
        bail!("the application {empty:?} has no documents");
    }

    let modules = module_names(modules);
    names.retain(|name| command.apps.is_empty() || command.apps.contains(&app(name)));
    let (names, own): (Vec<_>, Vec<_>) = names
        .into_iter()
        .partition(|name| group(&app(name), &modules).is_some());
    if !own.is_empty() {
        let own: BTreeSet<_> = own.iter().map(app).collect();
        let reason = format!(
            "an archive for Nacos cannot have the documents of Catena's own services ({}): `catena export DIR` writes them",
            Vec::from_iter(own).join(", ")
        );
        ensure!(command.apps.is_empty() && !names.is_empty(), reason);
        crate::print_to_stderr(format_args!("left out: {reason}"));
    }
    ensure!(
        !names.is_empty(),
        "the namespace {namespace} has no documents to export"
    );

    let mut documents = Vec::new();
    for name in names {
        let (current, attributes) = center.get_with_attributes(&name).await?;
        documents.push(Document::new(name, current.revision, attributes));
    }

    // Documents can contain secrets.
    create_private_file(&command.file, archive::write(&documents, &modules)?)?;
    crate::print(&format!(
        "{}: {} exported",
        command.file.display(),
        documents.len()
    ));
    Ok(())
}
