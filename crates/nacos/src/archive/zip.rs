//! ZIP files in memory.

use std::io::{self, Cursor, Read, Write};

use zip::{ZipArchive, ZipWriter, write::SimpleFileOptions};

pub(super) fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

fn unreadable(error: impl std::fmt::Display) -> io::Error {
    invalid(format!("it is not a ZIP file that can be read: {error}"))
}

/// The names and contents of the files. Together, they can have `bytes_max` bytes.
pub(super) fn read(archive: &[u8], bytes_max: usize) -> io::Result<Vec<(String, Vec<u8>)>> {
    let mut archive = ZipArchive::new(Cursor::new(archive)).map_err(unreadable)?;
    let (mut files, mut room) = (Vec::new(), bytes_max);
    for index in 0..archive.len() {
        let file = archive.by_index(index).map_err(unreadable)?;
        // Most tools write UTF-8, and not all of them set its flag.
        let name = String::from_utf8(file.name_raw().to_vec());
        let name = name.map_err(|_other| invalid("a name is not in UTF-8"))?;
        let mut content = Vec::new();
        let size = file
            .take(room as u64 + 1)
            .read_to_end(&mut content)
            .map_err(unreadable)?;
        let too_large = || invalid(format!("its files have more than {bytes_max} bytes"));
        room = room.checked_sub(size).ok_or_else(too_large)?;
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
