//! [`Layout`]: which file of a folder is what. No document is read here.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};
use catena_config::Format;

use super::manifest::{self, Manifest};

/// The directory with the documents of single namespaces.
pub(super) const NAMESPACES: &str = "_namespaces";

/// Follows the name of a document in the name of its schema.
pub(super) const SCHEMA_SUFFIX: &str = ".schema.json";

/// The files that a repository has for people, by their names before the first dot.
const FOR_PEOPLE: [&str; 5] = ["readme", "license", "codeowners", "owners", "thumbs"];

/// The endings of documentation, and of the copies that editors and merges leave behind.
const SKIPPED_ENDINGS: [&str; 6] = [".md", "~", "#", ".bak", ".orig", ".rej"];

/// The files of a folder.
pub(super) struct Layout {
    /// Without symbolic links.
    pub(super) root: PathBuf,
    pub(super) manifest: Manifest,
    pub(super) files: Vec<File>,
    /// The directories in [`NAMESPACES`].
    pub(super) namespaces: BTreeSet<String>,
    /// The paths that are neither documents nor schemas.
    pub(super) skipped: Vec<String>,
}

/// A document or a schema.
pub(super) struct File {
    /// Below the root.
    pub(super) path: String,
    /// `None` for all namespaces.
    pub(super) namespace: Option<String>,
    pub(super) application: String,
    pub(super) document: String,
    pub(super) is_schema: bool,
}

impl File {
    /// The name of its document: `{application}/{document}`.
    pub(super) fn key(&self) -> String {
        format!("{}/{}", self.application, self.document)
    }
}

/// What a file in the directory of an application is, unless the manifest lists it.
#[derive(Debug, PartialEq)]
pub(super) enum Kind<'a> {
    Document,
    SchemaOf(&'a str),
    Skipped,
    Unknown,
}

impl<'a> Kind<'a> {
    pub(super) fn of(name: &'a str) -> Self {
        let lower = name.to_ascii_lowercase();
        let stem = lower.split('.').next().unwrap_or_default();
        let format = Format::of_file(name);
        let is_for_people =
            FOR_PEOPLE.contains(&stem) && format.is_none_or(|format| format == Format::Text);

        if let Some(document) = lower.strip_suffix(SCHEMA_SUFFIX) {
            Self::SchemaOf(&name[..document.len()])
        } else if name.starts_with('.')
            || is_for_people
            || SKIPPED_ENDINGS.iter().any(|end| lower.ends_with(end))
        {
            Self::Skipped
        } else if format.is_some() {
            Self::Document
        } else {
            Self::Unknown
        }
    }
}

/// An entry of a directory.
struct Entry {
    name: String,
    /// Below the root.
    path: String,
    is_directory: bool,
}

impl Layout {
    pub(super) fn read(directory: &Path) -> Result<Self> {
        let mut layout = Self {
            manifest: Manifest::read(directory)?,
            root: fs::canonicalize(directory)
                .with_context(|| format!("cannot read {}", directory.display()))?,
            files: Vec::new(),
            namespaces: BTreeSet::new(),
            skipped: Vec::new(),
        };
        layout.add_applications("", None)?;
        layout.check_references()?;
        Ok(layout)
    }

    /// Adds the root, or the directory of a namespace.
    fn add_applications(&mut self, directory: &str, namespace: Option<&str>) -> Result<()> {
        for entry in self.entries(directory)? {
            if entry.path == manifest::FILE {
                continue;
            }
            if entry.path == NAMESPACES {
                self.add_namespaces()?;
            } else if !entry.is_directory || entry.name.starts_with('.') {
                self.skip(entry)?;
            } else {
                self.add_documents(&entry, namespace)?;
            }
        }
        Ok(())
    }

    fn add_namespaces(&mut self) -> Result<()> {
        for entry in self.entries(NAMESPACES)? {
            if !entry.is_directory || entry.name.starts_with('.') {
                self.skip(entry)?;
            } else {
                self.add_applications(&entry.path, Some(&entry.name))?;
                self.namespaces.insert(entry.name);
            }
        }
        Ok(())
    }

    /// Skips an entry outside the directory of an application, unless it looks like a document.
    fn skip(&mut self, entry: Entry) -> Result<()> {
        let has_settings =
            Format::of_file(&entry.name).is_some_and(|format| format != Format::Text);
        ensure!(
            !has_settings || entry.name.starts_with('.'),
            "{} is outside the directory of an application: move it into one, such as gateway/",
            entry.path
        );
        self.skipped.push(entry.path);
        Ok(())
    }

    fn add_documents(&mut self, application: &Entry, namespace: Option<&str>) -> Result<()> {
        for Entry {
            name,
            path,
            is_directory,
        } in self.entries(&application.path)?
        {
            let key = format!("{}/{name}", application.name);
            let kind = if self.manifest.formats.contains_key(&key) {
                Kind::Document
            } else {
                Kind::of(&name)
            };

            let (document, is_schema) = match kind {
                Kind::Skipped => {
                    self.skipped.push(path);
                    continue;
                }
                _ if is_directory => match catena_text::suggestion(&application.path, [NAMESPACES])
                {
                    Some(_) => bail!(
                        "{path} is a directory inside that of an application: did you mean {NAMESPACES}/{name}?"
                    ),
                    None => bail!(
                        "{path} is a directory inside that of an application: move its documents into {}/, or remove it",
                        application.path
                    ),
                },
                Kind::Unknown => bail!(
                    "the format of {path} is unknown: end its name with .yaml, .toml, .json, .properties or .txt, \
                     or add `formats: {{{key}: text}}` to {}",
                    manifest::FILE
                ),
                Kind::Document => (name.as_str(), false),
                Kind::SchemaOf(document) => (document, true),
            };
            self.files.push(File {
                path,
                namespace: namespace.map(str::to_owned),
                application: application.name.clone(),
                document: document.to_owned(),
                is_schema,
            });
        }
        Ok(())
    }

    /// The file that stands where the directory of an application would be, such as a broken link.
    pub(super) fn file_in_place_of(&self, namespace: &str, application: &str) -> Option<&String> {
        let places = [
            application,
            &format!("{NAMESPACES}/{namespace}/{application}"),
        ]
        .map(str::to_owned);
        self.skipped.iter().find(|path| places.contains(path))
    }

    /// The entries of a directory below the root, in the order of their names.
    fn entries(&self, directory: &str) -> Result<Vec<Entry>> {
        let path = self.root.join(directory);
        let cannot_read = || format!("cannot read {}", path.display());
        let mut entries = Vec::new();
        for entry in fs::read_dir(&path).with_context(cannot_read)? {
            let entry = entry.with_context(cannot_read)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            entries.push(Entry {
                path: Path::new(directory).join(&name).display().to_string(),
                is_directory: entry.path().is_dir(),
                name,
            });
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    /// Fails if a schema or a format is for no document. It would have no effect.
    fn check_references(&self) -> Result<()> {
        let documents = self.files.iter().filter(|file| !file.is_schema);
        let documents: BTreeSet<_> = documents.map(File::key).collect();
        if let Some(schema) = self
            .files
            .iter()
            .find(|file| !documents.contains(&file.key()))
        {
            bail!(
                "{} is the schema of {}, which is not in the folder",
                schema.path,
                schema.key()
            );
        }
        if let Some(key) = self
            .manifest
            .formats
            .keys()
            .find(|key| !documents.contains(*key))
        {
            bail!(
                "{} has a format for {key}, which is not in the folder",
                manifest::FILE
            );
        }
        Ok(())
    }
}
