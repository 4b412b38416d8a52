use std::{fs, io::Write, path::Path};

use flate2::{Compression, write::GzEncoder};

use super::{file::header, *};

fn sample(dir: &Path) -> Manifest {
    fs::write(dir.join(STORE_FILE), [7; 512]).unwrap();
    fs::write(dir.join("orders.db"), "some rows").unwrap();
    Manifest {
        format: FORMAT,
        files: Vec::from([STORE_FILE, "orders.db"].map(|name| describe(dir, name).unwrap())),
        ..Manifest::default()
    }
}

#[tokio::test]
async fn every_truncation_and_a_wrong_hash_are_found() {
    let dir = tempfile::tempdir().unwrap();
    let mut manifest = sample(dir.path());
    let path = dir.path().join("file");
    pack(&manifest, dir.path(), &path).unwrap();
    assert_eq!(unpack(&path, None).await.unwrap(), manifest);

    let bytes = fs::read(&path).unwrap();
    for length in 0..bytes.len() {
        fs::write(&path, &bytes[..length]).unwrap();
        assert!(unpack(&path, None).await.is_err(), "{length} bytes");
    }

    fs::remove_file(&path).unwrap();
    manifest.files[1].sha256.push('0');
    pack(&manifest, dir.path(), &path).unwrap();
    let error = unpack(&path, None).await.unwrap_err();
    assert_eq!(error.to_string(), "orders.db is damaged");
}

/// Compresses the bytes, and returns why they cannot be unpacked.
async fn refusal(bytes: &[u8]) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut output = GzEncoder::new(file.as_file(), Compression::fast());
    output.write_all(bytes).unwrap();
    output.finish().unwrap();

    let error = unpack(file.path(), None).await.unwrap_err();
    error.root_cause().to_string()
}

/// A tar archive with nothing but a changed manifest.
fn manifest_alone(change: fn(&mut Manifest)) -> Vec<u8> {
    let mut manifest = sample(tempfile::tempdir().unwrap().path());
    change(&mut manifest);

    let json = serde_json::to_vec(&manifest).unwrap();
    let header = header("manifest.json", json.len() as u64, 0).unwrap();
    let mut archive = tar::Builder::new(Vec::new());
    archive.append(&header, json.as_slice()).unwrap();
    archive.into_inner().unwrap()
}

#[tokio::test]
async fn file_outside_the_directory_is_refused() {
    let archive = manifest_alone(|manifest| manifest.files[1].name.insert_str(0, "../"));
    assert_eq!(
        refusal(&archive).await,
        r#"it names the file "../orders.db""#
    );
}

#[tokio::test]
async fn other_archives_are_refused_with_a_reason() {
    let header = |name, bytes| header(name, bytes, 0).unwrap().as_bytes().to_vec();

    for (archive, reason) in [
        (vec![0x1b; 2000], "manifest.json is missing"),
        (header("other", 0), "manifest.json is missing"),
        (
            header("manifest.json", 1 << 40),
            "manifest.json is too large",
        ),
        (manifest_alone(|_| {}), "store.db is missing"),
        (
            manifest_alone(|manifest| manifest.files.clear()),
            "it has no store",
        ),
        (
            manifest_alone(|manifest| manifest.format = 2),
            "it has format 2, which needs a newer release",
        ),
    ] {
        assert_eq!(refusal(&archive).await, reason);
    }
}

/// They expect 11 octal digits, and GNU tar's binary form from 8 GiB on.
#[test]
fn earlier_releases_can_read_the_size_in_a_header() {
    for (bytes, field) in [
        (9, b"00000000011\0"),
        ((8 << 30) - 1, b"77777777777\0"),
        (8 << 30, b"\x80\0\0\0\0\0\0\x02\0\0\0\0"),
    ] {
        assert_eq!(&header("a", bytes, 0).unwrap().as_old().size, field);
    }
}
