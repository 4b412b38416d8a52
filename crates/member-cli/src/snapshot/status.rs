//! `etcdutl snapshot status`: prints what a snapshot file holds, in etcdutl's formats.

use std::path::Path;

use anyhow::Result;
use catena_store::bbolt::{DigestCheck, Status};
use catena_terminal::{Table, humanized};

use super::{input, output::Format};

/// Checks the file and prints its status. As in etcdutl, the SHA-256 hash is not checked, because a
/// database file has none.
pub(super) fn print(path: &Path, format: Format) -> Result<()> {
    let reader = input::open(path, DigestCheck::Skipped)?;
    crate::print(&text(&reader.status()?, format));
    Ok(())
}

fn text(status: &Status, format: Format) -> String {
    let version = status.version.clone();
    let (hash, revision) = (status.hash, status.revision);
    let (keys, bytes) = (status.total_keys, status.total_bytes);
    match format {
        Format::Simple => format!(
            "{hash:x}, {revision}, {keys}, {}, {version}",
            humanized(bytes)
        ),
        Format::Json => format!(
            "{{\"hash\":{hash},\"revision\":{revision},\"totalKey\":{keys},\"totalSize\":{bytes},\"version\":\"{version}\"}}"
        ),
        Format::Fields => format!(
            "\"Hash\" : {hash}\n\"Revision\" : {revision}\n\"Keys\" : {keys}\n\"Size\" : {bytes}\n\"Version\" : {version}"
        ),
        Format::Table => {
            let titles = ["hash", "revision", "total keys", "total size", "version"];
            let row = vec![
                format!("{hash:x}"),
                revision.to_string(),
                keys.to_string(),
                humanized(bytes),
                version,
            ];
            Table::new(&titles, vec![row]).to_string()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status() -> Status {
        Status {
            hash: 970_243_760,
            revision: 6,
            total_keys: 3,
            total_bytes: 20_480,
            version: "3.7.0".to_owned(),
        }
    }

    /// The expected texts are the output of etcdutl 3.7.1 for such a file.
    #[test]
    fn output_matches_etcdutl() {
        let printed = |format| text(&status(), format);
        assert_eq!(printed(Format::Simple), "39d4beb0, 6, 3, 20 kB, 3.7.0");
        assert_eq!(
            printed(Format::Json),
            r#"{"hash":970243760,"revision":6,"totalKey":3,"totalSize":20480,"version":"3.7.0"}"#
        );
        assert_eq!(
            printed(Format::Fields),
            "\"Hash\" : 970243760\n\"Revision\" : 6\n\"Keys\" : 3\n\"Size\" : 20480\n\"Version\" : 3.7.0"
        );

        assert_eq!(
            printed(Format::Table),
            "┌──────────┬──────────┬────────────┬────────────┬─────────┐\n\
             │   HASH   │ REVISION │ TOTAL KEYS │ TOTAL SIZE │ VERSION │\n\
             ├──────────┼──────────┼────────────┼────────────┼─────────┤\n\
             │ 39d4beb0 │        6 │          3 │      20 kB │   3.7.0 │\n\
             └──────────┴──────────┴────────────┴────────────┴─────────┘"
        );
    }
}
