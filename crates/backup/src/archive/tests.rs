use std::{fs, path::Path};

use super::*;

fn sample(dir: &Path, second: &str) -> Manifest {
    fs::write(dir.join(STORE_FILE), [7; 512]).unwrap();
    fs::write(dir.join(second), "some rows").unwrap();
    Manifest {
        format: FORMAT,
        files: Vec::from([STORE_FILE, second].map(|name| describe(dir, name).unwrap())),
        ..Manifest::default()
    }
}

#[tokio::test]
async fn every_truncation_and_a_wrong_hash_are_found() {
    let dir = tempfile::tempdir().unwrap();
    let (mut manifest, path) = (sample(dir.path(), "orders.db"), dir.path().join("file"));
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

#[tokio::test]
async fn file_outside_the_directory_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (inner, path) = (dir.path().join("inner"), dir.path().join("file"));
    fs::create_dir(&inner).unwrap();
    pack(&sample(&inner, "../orders.db"), &inner, &path).unwrap();
    let error = unpack(&path, Some(&inner)).await.unwrap_err();
    assert_eq!(
        error.root_cause().to_string(),
        r#"it names the file "../orders.db""#
    );
}

#[test]
fn header_keeps_sizes_above_8_gib() {
    for bytes in [0, (8 << 30) - 1, 8 << 30, u64::MAX] {
        assert_eq!(
            tar::size_of(&tar::header("a", bytes, 0), "a").unwrap(),
            bytes
        );
    }
}
