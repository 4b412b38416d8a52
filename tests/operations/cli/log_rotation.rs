//! `--enable-log-rotation`.

use std::fs;

use crate::{
    member::{Member, READY},
    wait_until,
};

#[test]
fn full_log_file_is_rotated_and_compressed() {
    let dir = tempfile::tempdir().unwrap();
    let logs = tempfile::tempdir().unwrap();
    let log = logs.path().join("etcd.log");
    fs::write(&log, "old\n".repeat(1 << 18)).unwrap();

    let _running = Member::new(dir.path(), "a").start(&[
        &format!("--log-outputs={},stderr", log.display()),
        "--enable-log-rotation",
        r#"--log-rotation-config-json={"maxsize": 1, "compress": true}"#,
    ]);

    wait_until("there is a new file and a compressed backup", || {
        let entries = fs::read_dir(logs.path()).unwrap().flatten();
        let mut names: Vec<_> = entries.map(|entry| entry.file_name()).collect();
        names.sort();
        let is_compressed = names[0].to_string_lossy().ends_with(".log.gz");
        names.len() == 2 && is_compressed && fs::read_to_string(&log).unwrap().contains(READY)
    });
    assert!(fs::read_to_string(&log).unwrap().starts_with("{\"level\""));
}
