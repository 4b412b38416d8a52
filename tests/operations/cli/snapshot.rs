//! `etcdutl` and `catena restore`.

use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use catena_runtime::{Disk, SystemDisk};
use catena_store::{
    backend::{Bucket, Change, Engine, View},
    bbolt::Writer,
};
use framework::free_port_range;

use crate::{
    RunningProgram, catena,
    member::{Member, succeed},
    output, stderr, stdout, under_name,
};

/// Creates a snapshot file with one key, `a`, written at revision 2.
fn file(dir: &Path) -> PathBuf {
    let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
    let backend = catena_store::backend::open(Engine::Memory, &disk, dir).unwrap();
    let revision = [&2u64.to_be_bytes()[..], b"_", &0u64.to_be_bytes()].concat();
    // KeyValue { key: "a", create_revision: 2, mod_revision: 2, version: 1, value: "1" }
    let record: &[u8] = b"\x0a\x01a\x10\x02\x18\x02\x20\x01\x2a\x011";
    let put = Change::Put(Bucket::Key, revision.into(), record.to_vec().into());
    backend.write(&[put]).unwrap();
    let view: Arc<dyn View> = Arc::from(backend.view().unwrap());
    let path = dir.join("snapshot.db");
    let mut out = std::fs::File::create(&path).unwrap();
    Writer::new(view).unwrap().write_to(&mut out).unwrap();
    path
}

/// The binary under the name `etcdutl`, with these arguments.
fn etcdutl(dir: &Path, args: &[&str]) -> Command {
    let link = dir.join("etcdutl");
    if !link.exists() {
        std::os::unix::fs::symlink(framework::catena_binary(), &link).unwrap();
    }
    let mut command = under_name(&link);
    command.args(args);
    command
}

#[test]
fn status_prints_the_contents_of_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let file = file(dir.path());
    let shown = output(etcdutl(dir.path(), &["snapshot", "status", "-w", "json"]).arg(&file));
    let shown: serde_json::Value = serde_json::from_str(&stdout(&shown)).unwrap();
    assert_eq!(
        (&shown["revision"], &shown["totalKey"]),
        (&2.into(), &1.into())
    );

    let table =
        output(etcdutl(dir.path(), &["snapshot", "status", "--write-out=table"]).arg(&file));
    assert!(
        stdout(&table).contains("│ REVISION │"),
        "{}",
        stdout(&table)
    );
}

#[test]
fn invalid_arguments_exit_with_the_code_of_etcdutl() {
    let dir = tempfile::tempdir().unwrap();
    let file = file(dir.path());
    let path = file.to_str().unwrap();
    for (args, code, message) in [
        (&["snapshot", "status"][..], 128, "<FILE>"),
        (&["snapshot", "status", "absent"], 1, "absent"),
        (
            &["snapshot", "status", path, "-w", "protobuf"],
            4,
            "not supported as output format",
        ),
        (
            &["snapshot", "restore", path, "--bump-revision=5"],
            128,
            "--mark-compacted required",
        ),
        (
            &["snapshot", "restore", path, "--name=b"],
            1,
            "couldn't find local name \"b\"",
        ),
        (&["snapshot", "restore", path, "--frob"], 1, "--frob"),
        (&["hashkv", path, "--rev=3"], 1, "future revision"),
        (&["defrag", "--data-dir=."], 1, "is not the data directory"),
        (&["migrate", "--data-dir", "d"], 1, "catena migrate"),
    ] {
        let refused = output(etcdutl(dir.path(), args).current_dir(dir.path()));
        assert_eq!(refused.status.code(), Some(code), "{args:?}");
        assert!(
            stderr(&refused).contains(message),
            "{args:?}: {}",
            stderr(&refused)
        );
    }
}

/// etcd's documentation writes flags like this.
#[test]
fn boolean_flags_can_have_a_value() {
    let dir = tempfile::tempdir().unwrap();
    let path = file(dir.path());
    // Without its hash, like a file from the data directory of an etcd.
    let mut bytes = std::fs::read(&path).unwrap();
    bytes.truncate(bytes.len() - 32);
    std::fs::write(&path, bytes).unwrap();

    for (flag, code) in [
        ("--skip-hash-check=false", 1),
        ("--skip-hash-check=true", 0),
    ] {
        let mut restore = etcdutl(dir.path(), &["snapshot", "restore", flag]);
        let restored = output(restore.arg(&path).current_dir(dir.path()));
        let message = stderr(&restored);
        assert_eq!(restored.status.code(), Some(code), "{flag}: {message}");
    }
}

/// The documentation of Kubernetes writes the command like this.
#[test]
fn flags_can_stand_before_the_command() {
    let dir = tempfile::tempdir().unwrap();
    let mut restore = etcdutl(dir.path(), &["--data-dir", "data", "snapshot", "restore"]);
    let restored = output(restore.arg(file(dir.path())).current_dir(dir.path()));
    assert!(restored.status.success(), "{}", stderr(&restored));
    assert!(dir.path().join("data/member/identity").exists());
}

#[test]
fn damaged_snapshot_leaves_no_usable_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    let path = file(dir.path());
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[5000] ^= 1;
    std::fs::write(&path, bytes).unwrap();

    let data = dir.path().join("data");
    let refused = output(
        catena()
            .arg("restore")
            .arg(&path)
            .arg("--data-dir")
            .arg(&data),
    );
    assert_eq!(refused.status.code(), Some(1));
    assert!(
        stderr(&refused).contains("expected sha256"),
        "{}",
        stderr(&refused)
    );
    assert!(!data.join("member").join("identity").exists());
}

#[test]
fn member_starts_from_a_restored_directory() {
    let dir = tempfile::tempdir().unwrap();
    let file = file(dir.path());
    let data = dir.path().join("data");
    let port = free_port_range(2);
    let (client, peer) = (
        format!("http://127.0.0.1:{port}"),
        format!("http://127.0.0.1:{}", port + 1),
    );
    let restore = || {
        let mut command = etcdutl(dir.path(), &["snapshot", "restore", "--name=a"]);
        command
            .arg(&file)
            .arg(format!("--data-dir={}", data.display()))
            .arg(format!("--initial-cluster=a={peer}"))
            .arg(format!("--initial-advertise-peer-urls={peer}"));
        output(&mut command)
    };
    let restored = restore();
    assert_eq!(restored.status.code(), Some(0), "{}", stderr(&restored));
    let again = restore();
    assert_eq!(again.status.code(), Some(1));
    let message = format!(
        "data-dir \"{}\" not empty or could not be read",
        data.display()
    );
    assert!(stderr(&again).contains(&message), "{}", stderr(&again));

    // The data directory says which cluster it is, so no flags for the initial cluster are needed.
    let mut command = catena();
    command
        .args([
            "server",
            "--name=a",
            "--heartbeat-interval=10",
            "--election-timeout=100",
        ])
        .arg(format!("--data-dir={}", data.display()))
        .arg(format!("--listen-client-urls={client}"))
        .arg(format!("--advertise-client-urls={client}"))
        .arg(format!("--listen-peer-urls={peer}"));
    let mut running = RunningProgram::start(&mut command);
    running.wait_for("server has already been initialized");
    running.wait_for("ready to serve client requests");
}

#[test]
fn completion_knows_the_commands() {
    let dir = tempfile::tempdir().unwrap();
    let script = succeed(&mut etcdutl(dir.path(), &["completion", "bash"]));
    assert!(script.contains("complete -F _etcdutl") && script.contains("hashkv"));
}

#[test]
fn defragmented_directory_and_snapshot_have_the_hash_of_the_member() {
    for engine in ["--storage-engine=redb", "--storage-engine=sled"] {
        let dir = tempfile::tempdir().unwrap();
        let member = Member::new(dir.path(), "a");
        let mut running = member.start(&[engine]);
        let etcdctl = |line: &str| {
            let arguments: Vec<_> = line.split(' ').collect();
            succeed(member.etcdctl(&arguments).current_dir(dir.path()))
        };
        let utility = |line: &str| {
            let mut command = etcdutl(dir.path(), &line.split(' ').collect::<Vec<_>>());
            command.current_dir(dir.path());
            command
        };
        for line in ["put k 1", "put k 2", "put k 3", "compaction 3 --physical"] {
            etcdctl(line);
        }
        etcdctl("snapshot save backup.db");
        let status = etcdctl("endpoint hashkv");
        let hash = format!("{}, 4, 3\n", status.split(", ").nth(1).unwrap());
        assert_eq!(succeed(&mut utility("hashkv backup.db")), hash);
        let refused = stderr(&output(&mut utility("defrag --data-dir a --timeout 1ms")));
        assert!(refused.contains("in use by another process"), "{refused}");

        running.signal("TERM");
        running.wait();
        let log = stderr(&output(&mut utility("defrag --data-dir a")));
        assert!(log.contains("finished defragmenting directory"), "{log}");
        assert_eq!(succeed(&mut utility("hashkv a")), hash);
        let _restarted = member.start(&[engine]);
        assert_eq!(etcdctl("get k"), "k\n3\n");
    }
}
