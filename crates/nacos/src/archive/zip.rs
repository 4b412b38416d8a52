//! Reads and writes ZIP files.

use std::io::{self, Cursor, Read, Seek, Write};

use zip::{ZipArchive, ZipWriter, write::SimpleFileOptions};

pub(super) fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

fn unreadable(error: impl std::fmt::Display) -> io::Error {
    invalid(format!("it is not a ZIP file that can be read: {error}"))
}

/// The names and contents of the files. Together, they can have `bytes_max` bytes, and each can have
/// `file_bytes_max`. The sizes that the archive declares are checked before any file is unpacked.
pub(super) fn read(
    archive: impl Read + Seek,
    bytes_max: u64,
    file_bytes_max: impl Fn(&str) -> u64,
) -> io::Result<Vec<(String, Vec<u8>)>> {
    let mut archive = ZipArchive::new(archive).map_err(unreadable)?;
    let mut declared = Vec::new();
    let mut room = bytes_max;
    for index in 0..archive.len() {
        let file = archive.by_index_raw(index).map_err(unreadable)?;
        // Most tools write UTF-8, and not all of them set its flag.
        let name = String::from_utf8(file.name_raw().to_vec());
        let name = name.map_err(|_other| invalid("a name is not in UTF-8"))?;

        let (size, limit) = (file.size(), file_bytes_max(&name));
        if size > limit {
            return Err(invalid(format!(
                "the file {name:?} has {size} bytes, and the limit is {limit}"
            )));
        }
        let too_large = || invalid(format!("its files have more than {bytes_max} bytes"));
        room = room.checked_sub(size).ok_or_else(too_large)?;
        declared.push((name, size));
    }

    let mut files = Vec::new();
    for (index, (name, size)) in declared.into_iter().enumerate() {
        let file = archive.by_index(index).map_err(unreadable)?;
        let mut content = Vec::with_capacity(size as usize);
        file.take(size + 1)
            .read_to_end(&mut content)
            .map_err(unreadable)?;
        if content.len() as u64 != size {
            return Err(unreadable(format!(
                "the file {name:?} does not have its declared size"
            )));
        }
        files.push((name, content));
    }
    Ok(files)
}

/// An archive with these names and contents.
pub(super) fn write(files: &[(String, &[u8])]) -> io::Result<Vec<u8>> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in files {
        archive.start_file(name, SimpleFileOptions::default())?;
        archive.write_all(content)?;
    }
    Ok(archive.finish()?.into_inner())
}
