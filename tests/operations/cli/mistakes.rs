//! A person's mistakes, and the commands that repair them.

use std::{fs, path::Path, process::Command};

use framework::{copy_dir, free_port, http_request_with};

use crate::{
    RunningProgram, STEP_TIMEOUT, catena,
    member::{Member, succeed},
    output, stderr, wait_until,
};

/// A command of `catena` for the store of this member. Spaces separate its arguments.
pub(crate) fn command(member: &Member, dir: &Path, line: &str) -> Command {
    let endpoint = format!("http://127.0.0.1:{}", member.client_port);
    let mut command = catena();
    command.current_dir(dir).args(line.split(' '));
    command.envs([
        ("CATENA_ENDPOINTS", &endpoint),
        ("ETCDCTL_ENDPOINTS", &endpoint),
    ]);
    command
}

/// The revision in a response of `etcdctl -w json`.
pub(crate) fn revision(json: &str) -> i64 {
    let response: serde_json::Value = serde_json::from_str(json).unwrap();
    response["header"]["revision"].as_i64().unwrap()
}

/// T2.
#[test]
fn name_of_a_deleted_account_needs_a_flag() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    fs::write(dir.path().join("password"), "secret").unwrap();
    let with_password = |line: &str| {
        let mut command = command(&member, dir.path(), line);
        command.stdin(fs::File::open(dir.path().join("password")).unwrap());
        command.output().unwrap()
    };

    for (line, is_accepted) in [
        ("ctl auth init auth.yaml", true),
        ("ctl auth revoke --subject ann", true),
        ("ctl auth put ann", true),
        ("ctl auth put ann", true),
        ("ctl auth rm ann", true),
        ("ctl auth put ann", false),
        ("ctl auth token ann --auth auth.yaml", false),
        ("ctl auth token ann --auth auth.yaml --reuse-name", true),
        ("ctl auth put ann --reuse-name", true),
        ("ctl auth put ann", true),
    ] {
        let output = with_password(line);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.success(), is_accepted, "{line}: {errors}");
        assert_eq!(errors.contains("add --reuse-name"), !is_accepted, "{line}");
    }
}

/// T4.
#[test]
fn restore_names_the_access_that_returns() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    let [client_url, peer_url] =
        [member.client_port, member.peer_port].map(|port| format!("http://127.0.0.1:{port}"));
    let settings = format!(
        "backup --registry embedded --state-dir state --listen-client-urls {client_url} \
         --advertise-client-urls {client_url} --listen-peer-urls {peer_url} \
         --initial-advertise-peer-urls {peer_url} --initial-cluster default={peer_url} \
         --backup-listen 127.0.0.1:0 --backup-interval off --backup-reserve 1MiB"
    );
    let on_machine = |line: &str| {
        let mut command = command(&member, dir.path(), &format!("{line} {settings}"));
        command.env_remove("CATENA_ENDPOINTS");
        command
    };
    let restore = || {
        let restored = output(&mut on_machine("backup restore monday.tar.gz"));
        assert!(restored.status.success(), "{}", stderr(&restored));
        stderr(&restored)
    };

    let mut services = RunningProgram::start(&mut on_machine("run"));
    wait_until("the backup service runs", || {
        let listed = output(&mut command(
            &member,
            dir.path(),
            "etcdctl get /observe/v1/ --prefix",
        ));
        String::from_utf8_lossy(&listed.stdout).contains("/instances/")
    });
    run(r#"etcdctl put /auth/v1/default/accounts/mallory {"password":"","scopes":[]}"#);
    run("ctl auth revoke --subject earlier");
    run("backup monday.tar.gz");
    run("ctl auth rm mallory");
    run("ctl auth revoke --subject contractor");
    services.signal("TERM");
    services.wait();

    let warning = restore();
    for expected in [
        "ctl auth rm mallory",
        "ctl auth revoke --subject contractor",
    ] {
        assert!(warning.contains(expected), "{warning}");
    }
    assert!(!warning.contains("earlier"), "{warning}");

    for file in fs::read_dir(dir.path().join("state/data/member/snap")).unwrap() {
        fs::write(file.unwrap().path(), "damaged").unwrap();
    }
    let warning = restore();
    assert!(warning.contains("the old data cannot be read"), "{warning}");
}

/// Y7.
#[test]
fn deletion_of_all_keys_is_undone() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    let value = |key: &str| run(&format!("etcdctl get {key} --print-value-only"));

    for version in ["one", "two"] {
        fs::write(dir.path().join("a.yaml"), format!("name: {version}")).unwrap();
        run("ctl config put shop a.yaml a.yaml");
    }
    let granted = run("etcdctl lease grant 600");
    let lease = granted.split(' ').nth(1).unwrap();
    run(&format!("etcdctl put /shop/instance up --lease {lease}"));
    run("etcdctl put /shop/price 10");
    run("etcdctl put /shop/stock 5");
    run("ctl auth revoke --subject ann");
    let revocations = run("etcdctl get /auth/v1/default/revoked/ --prefix");
    assert_ne!(revocations.trim(), "");

    let mistake = revision(&run("etcdctl del / --prefix -w json"));
    run("etcdctl put /shop/stock 4");
    let undo = format!("backup recover --undo {mistake}");
    assert!(run(&undo).contains("create  /shop/price"));
    assert_eq!(value("/shop/price"), "");

    run(&format!("{undo} --apply"));
    assert_eq!(
        ["/shop/price", "/shop/stock", "/shop/instance"].map(value),
        ["10\n", "4\n", ""]
    );
    assert_eq!(
        run("etcdctl get /auth/v1/default/revoked/ --prefix"),
        revocations
    );
    assert_eq!(run("ctl config get shop a.yaml").trim(), "name: two");
    assert_eq!(run("ctl config history shop a.yaml").lines().count(), 1 + 3);

    run(&format!("{undo} --prefix /shop/ --leased --apply"));
    assert!(run(&format!("etcdctl lease timetolive {lease} --keys")).contains("/shop/instance"));
    assert!(run(&format!("{undo} --apply")).contains("there is nothing to change"));
}

/// Y8.
#[test]
fn each_deleted_root_is_written_again_or_reported() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    let status = || output(&mut command(&member, dir.path(), "status"));
    let values = |prefix: &str| run(&format!("etcdctl get {prefix} --prefix"));

    let services = "run user backup --user-listen 127.0.0.1:0 --backup-interval off \
                    --backup-reserve 1MiB --state-dir state";
    let _services = RunningProgram::start(&mut command(&member, dir.path(), services));
    let is_running = || {
        values("/registry/v1/").contains("/user/")
            && values("/config-listener/v1/").contains("/user/")
            && values("/databases/v1/").contains("/user/")
            && values("/observe/v1/").contains("/instances/")
    };
    wait_until("the services run", is_running);
    run("backup first.tar.gz");
    let secret = values("/backup/v1/default/key");

    // Most roots are empty in this small system.
    let mut mistakes = Vec::new();
    for root in catena::key_roots() {
        // The deletion of this root would take the earlier reports with it.
        if root.prefix == "/observe/v1/" {
            undo_reported(&member, dir.path(), &mut mistakes);
        }

        let filler = root.prefix_in("default") + "filler-";
        run(&format!("etcdctl put {filler}1 a"));
        run(&format!("etcdctl put {filler}2 b"));
        let deletion = run(&format!("etcdctl del {} --prefix -w json", root.prefix));
        if !root.is_expendable {
            mistakes.push((revision(&deletion), filler));
        }
    }
    undo_reported(&member, dir.path(), &mut mistakes);

    wait_until("the services have written their keys again", is_running);
    wait_until("the status passes", || status().status.success());

    // Unlike `ctl config rm`, this leaves the description of the only document.
    run("etcdctl del /config/v1/default/filler-1");
    run("etcdctl del /config/v1/default/filler-2");
    fs::write(dir.path().join("a.yaml"), "name: one").unwrap();
    run("ctl config put shop a.yaml a.yaml");
    let mistake = revision(&run("etcdctl del /config/ --prefix -w json"));
    wait_until("the status fails", || !status().status.success());
    let incomplete = output(&mut command(&member, dir.path(), "backup lacking.tar.gz"));
    assert!(
        stderr(&incomplete).contains(&format!("revision {mistake}")),
        "{incomplete:?}"
    );
    run(&format!("backup recover --undo {mistake} --apply"));

    assert!(status().status.success());
    assert_eq!(values("/backup/v1/default/key"), secret);
    assert!(run("backup second.tar.gz").contains("users.db"));
}

/// Waits until `catena status` names each revision, and undoes it. Each has deleted keys with a prefix.
fn undo_reported(member: &Member, dir: &Path, mistakes: &mut Vec<(i64, String)>) {
    let run = |line: &str| succeed(&mut command(member, dir, line));
    for (mistake, prefix) in mistakes.drain(..) {
        let undo = format!("backup recover --undo {mistake}");
        wait_until(&format!("the status names {prefix}"), || {
            let status = output(&mut command(member, dir, "status"));
            let text = String::from_utf8_lossy(&status.stdout);
            !status.status.success() && text.contains(&format!("`catena {undo}`"))
        });

        run(&format!("{undo} --apply"));
        let value = run(&format!("etcdctl get {prefix}2 --print-value-only"));
        assert_eq!(value, "b\n", "{prefix}");
    }
}

#[test]
fn backups_outlast_a_compaction_and_their_secret_can_be_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    run("etcdctl put /shop/price 10");

    let address = format!("127.0.0.1:{}", free_port());
    let service =
        format!("run backup --backup-listen {address} --backup-dir backups --backup-reserve 1MiB");
    let _service = RunningProgram::start(&mut command(&member, dir.path(), &service));
    wait_until("the first backup is saved", || {
        dir.path().join("backups/latest.tar.gz").exists()
    });

    let mistake = revision(&run("etcdctl del /shop/ --prefix -w json"));
    run(&format!("etcdctl compact {mistake}"));
    wait_until("the refusal names the backup", || {
        let undo = format!("backup recover --undo {mistake}");
        let refusal = stderr(&output(&mut command(&member, dir.path(), &undo)));
        assert!(refusal.contains("is compacted"), "{refusal}");
        refusal.contains("backups/catena-")
    });

    run("backup first.tar.gz");
    let secret = run("etcdctl get /backup/v1/default/key --print-value-only");
    wait_for_download_status(&address, secret.trim(), 404);
    let mistake = revision(&run("etcdctl del /backup/ --prefix -w json"));
    wait_until("the deletion is reported", || {
        run("etcdctl get /observe/v1/ --prefix").contains(&format!("/deletions/{mistake}/"))
    });
    run("ctl auth replace-secrets");
    run(&format!("backup recover --undo {mistake} --apply"));
    wait_for_download_status(&address, secret.trim(), 403);

    let second = output(&mut command(&member, dir.path(), "backup second.tar.gz"));
    assert!(
        second.status.success() && !stderr(&second).contains("cannot"),
        "{second:?}"
    );
}

/// Y8.
#[test]
fn deletion_in_a_full_store_is_reported_after_the_compaction() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&["--quota-backend-bytes=4194304"]);
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    run("ctl auth replace-secrets");

    let service =
        "run backup --backup-listen 127.0.0.1:0 --backup-interval off --backup-reserve 1MiB";
    let mut service = RunningProgram::start(&mut command(&member, dir.path(), service));
    wait_until("the backup service runs", || {
        run("etcdctl get /observe/v1/ --prefix").contains("/instances/")
    });

    let large_put = format!("etcdctl put /filler {}", "x".repeat(100_000));
    wait_until("the store is full", || {
        let put = output(&mut command(&member, dir.path(), &large_put));
        stderr(&put).contains("database space exceeded")
    });
    let mistake = revision(&run("etcdctl del /backup/ --prefix -w json"));
    service.wait_for("somebody has deleted keys");

    let last = revision(&run("etcdctl del /filler -w json"));
    run(&format!("etcdctl compact {last} --physical"));
    run("etcdctl defrag --command-timeout=60s");
    run("etcdctl alarm disarm");
    wait_until("the deletion is reported", || {
        run("etcdctl get /observe/v1/ --prefix").contains(&format!("/deletions/{mistake}/"))
    });
}

/// D6.
#[test]
fn old_database_is_not_saved_and_a_restore_repairs_it() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    let status = || output(&mut command(&member, dir.path(), "status"));
    let progress = || run("etcdctl get /databases/v1/default/user/progress");

    let settings = format!(
        "user backup --user-listen 127.0.0.1:0 --backup-listen 127.0.0.1:{} --backup-interval off \
         --backup-reserve 1MiB --state-dir state",
        free_port()
    );
    let start = || {
        RunningProgram::start(&mut command(
            &member,
            dir.path(),
            &format!("run {settings}"),
        ))
    };
    let stop = |mut services: RunningProgram| {
        services.signal("TERM");
        services.wait();
    };
    let serve_and_save = |file: &str| {
        let earlier = progress();
        let services = start();
        wait_until("the database is served", || progress() != earlier);
        wait_until("the backup service has the database", || {
            run("etcdctl get /observe/v1/ --prefix").contains(r#""databases":["user"]"#)
        });
        assert!(run(&format!("backup {file}")).contains("users.db"));
        stop(services);
    };

    let [state, snapshot] = ["state", "snapshot"].map(|name| dir.path().join(name));
    let put_back_and_expect_refusal = || {
        // As on a disk that is put back, the file keeps its inode.
        copy_dir(&snapshot, &state).unwrap();

        let services = start();
        wait_until("the status names the database", || {
            String::from_utf8_lossy(&status().stdout).contains("neither served nor saved: user")
        });
        assert!(!status().status.success());
        let backup = output(&mut command(&member, dir.path(), "backup ."));
        assert!(stderr(&backup).contains("INCOMPLETE"), "{backup:?}");
        stop(services);
    };

    serve_and_save("first.tar.gz");
    copy_dir(&state, &snapshot).unwrap();
    serve_and_save("second.tar.gz");
    put_back_and_expect_refusal();

    // A restore is a decision, so even a backup that lacks changes is served, but only once.
    run(&format!(
        "backup restore first.tar.gz {settings} --databases-only"
    ));
    copy_dir(&state, &snapshot).unwrap();
    serve_and_save("third.tar.gz");
    put_back_and_expect_refusal();
}

#[test]
fn secret_that_was_overwritten_by_hand_returns() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    run("ctl auth replace-secrets");
    let secret = run("etcdctl get /backup/v1/default/key");

    let mistake = revision(&run("etcdctl put /backup/v1/default/key oops -w json"));
    run(&format!("backup recover --undo {mistake} --apply"));
    assert_eq!(run("etcdctl get /backup/v1/default/key"), secret);
}

#[test]
fn keys_are_recovered_from_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    run("etcdctl put /shop/price 10");
    run("etcdctl snapshot save monday.db");
    run("etcdctl del /shop/price");

    run("backup recover monday.db --prefix /shop/ --apply");
    assert_eq!(run("etcdctl get /shop/price --print-value-only"), "10\n");
}

/// Asks for a file that does not exist, until the response has this status.
#[tokio::main(flavor = "current_thread")]
async fn wait_for_download_status(address: &str, secret: &str, status: u16) {
    let headers = [("catena-backup-key", secret)];
    let has_status = async || {
        let response = http_request_with(address, "GET", "/v1/files/none/1", &headers, "").await;
        response.ok().filter(|response| response.status == status)
    };
    framework::wait_until("the response has the status", STEP_TIMEOUT, has_status)
        .await
        .unwrap();
}
