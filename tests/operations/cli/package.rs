//! `cluster/package/build`: the archive and the Debian packages.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

use super::{output, stderr, stdout, under_name};

/// Builds the packages from the program of this test, as a user whose new files are private.
/// Compresses them less than published ones, to save time.
fn build() -> PathBuf {
    let root = framework::root();
    let built = output(
        Command::new("sh")
            .args(["-c", "umask 077 && exec \"$0\" \"$1\""])
            .arg(root.join("cluster/package/build"))
            .arg(framework::catena_binary())
            .env("GZIP", "-1")
            .env("DPKG_DEB_COMPRESSOR_LEVEL", "1"),
    );
    assert!(built.status.success(), "{}", stderr(&built));
    root.join("target/package")
}

/// The only file in `dir` whose name begins and ends like this.
fn find(dir: &Path, begin: &str, end: &str) -> PathBuf {
    let entries = fs::read_dir(dir).unwrap();
    let mut found = entries.map(|entry| entry.unwrap()).filter(|entry| {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        name.starts_with(begin) && name.ends_with(end)
    });
    let path = found.next().unwrap().path();
    assert!(found.next().is_none(), "{begin}…{end} is ambiguous");
    path
}

/// Checks that the links in the directory `names` start the program under the names of etcd's
/// programs.
fn check_names(names: &Path) {
    for (name, argument, answer) in [
        ("etcd", "--version", "etcd Version: "),
        ("etcdutl", "version", "etcdutl version: "),
        ("etcdctl", "version", "etcdctl version: "),
    ] {
        let run = output(under_name(&names.join(name)).arg(argument));
        assert!(stdout(&run).starts_with(answer), "{name}: {}", stdout(&run));
    }
}

#[test]
fn packages_contain_the_program_under_all_names() {
    let packages = build();
    let dir = tempfile::tempdir().unwrap();

    let archive = find(&packages, "catena-", ".tar.gz");
    let unpacked = output(
        Command::new("tar")
            .args(["--strip-components=1", "-xpzf"])
            .arg(archive)
            .arg("-C")
            .arg(dir.path()),
    );
    assert!(unpacked.status.success(), "{}", stderr(&unpacked));
    check_names(&dir.path().join("etcd-names"));
    for file in [
        "share/man/man1/catena-server.1.gz",
        "share/bash-completion/completions/catena",
        "lib/systemd/system/catena.service",
    ] {
        assert!(dir.path().join(file).exists(), "{file} is missing");
    }
    let share = fs::metadata(dir.path().join("share")).unwrap();
    assert_eq!(share.permissions().mode() & 0o777, 0o755);

    // Other systems than Debian may lack this program; then only the archive is built.
    if Command::new("dpkg-deb").arg("--version").output().is_err() {
        return;
    }
    let root = dir.path().join("debian");
    for package in ["catena_", "catena-etcd-names_"] {
        let package = find(&packages, package, ".deb");
        let unpacked = output(Command::new("dpkg-deb").arg("-x").arg(package).arg(&root));
        assert!(unpacked.status.success(), "{}", stderr(&unpacked));
    }
    check_names(&root.join("usr/bin"));
    let unit = fs::read_to_string(root.join("lib/systemd/system/catena.service")).unwrap();
    assert!(unit.contains("ExecStart=/usr/bin/catena server"), "{unit}");
    assert!(root.join("etc/catena/catena.yml").exists());
    let control = dir.path().join("control");
    let package = find(&packages, "catena_", ".deb");
    let unpacked = output(
        Command::new("dpkg-deb")
            .arg("-e")
            .arg(package)
            .arg(&control),
    );
    assert!(unpacked.status.success(), "{}", stderr(&unpacked));
    let fields = fs::read_to_string(control.join("control")).unwrap();
    let depends = fields.lines().find(|line| line.starts_with("Depends:"));
    assert!(depends.unwrap().contains("ca-certificates"), "{fields}");
    for script in ["postinst", "prerm"] {
        assert!(control.join(script).exists(), "{script} is missing");
    }
}
