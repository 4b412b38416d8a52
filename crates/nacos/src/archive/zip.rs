//! The part of the ZIP format that Nacos uses: files that are stored or deflated, without encryption
//! and without the extensions for large archives. Numbers are little-endian.
//!
//! ```text
//!   (file header, name, data)*  (directory header, name)*  end of the directory
//! ```

use std::io::{self, Read, Write};

use flate2::{Compression, Crc, read::DeflateDecoder, write::DeflateEncoder};

const FILE_HEADER: &[u8] = b"PK\x03\x04";
const DIRECTORY_HEADER: &[u8] = b"PK\x01\x02";
const END: &[u8] = b"PK\x05\x06";

const STORED: usize = 0;
const DEFLATED: usize = 8;

/// The version of the format that has deflate.
const VERSION: usize = 20;

/// Flags of a file.
const ENCRYPTED: usize = 1;
const NAME_IN_UTF8: usize = 1 << 11;

/// 1980-01-01, the first date that the format has.
const DATE: usize = 0x21;

pub(super) fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

fn damaged() -> io::Error {
    invalid("it is not a ZIP file, or is damaged")
}

/// A header, and the rest of the archive after it.
struct Header<'a>(&'a [u8]);

impl<'a> Header<'a> {
    fn at(archive: &'a [u8], offset: usize, signature: &[u8]) -> io::Result<Self> {
        let rest = archive.get(offset..).filter(|it| it.starts_with(signature));
        rest.map(Self).ok_or_else(damaged)
    }

    fn bytes(&self, offset: usize, length: usize) -> io::Result<&'a [u8]> {
        let bytes = self.0.get(offset..).and_then(|rest| rest.get(..length));
        bytes.ok_or_else(damaged)
    }

    fn number(&self, offset: usize, length: usize) -> io::Result<usize> {
        let bytes = self.bytes(offset, length)?.iter().rev();
        Ok(bytes.fold(0, |number, byte| (number << 8) | usize::from(*byte)))
    }
}

/// The names and contents of the files. Together, they can have `bytes_max` bytes.
pub(super) fn read(archive: &[u8], bytes_max: usize) -> io::Result<Vec<(String, Vec<u8>)>> {
    let end = archive.windows(END.len()).rposition(|bytes| bytes == END);
    let end = Header::at(archive, end.ok_or_else(damaged)?, END)?;
    let (count, mut offset, _comment) =
        (end.number(10, 2)?, end.number(16, 4)?, end.number(20, 2)?);
    let (mut files, mut room) = (Vec::new(), bytes_max);
    for _ in 0..count {
        // Java writes the sizes only into the directory.
        let entry = Header::at(archive, offset, DIRECTORY_HEADER)?;
        let name = entry.bytes(46, entry.number(28, 2)?)?;
        offset += 46 + name.len() + entry.number(30, 2)? + entry.number(32, 2)?;
        let name = std::str::from_utf8(name).map_err(|_other| invalid("a name is not in UTF-8"))?;
        let size = entry.number(24, 4)?;
        let too_large = || invalid(format!("its files have more than {bytes_max} bytes"));
        room = room.checked_sub(size).ok_or_else(too_large)?;
        files.push((name.to_owned(), content(archive, &entry, size)?));
    }
    Ok(files)
}

fn content(archive: &[u8], entry: &Header<'_>, size: usize) -> io::Result<Vec<u8>> {
    let file = Header::at(archive, entry.number(42, 4)?, FILE_HEADER)?;
    let data = file.bytes(
        30 + file.number(26, 2)? + file.number(28, 2)?,
        entry.number(20, 4)?,
    )?;
    let reader: Box<dyn Read> = match (entry.number(8, 2)? & ENCRYPTED, entry.number(10, 2)?) {
        (0, STORED) => Box::new(data),
        (0, DEFLATED) => Box::new(DeflateDecoder::new(data)),
        _ => {
            return Err(invalid(
                "it is encrypted, or is not compressed with deflate",
            ));
        }
    };
    let mut content = Vec::new();
    reader.take(size as u64).read_to_end(&mut content)?;
    match crc(&content) == entry.number(16, 4)? {
        true => Ok(content),
        false => Err(damaged()),
    }
}

/// An archive with these names and contents.
pub(super) fn write(files: &[(String, &[u8])]) -> io::Result<Vec<u8>> {
    let (mut archive, mut directory) = (Vec::new(), Vec::new());
    for (name, content) in files {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(content)?;
        let data = encoder.finish()?;
        // The fields that both headers have.
        let common = [
            numbers(2, &[VERSION, NAME_IN_UTF8, DEFLATED, 0, DATE])?,
            numbers(4, &[crc(content), data.len(), content.len()])?,
            numbers(2, &[name.len(), 0])?,
        ];
        let (common, name) = (common.concat(), name.as_bytes());
        let (version, position) = (numbers(2, &[VERSION])?, numbers(4, &[archive.len()])?);
        // The zeros are the length of a comment, the number of a disk, and attributes.
        directory.extend(
            [
                DIRECTORY_HEADER,
                &version,
                &common,
                &[0; 10],
                &position,
                name,
            ]
            .concat(),
        );
        archive.extend([FILE_HEADER, &common, name, &data].concat());
    }
    let counts = numbers(2, &[0, 0, files.len(), files.len()])?;
    let place = numbers(4, &[directory.len(), archive.len()])?;
    archive.extend([&directory[..], END, &counts, &place, &[0; 2]].concat());
    Ok(archive)
}

/// Numbers with `length` bytes each.
fn numbers(length: usize, numbers: &[usize]) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for number in numbers.iter().map(|number| *number as u64) {
        if number >> (8 * length) != 0 {
            return Err(invalid("the documents do not fit into one archive"));
        }
        bytes.extend_from_slice(&number.to_le_bytes()[..length]);
    }
    Ok(bytes)
}

fn crc(content: &[u8]) -> usize {
    let mut crc = Crc::new();
    crc.update(content);
    crc.sum() as usize
}
