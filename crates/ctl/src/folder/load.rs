//! Reads the documents that a folder has for one namespace.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use catena_config::{
    DocumentName,
    center::{
        FOREIGN_BYTES_MAX,
        folder::FolderDocument,
        schema::{SCHEMA_BYTES_MAX, Schema},
    },
};

use super::layout::{File, Layout, NAMESPACES};
use crate::config::read_input;

/// The most bytes of all files together. They are kept in memory.
const TOTAL_BYTES_MAX: u64 = 256 << 20;

impl Layout {
    /// The documents of a namespace: those of some applications, or all if `only` is empty.
    pub(super) fn load(
        &self,
        namespace: &str,
        only: &BTreeSet<String>,
    ) -> Result<BTreeMap<DocumentName, FolderDocument>> {
        // A forgotten or misspelt --namespace would apply the folder without its values.
        let known: Vec<_> = self.namespaces.iter().map(String::as_str).collect();
        ensure!(
            known.is_empty() || known.contains(&namespace),
            "the folder is for the namespaces {}, and not for {namespace}: correct --namespace, or create the \
             directory {NAMESPACES}/{namespace}",
            known.join(", ")
        );

        let mut files = self.files_of(namespace);
        files.retain(|_, file| only.is_empty() || only.contains(&file.application));
        let total: u64 = files
            .values()
            .map(|file| self.size_of(file))
            .sum::<Result<_>>()?;
        ensure!(
            total <= TOTAL_BYTES_MAX,
            "the files have {total} bytes, and the limit is {TOTAL_BYTES_MAX}: apply some applications at a time with --only"
        );

        let mut documents = BTreeMap::new();
        for file in files.values().filter(|file| !file.is_schema) {
            let name = DocumentName::new(namespace, &file.application, &file.document);
            let name = name.with_context(|| file.path.clone())?;
            let schema = files.get(&(file.key(), true));
            let document = FolderDocument {
                content: self.read_file(file)?,
                format: self.manifest.formats.get(&file.key()).copied(),
                schema: schema.map(|schema| self.read_schema(schema)).transpose()?,
            };
            ensure!(
                file.namespace.is_some() || !document.has_sealed_value(name.doc()),
                "{0} has a sealed value, which opens in only one namespace: move the file to \
                 {NAMESPACES}/{namespace}/{0}",
                file.path
            );
            documents.insert(name, document);
        }
        Ok(documents)
    }

    /// The path of the file that has a document, which is named `{application}/{document}`.
    pub(super) fn path_of(&self, namespace: &str, key: &str) -> Option<&str> {
        let file = self.files_of(namespace).remove(&(key.to_owned(), false))?;
        Some(&file.path)
    }

    /// The services that the folder declares.
    pub(super) fn services(&self) -> BTreeSet<String> {
        let applications = self
            .files
            .iter()
            .filter_map(|file| file.application.split('@').next());
        let mut services = self.manifest.services.clone();
        services.extend(applications.map(str::to_owned));
        services
    }

    /// The files by their documents, and by whether they are schemas. A file for the namespace replaces the one
    /// for all namespaces.
    fn files_of(&self, namespace: &str) -> BTreeMap<(String, bool), &File> {
        let common = self.files.iter().filter(|file| file.namespace.is_none());
        let own = self
            .files
            .iter()
            .filter(|file| file.namespace.as_deref() == Some(namespace));
        common
            .chain(own)
            .map(|file| ((file.key(), file.is_schema), file))
            .collect()
    }

    /// Fails unless the file may be read.
    fn size_of(&self, file: &File) -> Result<u64> {
        let path = &file.path;
        let cannot_read = || format!("cannot read {path}");
        let target = fs::canonicalize(self.root.join(path)).with_context(cannot_read)?;
        // A link in a commit must not publish, or print, a file of the machine that applies it.
        ensure!(
            target.starts_with(&self.root),
            "{path} is a link that leaves the folder: copy the file instead"
        );

        let metadata = fs::metadata(target).with_context(cannot_read)?;
        ensure!(metadata.is_file(), "{path} is not a regular file");
        let size = metadata.len();
        let limit = bytes_max(file);
        ensure!(
            size <= limit as u64,
            "{path} has {size} bytes, and is larger than the limit of {limit} bytes"
        );
        Ok(size)
    }

    /// UTF-16 becomes UTF-8, as in `ctl config put`. Other bytes stay, because the store may have the same.
    fn read_file(&self, file: &File) -> Result<Bytes> {
        let content = read_input(&self.root.join(&file.path), bytes_max(file))?;
        if str::from_utf8(&content).is_err()
            && let Ok(text) = catena_text::decode(&content)
        {
            return Ok(text.into_owned().into());
        }
        Ok(content.into())
    }

    fn read_schema(&self, file: &File) -> Result<Bytes> {
        let schema = self.read_file(file)?;
        Schema::parse(&schema).with_context(|| file.path.clone())?;
        Ok(schema)
    }
}

fn bytes_max(file: &File) -> usize {
    if file.is_schema {
        SCHEMA_BYTES_MAX
    } else {
        FOREIGN_BYTES_MAX
    }
}
