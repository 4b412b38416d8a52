//! `catena apply`.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, anyhow, bail};
use catena_api::errors::PERMISSION_DENIED;
use catena_app::module::{Module, config_center};
use catena_client::Kv;
use catena_config::{
    ConfigCenter, DocumentName, DocumentVersion, Error, Format,
    center::{
        folder::{Apply, ApplyError, EmptyStore, Files, Goal, Plan, PlannedChange, Replacement},
        review::{ApplyContext, Refusal},
    },
};
use catena_text::printable;

use super::{
    diff::{self, Version},
    layout::Layout,
    manifest::Manifest,
    secrets::{SealedValues, SecretKeys},
    wait::{rejections, wait},
};
use crate::{
    StoreOptions, audit,
    config::{AuthorArg, ForceArg, Publisher},
};

/// The exit code of `--diff` if there are changes. 1 is an error, and 2 an invalid command line.
const HAS_CHANGES: u8 = 3;

const UNCHECKED: &str = "\
not checked without a store:
  how the documents fit those of other folders, and the gateways' access rules from a file
  whether the services exist, and whether another folder owns a document
  whether the change fits into one transaction
  sealed values, and what your own programs accept beyond their schemas";

/// Arguments of `catena apply`.
#[derive(clap::Args, Clone, Debug)]
pub struct ApplyOptions {
    /// The folder, with a file folder.yaml and a directory for each application
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Change nothing, and show the settings that differ; exits with 3 if any do
    #[arg(long, alias = "dry-run")]
    diff: bool,
    /// Only check the files, for all of the folder's namespaces; needs no store
    #[arg(long, conflicts_with_all = ["diff", "undo"])]
    check: bool,
    /// Delete the documents that this folder has applied before, and no longer has
    #[arg(long)]
    prune: bool,
    /// Take back the folder's last apply as a whole
    #[arg(long, conflicts_with_all = ["prune", "only", "take_over"])]
    undo: bool,
    /// Why the documents change, such as the commit; for the history and the audit log
    #[arg(long, value_name = "TEXT", default_value = "")]
    comment: String,
    /// Apply only these applications, separated by commas
    #[arg(long, value_name = "APPS")]
    only: Vec<String>,
    /// Make documents of other folders those of this one
    #[arg(long)]
    take_over: bool,
    /// How long to wait for the running instances; 0s does not wait
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = catena_text::duration)]
    timeout: Duration,
    #[command(flatten)]
    author: AuthorArg,
    #[command(flatten)]
    force: ForceArg,
    #[command(flatten)]
    store: StoreOptions,
}

/// Runs `catena apply`. `modules` are the built-in services of the program.
pub async fn apply(options: &ApplyOptions, modules: &[&'static dyn Module]) -> Result<ExitCode> {
    let namespace = options.store.stated_namespace()?;
    let job = if options.undo {
        let manifest = Manifest::read(&options.directory)?;
        options.job(&manifest, namespace, Goal::Undo)
    } else {
        let layout = Layout::read(&options.directory)?;
        // Git's own files, such as `.gitkeep`, surprise nobody.
        let mut skipped = layout.skipped.clone();
        skipped.retain(|path| !path.split('/').any(|name| name.starts_with(".git")));
        if !skipped.is_empty() {
            crate::print_to_stderr(printable(&format!("skipped: {}", skipped.join(", "))));
        }
        if options.check {
            check(options, Arc::new(layout), modules).await?;
            return Ok(ExitCode::SUCCESS);
        }
        options.job_of_files(Arc::new(layout), namespace)?
    };

    let publisher = Publisher::connect(&options.store, modules).await?;
    let center = options.force.center(&publisher.center);
    let done = if options.diff {
        job.show_differences(&center, &options.directory).await
    } else {
        job.run(&center, &publisher.store, options.timeout).await
    };
    publisher.close().await;
    done
}

async fn check(
    options: &ApplyOptions,
    layout: Arc<Layout>,
    modules: &[&'static dyn Module],
) -> Result<()> {
    let center = options
        .force
        .center(&config_center(Arc::new(EmptyStore), modules, None));
    let mut namespaces: Vec<_> = layout.namespaces.iter().map(String::as_str).collect();
    if namespaces.is_empty() {
        namespaces.push(options.store.namespace());
    }

    let mut sealed = SealedValues::default();
    for namespace in namespaces {
        let mut job = options.job_of_files(layout.clone(), namespace)?;
        for (name, content) in job.files().filter(|_| !job.is_forced) {
            sealed.add(name, content)?;
        }
        job.apply.context.has_store = false;
        let plan = job.plan(&center).await;
        let plan = plan.map_err(|error| error.context(format!("for the namespace {namespace}")))?;
        let count = documents(plan.changes.len());
        crate::print(&printable(&format!("{namespace}: no fault in {count}")));
    }
    crate::print(UNCHECKED);
    Ok(())
}

impl ApplyOptions {
    fn job_of_files(&self, layout: Arc<Layout>, namespace: &str) -> Result<Job> {
        let only = self.only.iter().flat_map(|list| catena_text::list(list));
        let only: BTreeSet<_> = only
            .map(|name| name.trim_end_matches('/').to_owned())
            .collect();
        // An unset variable in a script must not select all applications.
        anyhow::ensure!(
            only.is_empty() == self.only.is_empty(),
            "--only needs the name of an application"
        );

        let files = Files {
            documents: layout.load(namespace, &only)?,
            only,
            prune: self.prune,
            take_over: self.take_over,
        };
        let mut job = self.job(&layout.manifest, namespace, Goal::Files(files));
        job.apply.context.services = layout.services();
        job.layout = Some(layout);
        Ok(job)
    }

    fn job(&self, manifest: &Manifest, namespace: &str, goal: Goal) -> Job {
        let apply = Apply {
            namespace: namespace.to_owned(),
            folder: manifest.name.clone(),
            goal,
            author: self.author.clone().name(),
            comment: self.comment.trim().to_owned(),
            context: ApplyContext {
                services: BTreeSet::new(),
                has_store: true,
            },
        };
        Job {
            apply,
            layout: None,
            is_forced: self.force.force,
        }
    }
}

/// An apply, with the files that its messages name.
struct Job {
    apply: Apply,
    /// `None` for an undo.
    layout: Option<Arc<Layout>>,
    is_forced: bool,
}

impl Job {
    /// Compares and checks, and prints the warnings.
    async fn plan(&self, center: &ConfigCenter) -> Result<Plan> {
        let plan = center
            .plan(&self.apply)
            .await
            .map_err(|error| self.explain(error))?;
        self.check_files(&plan)?;
        for note in plan.notes.iter().chain(&plan.drift) {
            crate::print_to_stderr(printable(&format!("note: {note}")));
        }
        for (name, warning) in &plan.warnings {
            let path = self.path_of(&name.in_namespace());
            crate::print_to_stderr(printable(&format!("warning: {path}: {warning}")));
        }
        Ok(plan)
    }

    /// The name and the content of each file.
    fn files(&self) -> impl Iterator<Item = (&DocumentName, &[u8])> {
        let documents = match &self.apply.goal {
            Goal::Files(files) => Some(&files.documents),
            Goal::Undo => None,
        };
        let documents = documents.into_iter().flatten();
        documents.map(|(name, document)| (name, &document.content[..]))
    }

    /// Refuses the changes that come from a damaged checkout, or from a moved sealed value.
    fn check_files(&self, plan: &Plan) -> Result<()> {
        let Some(layout) = &self.layout else {
            return Ok(());
        };
        let mut sealed = SealedValues::default();
        for change in &plan.changes {
            let (name, application) = (&change.name, change.name.app().app());
            if let Some(path) = layout.file_in_place_of(&self.apply.namespace, application) {
                bail!(
                    "{path} is a file or a broken link, and not the directory of {application}: correct or remove it"
                );
            }
            // The store can have such a fault already, which this apply may correct.
            let _known_fault = sealed.add(name, replaced_content(change));
        }
        for change in plan.changes.iter().filter(|_| !self.is_forced) {
            if let Some(new) = change.content.as_ref().and_then(|it| it.after.as_ref()) {
                sealed.add(&change.name, &new.content)?;
            }
        }
        Ok(())
    }

    /// Any file of the folder can use a value as a secret, also one that `--only` or `--undo` leaves out.
    fn secret_keys(&self, directory: &Path, plan: &Plan) -> Result<SecretKeys> {
        let files = Layout::read(directory)?.load(&self.apply.namespace, &BTreeSet::new())?;
        let files = files.values().map(|file| &file.content[..]);
        let replacements = plan.changes.iter().flat_map(|change| &change.content);
        let versions = replacements.flat_map(|both| both.before.iter().chain(&both.after));
        let contents = files.chain(versions.map(|version| &version.content[..]));
        Ok(SecretKeys::of(contents))
    }

    async fn show_differences(&self, center: &ConfigCenter, directory: &Path) -> Result<ExitCode> {
        let plan = self.plan(center).await?;
        let keys = self.secret_keys(directory, &plan)?;
        for change in &plan.changes {
            crate::print(&printable(&heading(change)));
            for line in setting_lines(change, &keys) {
                crate::print(&printable(&format!("  {line}")));
            }
        }

        if plan.changes.is_empty() {
            self.print_no_change(&plan);
            let rejections = rejections(center, &plan.awaited).await?;
            for rejection in &rejections {
                crate::print_to_stderr(printable(&format!("note: {rejection}")));
            }
            return Ok(match rejections.is_empty() && plan.drift.is_empty() {
                true => ExitCode::SUCCESS,
                false => ExitCode::from(HAS_CHANGES),
            });
        }
        let changed = documents(plan.changes.len());
        crate::print(&printable(&format!(
            "{}: {changed} would change",
            self.apply.namespace
        )));
        Ok(ExitCode::from(HAS_CHANGES))
    }

    async fn run(
        &self,
        center: &ConfigCenter,
        store: &dyn Kv,
        timeout: Duration,
    ) -> Result<ExitCode> {
        let Apply {
            namespace,
            folder,
            comment,
            ..
        } = &self.apply;
        let unchanged = "nothing is changed";
        let plan = self
            .plan(center)
            .await
            .map_err(|error| error.context(unchanged))?;
        let plan = match center.commit(&self.apply, plan).await {
            Ok(plan) => plan,
            Err(error @ ApplyError::UnknownOutcome(_)) => return Err(error.into()),
            Err(error) => return Err(self.explain(error).context(unchanged)),
        };

        if plan.changes.is_empty() {
            self.print_no_change(&plan);
        } else {
            for change in &plan.changes {
                crate::print(&printable(&heading(change)));
            }
            let changed = documents(plan.changes.len());
            crate::print(&printable(&format!(
                "{namespace}: {} has changed {changed}",
                plan.title
            )));

            let detail = format!("{}: {comment}", plan.title);
            let target = format!("{namespace}/{folder}");
            audit::report_done(store, "apply", &target, detail.trim_end_matches(": ")).await;
        }

        if !timeout.is_zero() {
            wait(center, &plan.awaited, timeout).await?;
        }
        Ok(ExitCode::SUCCESS)
    }

    fn print_no_change(&self, plan: &Plan) {
        let text = format!(
            "{}: no change in {}",
            self.apply.namespace,
            documents(plan.unchanged)
        );
        crate::print(&printable(&text));
    }

    /// The file of a document, or else its name.
    fn path_of(&self, key: &str) -> String {
        let layout = self.layout.as_ref();
        let path = layout.and_then(|layout| layout.path_of(&self.apply.namespace, key));
        path.unwrap_or(key).to_owned()
    }

    /// Adds the file and the line to an error.
    fn explain(&self, error: ApplyError) -> anyhow::Error {
        let ApplyError::Refused(Refusal { document, error }) = error else {
            return error.into();
        };
        match (document, &error) {
            (_, Error::Store(cause)) if cause.is(PERMISSION_DENIED) => anyhow!(
                "{error}: the user must be allowed to apply all of the folder's applications in the namespace {}, \
                 which `catena ctl grant NAME --apply` does",
                self.apply.namespace
            ),
            (None, _) | (_, Error::Store(_)) => error.into(),
            (
                Some(key),
                Error::Unreadable {
                    line,
                    column,
                    reason,
                    ..
                },
            ) => match line {
                0 => anyhow!("{}: {reason}", self.path_of(&key)),
                _ => anyhow!(
                    "{} line {line}, column {column}: {reason}",
                    self.path_of(&key)
                ),
            },
            (Some(key), _) => match self.line_of(&key, &error) {
                Some(line) => anyhow!("{} line {line}: {error}", self.path_of(&key)),
                None => anyhow!("{}: {error}", self.path_of(&key)),
            },
        }
    }

    fn line_of(&self, key: &str, error: &Error) -> Option<usize> {
        let Goal::Files(files) = &self.apply.goal else {
            return None;
        };
        let (application, doc) = key.split_once('/')?;
        let name = DocumentName::new(&self.apply.namespace, application, doc).ok()?;
        let document = files.documents.get(&name)?;
        error.line_in(document.format.or(Format::of_file(doc))?, &document.content)
    }
}

/// Such as `~ gateway/shop.yaml: version 4`.
fn heading(change: &PlannedChange) -> String {
    let mut parts = Vec::new();
    let mut sign = '~';
    if let Some(Replacement { before, after }) = &change.content {
        parts.push(after.as_ref().map_or("deleted".to_owned(), |after| {
            format!("version {}", after.meta.version)
        }));
        match (before, after) {
            (None, _) => sign = '+',
            (_, None) => sign = '-',
            (Some(_), Some(_)) => {}
        }
    }
    if let Some(Replacement { after, .. }) = &change.schema {
        parts.push(
            if after.is_some() {
                "schema set"
            } else {
                "schema deleted"
            }
            .to_owned(),
        );
    }
    if let Some(author) = &change.replaced_author {
        parts.push(format!("last changed outside a folder by {author}"));
    }
    format!(
        "{sign} {}: {}",
        change.name.in_namespace(),
        parts.join(", ")
    )
}

/// Empty for a new document.
fn replaced_content(change: &PlannedChange) -> &[u8] {
    let before = change.content.as_ref().and_then(|it| it.before.as_ref());
    before.map_or(&[], |version| &version.content)
}

fn setting_lines(change: &PlannedChange, keys: &SecretKeys) -> Vec<String> {
    fn of_document(version: Option<&DocumentVersion>) -> Option<Version<'_>> {
        version.map(|version| Version {
            format: version.meta.format,
            content: &version.content,
        })
    }
    fn of_schema(schema: Option<&[u8]>) -> Option<Version<'_>> {
        schema.map(|content| Version {
            format: Format::Json,
            content,
        })
    }

    let mut lines = Vec::new();
    if let Some(Replacement { before, after }) = &change.content {
        lines.extend(diff::lines(
            of_document(before.as_ref()),
            of_document(after.as_ref()),
            keys,
        ));
    }
    if let Some(Replacement { before, after }) = &change.schema {
        lines.push("schema:".to_owned());
        lines.extend(diff::lines(
            of_schema(before.as_deref()),
            of_schema(after.as_deref()),
            keys,
        ));
    }
    lines
}

pub(super) fn documents(count: usize) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{count} document{ending}")
}
