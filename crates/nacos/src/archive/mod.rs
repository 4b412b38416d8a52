//! The archives that Nacos' console imports and exports.
//!
//! An archive is a ZIP file. Each document is the file `GROUP/DATA_ID`. Since Nacos 1.4.2, the file
//! `.metadata.yml` has the types and descriptions of the documents.

mod zip;

use std::{
    collections::HashMap,
    io::{self, Read, Seek},
};

use catena_config::{
    Change, DocumentName, DocumentVersion,
    center::{Attributes, FOREIGN_BYTES_MAX},
};
use serde::{Deserialize, Serialize};

use self::zip::invalid;
use crate::{
    config::{attributes, config_type, format_of_type},
    groups::{application, group},
};

const METADATA_FILE: &str = ".metadata.yml";

/// The largest archive, and the most bytes of its files together. All of them are kept in memory.
pub const BYTES_MAX: usize = 256 << 20;

/// Enough for the descriptions of 100,000 documents.
const METADATA_BYTES_MAX: u64 = 16 << 20;

#[derive(Default, Deserialize, Serialize)]
struct Metadata {
    metadata: Vec<Description>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Description {
    data_id: String,
    group: String,
    #[serde(rename = "type")]
    kind: Option<String>,
    desc: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    app_name: Option<String>,
}

/// A document in an archive.
#[derive(Debug, PartialEq, Eq)]
pub struct Document {
    /// Its name here.
    pub name: DocumentName,
    /// Its content, format and description.
    pub change: Change,
    /// Its further descriptions.
    pub attributes: Attributes,
}

impl Document {
    /// A stored document.
    pub fn new(
        name: DocumentName,
        DocumentVersion { meta, content }: DocumentVersion,
        attributes: Attributes,
    ) -> Self {
        let change = Change {
            content,
            format: Some(meta.format),
            author: meta.author,
            comment: meta.comment,
        };
        Self {
            name,
            change,
            attributes,
        }
    }
}

/// The documents of an archive, with their names in a namespace, and why each other file is none.
/// `modules` are the names of the built-in services.
pub fn read(
    archive: impl Read + Seek,
    namespace: &str,
    modules: &[&str],
) -> io::Result<(Vec<Document>, Vec<String>)> {
    let files = zip::read(archive, BYTES_MAX as u64, |path| match path {
        METADATA_FILE => METADATA_BYTES_MAX,
        _ => FOREIGN_BYTES_MAX as u64,
    })?;
    let Metadata { metadata } = match files.iter().find(|(path, _)| path == METADATA_FILE) {
        Some((_, yaml)) => serde_yaml_ng::from_slice(yaml)
            .map_err(|error| invalid(format!("{METADATA_FILE} is not valid: {error}")))?,
        None => Metadata::default(),
    };

    let (mut documents, mut others, mut paths) = (Vec::new(), Vec::new(), HashMap::new());
    // The others are directories and metadata, also that of macOS.
    let is_document = |path: &str| {
        let is_hidden = path.starts_with('.') && !path.contains('/');
        !(is_hidden
            || path.ends_with('/')
            || path.starts_with("__MACOSX/")
            || path.ends_with("/.DS_Store"))
    };

    for (path, content) in files.into_iter().filter(|(path, _)| is_document(path)) {
        let Some((group, doc)) = path.split_once('/').filter(|(_, doc)| !doc.contains('/')) else {
            others.push(format!("the file {path:?} is not named GROUP/DATA_ID"));
            continue;
        };

        let described = metadata
            .iter()
            .find(|it| it.group == group && it.data_id == doc);
        let change = Change {
            content: content.into(),
            format: described.and_then(|it| format_of_type(it.kind.as_deref()?, doc)),
            comment: described.and_then(|it| it.desc.clone()).unwrap_or_default(),
            ..Change::default()
        };

        let app_name = |name: &str| described.filter(|_| name == "appName")?.app_name.clone();
        let attributes = attributes(described.and_then(|it| it.kind.as_deref()), &mut {
            app_name
        });
        match DocumentName::new(namespace, &application(group, modules), doc) {
            Err(error) => others.push(format!("the file {path:?}: {error}")),
            Ok(name) => match paths.insert(name.clone(), path.clone()) {
                Some(other) => others.push(format!(
                    "the files {other:?} and {path:?} would both be the document {name}"
                )),
                None => documents.push(Document {
                    name,
                    change,
                    attributes,
                }),
            },
        }
    }
    Ok((documents, others))
}

/// An archive with these documents. Their applications must have a [`group`].
pub fn write(documents: &[Document], modules: &[&str]) -> io::Result<Vec<u8>> {
    let (mut files, mut metadata) = (Vec::new(), Vec::new());
    for Document {
        name,
        change,
        attributes,
    } in documents
    {
        let (group, doc) = (group(name.app().app(), modules), name.doc());
        let group = group.ok_or_else(|| invalid(format!("no group of Nacos has {name}")))?;
        files.push((format!("{group}/{doc}"), &change.content[..]));
        metadata.push(Description {
            data_id: doc.to_owned(),
            group: group.to_owned(),
            kind: Some(
                change
                    .format
                    .map_or("text", |it| config_type(doc, it, attributes))
                    .to_owned(),
            ),
            desc: Some(change.comment.clone()),
            app_name: attributes.get("appName").cloned(),
        });
    }

    let metadata = serde_yaml_ng::to_string(&Metadata { metadata }).map_err(io::Error::other)?;
    files.push((METADATA_FILE.to_owned(), metadata.as_bytes()));
    zip::write(&files)
}

#[cfg(test)]
mod tests {
    use catena_config::Format;

    use super::*;

    fn read(
        archive: &[u8],
        namespace: &str,
        modules: &[&str],
    ) -> io::Result<(Vec<Document>, Vec<String>)> {
        super::read(io::Cursor::new(archive), namespace, modules)
    }

    fn unpack(archive: &[u8], bytes_max: u64) -> io::Result<Vec<(String, Vec<u8>)>> {
        zip::read(io::Cursor::new(archive), bytes_max, |_| u64::MAX)
    }

    fn example() -> Vec<Document> {
        let change = Change {
            content: "a: 1".into(),
            format: Some(Format::Yaml),
            comment: "the first".to_owned(),
            ..Change::default()
        };

        let name = DocumentName::new("dev", "default_group", "订单").unwrap();
        let attributes = attributes(Some("yaml"), &mut |name| {
            (name == "appName").then(|| "shop".to_owned())
        });
        vec![Document {
            name,
            change,
            attributes,
        }]
    }

    #[test]
    fn documents_keep_their_names_formats_and_comments() {
        let archive = write(&example(), &[]).unwrap();
        assert_eq!(
            unpack(&archive, u64::MAX).unwrap()[0].0,
            "DEFAULT_GROUP/订单"
        );
        assert_eq!(read(&archive, "dev", &[]).unwrap().0, example());
    }

    /// Nacos 3.1.0 has exported this file.
    #[test]
    fn archive_of_nacos_is_read() {
        let (documents, _) = read(include_bytes!("exported.zip"), "dev", &[]).unwrap();
        let found = documents
            .iter()
            .map(|it| (it.name.to_string(), it.change.format));
        let expected = [
            ("dev/default_group/a.yaml", Format::Yaml),
            ("dev/Shop/com.x:B", Format::Json),
            ("dev/Shop/c.xml", Format::Text),
        ];
        assert!(found.eq(expected.map(|(name, format)| (name.to_owned(), Some(format)))));
        assert_eq!(documents[0].change.content, "a: 1\n---\nb: 值");
        assert_eq!(documents[0].change.comment, "hi");
    }

    #[test]
    fn damaged_archive_is_refused_or_has_the_same_content() {
        let archive = write(&example(), &[]).unwrap();
        for at in 0..archive.len() {
            assert!(read(&archive[..at], "dev", &[]).is_err(), "{at}");
            let mut damaged = archive.clone();
            damaged[at] ^= 0xff;
            for Document { change, .. } in read(&damaged, "dev", &[]).unwrap_or_default().0 {
                assert_eq!(change.content, "a: 1", "{at}");
            }
        }
    }

    #[test]
    fn files_of_macos_are_skipped_and_a_second_file_for_a_document_is_named() {
        let read = |paths: [&str; 2]| {
            read(
                &zip::write(&paths.map(|it| (it.to_owned(), &b"1"[..]))).unwrap(),
                "dev",
                &[],
            )
        };
        assert_eq!(read(["A/b", "A/.DS_Store"]).unwrap().0.len(), 1);
        let (documents, others) = read(["DEFAULT_GROUP/b", "default_group/b"]).unwrap();
        assert!(
            documents.len() == 1 && others[0].contains("would both be"),
            "{others:?}"
        );
    }

    #[test]
    fn files_are_limited_after_decompression() {
        let archive = zip::write(&[("a/b".to_owned(), &[0; 1001][..])]).unwrap();
        assert!(unpack(&archive, 1000).is_err() && unpack(&archive, 1001).is_ok());

        let content = vec![0; FOREIGN_BYTES_MAX + 1];
        let archive = zip::write(&[("a/b".to_owned(), &content[..])]).unwrap();
        let error = read(&archive, "dev", &[]).unwrap_err().to_string();
        assert_eq!(
            error,
            "the file \"a/b\" has 1536001 bytes, and the limit is 1536000"
        );
    }
}
