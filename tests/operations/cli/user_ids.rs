//! No mistake, recovery or restore gives a new user the id of an old one.

use std::{cell::Cell, fs, net::TcpStream, path::Path, thread};

use framework::{free_port, http_request_with};
use rand::{Rng, SeedableRng, rngs::SmallRng};

use crate::{
    RunningProgram,
    member::{Member, succeed},
    mistakes::{command, revision},
    output, stderr, stdout, wait_until,
};

const COUNTER: &str = "/users/v1/default/last-id";

const GAP_MIN: i64 = 10_000_000_000;

/// Y8, Y10.
#[test]
fn new_user_never_gets_the_id_of_a_deleted_one() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));

    let gateway = format!("127.0.0.1:{}", free_port());
    let services = format!(
        "run gateway user backup --gateway-listen {gateway} --user-database store: \
         --user-listen 127.0.0.1:0 --backup-interval off --backup-reserve 1MiB"
    );
    let _services = RunningProgram::start(&mut command(&member, dir.path(), &services));
    wait_for_new_user(&gateway);
    wait_until("the backup service runs", || {
        run("etcdctl get /observe/v1/ --prefix").contains("/instances/")
    });
    let last_id = create_user(&gateway).unwrap();
    run(&format!("etcdctl del /users/v1/default/ids/{last_id:019}"));

    let mistake = revision(&run("etcdctl del /users/ --prefix -w json"));
    assert_eq!(create_user(&gateway), Err(Some(503)));
    wait_until("the deletion is reported", || {
        run("etcdctl get /observe/v1/ --prefix").contains("/deletions/")
    });
    let backup = output(&mut command(&member, dir.path(), "backup lacking.tar.gz"));
    assert!(stderr(&backup).contains("INCOMPLETE"), "{backup:?}");

    run(&format!("backup recover --undo {mistake} --apply"));
    assert_eq!(create_user(&gateway), Ok(last_id + 1));

    // A counter that has survived goes on without a gap.
    run("etcdctl snapshot save monday.db");
    assert_eq!(create_user(&gateway), Ok(last_id + 2));
    run("etcdctl del /users/v1/default/ids/0000000000000000001");
    run("backup recover monday.db --prefix /users/ --apply");
    assert_eq!(create_user(&gateway), Ok(last_id + 3));

    // A backup lacks the later ids. The same command then has nothing left to do.
    run("etcdctl del /users/ --prefix");
    let recover = "backup recover monday.db --prefix /users/ --apply";
    assert!(run(recover).contains(&format!("replace {COUNTER}")));
    assert!(run(&format!("etcdctl get {COUNTER}")).contains("offset "));
    let after_gap = create_user(&gateway).unwrap();
    assert!(after_gap > GAP_MIN, "{after_gap}");
    assert!(run(recover).contains("nothing to change"));
    assert_eq!(create_user(&gateway), Ok(after_gap + 1));

    let mistake = revision(&run("etcdctl del /users/v1/default/ids/ --prefix -w json"));
    wait_until("the deletion of only the records is reported", || {
        run("etcdctl get /observe/v1/ --prefix").contains(&format!("/deletions/{mistake}/"))
    });
}

/// Y10. Whatever is deleted, undone and recovered, no id is given out twice.
#[test]
fn no_id_is_given_twice_across_undos_and_recoveries() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    let write = |line: &str| revision(&run(&format!("etcdctl {line} -w json")));

    let (mut _services, mut gateway) = start_services(&member, dir.path());
    let mut ids = GivenIds::default();
    ids.add_user(&gateway);
    run("etcdctl snapshot save monday.db");

    let mut rng = SmallRng::seed_from_u64(1);
    let mut mistakes = Vec::new();
    for _ in 0..24 {
        let start = write("put /shop/price 10");
        for _ in 0..rng.random_range(1..4) {
            ids.add_user(&gateway);
            if rng.random_bool(0.2) {
                run("etcdctl snapshot save monday.db");
            }
        }

        let mistake = if rng.random_bool(0.7) {
            write("del /users/ --prefix")
        } else {
            write(&format!("put {COUNTER} 5"))
        };
        mistakes.push(mistake);
        assert_eq!(create_user(&gateway), Err(Some(503)));
        if rng.random_bool(0.2) {
            // A recovery is interrupted.
            write(&format!("put {COUNTER} unfinished"));
        }

        let source = match rng.random_range(0..5) {
            0 => format!("--undo {mistake}"),
            1 => format!("--undo {start}-{mistake}"),
            2 => format!("--undo {}", mistakes[0]),
            3 => "monday.db".to_owned(),
            _ => {
                run(&format!("etcdctl compact {mistake}"));
                mistakes.clear();
                "monday.db".to_owned()
            }
        };
        run(&format!("backup recover {source} --prefix /users/ --apply"));

        // A running service remembers its last id, and would make up for a counter that is too low.
        (_services, gateway) = start_services(&member, dir.path());
        ids.add_user(&gateway);
    }
}

/// Y10. The new store has the same keys as the backup, and even more users, but not the old store's ids.
#[test]
fn recovery_into_another_store_leaves_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| Member::new(dir.path(), name));
    let _members = [old.start(&[]), new.start(&[])];
    let take_id = format!("etcdctl put {COUNTER} ");
    let add_user = "etcdctl put /users/v1/default/ids/0000000000000000001 ";

    for line in [
        &take_id,
        "etcdctl put /shop/price 10",
        add_user,
        &take_id,
        "etcdctl snapshot save monday.db",
    ] {
        succeed(&mut command(&old, dir.path(), line));
    }
    for line in [
        &take_id,
        add_user,
        &take_id,
        &take_id,
        "backup recover monday.db --prefix /users/ --apply",
    ] {
        succeed(&mut command(&new, dir.path(), line));
    }

    let (_services, gateway) = start_services(&new, dir.path());
    assert!(wait_for_new_user(&gateway) > GAP_MIN);
}

/// Y10. The store's limit for a transaction interrupts the recovery.
#[test]
fn new_store_refuses_users_until_its_recovery_has_finished() {
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| Member::new(dir.path(), name));
    let _members = [old.start(&[]), new.start(&["--max-txn-ops=4"])];

    let (_old_services, gateway) = start_services(&old, dir.path());
    for _ in 0..5 {
        wait_for_new_user(&gateway);
    }
    succeed(&mut command(
        &old,
        dir.path(),
        "etcdctl snapshot save monday.db",
    ));

    let recover = "backup recover monday.db --prefix /users/ --apply";
    let interrupted = output(&mut command(&new, dir.path(), recover));
    assert!(
        stderr(&interrupted).contains("stopped after"),
        "{interrupted:?}"
    );

    let (_new_services, gateway) = start_services(&new, dir.path());
    wait_until("the gateway answers", || {
        TcpStream::connect(&gateway).is_ok()
    });
    assert_eq!(create_user(&gateway), Err(Some(503)));
    let counter = format!("etcdctl get {COUNTER} --print-value-only");
    assert_eq!(
        succeed(&mut command(&new, dir.path(), &counter)).trim(),
        "being recovered"
    );
}

/// Y10. Other databases may still have the data of users who have signed up after the backup.
#[test]
fn no_id_is_given_twice_across_restores() {
    for database in ["store:", "sqlite:users.db"] {
        let dir = tempfile::tempdir().unwrap();
        let member = Member::new(dir.path(), "a");
        let run = |line: &str| succeed(&mut command(&member, dir.path(), line));

        let gateway = format!("127.0.0.1:{}", free_port());
        let peer_url = format!("http://127.0.0.1:{}", free_port());
        let client_url = format!("http://127.0.0.1:{}", member.client_port);
        let settings = format!(
            "gateway user backup --registry embedded --state-dir state --user-database {database} \
             --listen-client-urls {client_url} --advertise-client-urls {client_url} \
             --listen-peer-urls {peer_url} --initial-advertise-peer-urls {peer_url} \
             --initial-cluster default={peer_url} --gateway-listen {gateway} \
             --user-listen 127.0.0.1:0 --backup-listen 127.0.0.1:0 --backup-interval off \
             --backup-reserve 1MiB"
        );
        let start = || {
            let mut services = command(&member, dir.path(), &format!("run {settings}"));
            let services = RunningProgram::start(services.env_remove("CATENA_ENDPOINTS"));
            wait_until("the backup service runs", || {
                let list = "etcdctl get /observe/v1/ --prefix";
                let instances = stdout(&output(&mut command(&member, dir.path(), list)));
                instances.contains(r#""databases":["user"]"#)
                    || (database == "store:" && instances.contains("/instances/"))
            });
            services
        };
        // The machine is new, so nothing tells the restore of earlier attempts.
        let restore = |mut services: RunningProgram, backup: &str| {
            services.signal("TERM");
            services.wait();
            fs::remove_dir_all(dir.path().join("state")).unwrap();

            let line = format!("backup restore {backup} {settings}");
            succeed(command(&member, dir.path(), &line).env_remove("CATENA_ENDPOINTS"));
            start()
        };

        let mut ids = GivenIds::default();
        let mut services = start();
        run("backup empty.tar.gz");
        assert_eq!(ids.add_user(&gateway), 1);
        run("backup monday.tar.gz");
        assert_eq!(ids.add_user(&gateway), 2);

        for backup in ["monday.tar.gz", "empty.tar.gz"].repeat(2) {
            services = restore(services, backup);
            let id = ids.add_user(&gateway);
            assert!(id > GAP_MIN, "{database}, {backup}: {id}");
            assert_eq!(ids.add_user(&gateway), id + 1, "{database}, {backup}");
        }

        if database != "store:" {
            continue;
        }

        // A mistake changes the counter before any user has signed up in the restored store.
        for (mistake, is_undone) in [
            ("del /users/ --prefix".to_owned(), true),
            (format!("put {COUNTER} "), true),
            (format!("put {COUNTER} "), false),
        ] {
            services = restore(services, "monday.tar.gz");
            let mistake = revision(&run(&format!("etcdctl {mistake} -w json")));
            if is_undone {
                run(&format!("backup recover --undo {mistake} --apply"));
            } else {
                run("backup recover monday.tar.gz --prefix /users/ --apply");
            }
            assert!(ids.add_user(&gateway) > GAP_MIN);
        }
    }
}

/// Y10. The backup is from before the first start of the user service.
#[test]
fn new_sqlite_file_in_a_restored_store_begins_after_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));

    let running = member.start(&[]);
    run("etcdctl snapshot save monday.db");
    drop(running);
    fs::remove_dir_all(&member.data_dir).unwrap();
    run("restore monday.db --data-dir a --bump-revision 1000000000 --mark-compacted");
    let _member = member.start(&[]);

    let gateway = format!("127.0.0.1:{}", free_port());
    let line = format!("run gateway user --gateway-listen {gateway} --user-listen 127.0.0.1:0");
    let _services = RunningProgram::start(&mut command(&member, dir.path(), &line));
    assert!(wait_for_new_user(&gateway) > GAP_MIN);
}

/// Y10. Nothing in the snapshot shows that the store will have users, and its revision is not raised.
#[test]
fn snapshot_from_before_the_first_start_of_the_service_leaves_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));

    let mut ids = GivenIds::default();
    let mut add_first_user = |database: &str| {
        let gateway = format!("127.0.0.1:{}", free_port());
        let line = format!(
            "run gateway user --gateway-listen {gateway} --user-listen 127.0.0.1:0 --user-database {database}"
        );
        let _services = RunningProgram::start(&mut command(&member, dir.path(), &line));
        ids.add_user(&gateway)
    };

    let mut running = member.start(&[]);
    run("etcdctl snapshot save monday.db");
    assert_eq!(add_first_user("store:"), 1);

    for database in ["store:", "sqlite:users.db"] {
        drop(running);
        fs::remove_dir_all(&member.data_dir).unwrap();
        run("restore monday.db --data-dir a");

        // The service starts much later, after the member has done its part.
        running = member.start(&[]);
        run("etcdctl put a b");
        drop(running);
        running = member.start(&[]);
        assert!(add_first_user(database) > GAP_MIN, "{database}");
    }
}

/// Y10. etcd's own way to restore. Neither the member nor the services remember the later users.
#[test]
fn restore_of_a_snapshot_leaves_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));

    let mut ids = GivenIds::default();
    let mut running = member.start(&[]);
    let (mut services, mut gateway) = start_services(&member, dir.path());
    wait_until("the user service has started", || {
        run("etcdctl get /databases/ --prefix").contains("/user/store/remembered")
    });
    run("etcdctl snapshot save empty.db");
    ids.add_user(&gateway);
    run("etcdctl snapshot save monday.db");
    ids.add_user(&gateway);

    for arguments in [
        "monday.db",
        "empty.db",
        "monday.db --bump-revision 1000 --mark-compacted",
        "monday.db --bump-revision 1000000000 --mark-compacted",
    ] {
        drop((services, running));
        fs::remove_dir_all(&member.data_dir).unwrap();
        run(&format!("restore {arguments} --data-dir a"));
        running = member.start(&[]);
        (services, gateway) = start_services(&member, dir.path());

        let mut created = thread::scope(|scope| {
            let users = [(); 8].map(|()| scope.spawn(|| wait_for_new_user(&gateway)));
            users.map(|user| user.join().unwrap())
        });
        created.sort_unstable();
        assert!(created[0] > GAP_MIN, "{arguments}: {created:?}");
        assert!(
            created[7] - created[0] < GAP_MIN,
            "{arguments}: {created:?}"
        );
        for id in created {
            ids.add(id);
        }
    }
}

/// Y10. The file is copied back with other tools, so it agrees with the restored store.
#[test]
fn restore_of_a_snapshot_and_of_the_sql_database_leaves_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    let gateway = format!("127.0.0.1:{}", free_port());
    let line = format!("run gateway user --gateway-listen {gateway} --user-listen 127.0.0.1:0");

    let mut ids = GivenIds::default();
    let mut serve_a_sign_up = || {
        let mut services = RunningProgram::start(&mut command(&member, dir.path(), &line));
        let id = ids.add_user(&gateway);
        services.signal("TERM");
        services.wait();
        id
    };
    // On a busy machine, the service may stop before it has told the store that no ids need to be skipped.
    let next_id = |id: i64| {
        let listed = run(&format!(
            "etcdctl get {COUNTER}/incarnations --print-value-only"
        ));
        id + if listed.trim().is_empty() {
            1
        } else {
            1_000_001
        }
    };
    let copy = |from: &str, to: &str| fs::copy(dir.path().join(from), dir.path().join(to)).unwrap();

    let mut running = member.start(&[]);
    assert_eq!(serve_a_sign_up(), 1);
    run("etcdctl snapshot save monday.db");
    copy("users.db", "monday-users.db");
    assert_eq!(next_id(1), serve_a_sign_up());
    // The snapshots of release 0.6.0 lack this key.
    run(&format!("etcdctl del {COUNTER}"));
    run("etcdctl snapshot save unmarked.db");
    copy("users.db", "unmarked-users.db");

    let bump = " --bump-revision 1000000000 --mark-compacted";
    for (backup, flags) in [
        ("monday", ""),
        ("monday", bump),
        ("unmarked", ""),
        ("unmarked", bump),
    ] {
        let arguments = format!("{backup}.db{flags}");
        drop(running);
        fs::remove_dir_all(&member.data_dir).unwrap();
        run(&format!("restore {arguments} --data-dir a"));
        copy(&format!("{backup}-users.db"), "users.db");
        running = member.start(&[]);

        let id = serve_a_sign_up();
        assert!(id > GAP_MIN, "{arguments}: {id}");
        assert_eq!(next_id(id), serve_a_sign_up(), "{arguments}");
    }
}

/// Y10.
#[test]
fn member_that_was_behind_leaves_one_gap_in_its_forced_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let members = ["a", "b", "c"].map(|name| Member::new(dir.path(), name));
    let cluster = Member::initial_cluster(&members);
    let [lost, _, survivor] = &members;
    let [a, b, c] = members
        .each_ref()
        .map(|member| RunningProgram::start(member.command().arg(&cluster)));

    let mut ids = GivenIds::default();
    let (services, gateway) = start_services(lost, dir.path());
    ids.add_user(&gateway);
    // This read waits until the survivor has the first user.
    succeed(&mut survivor.etcdctl(&["get", COUNTER]));
    drop(c);
    ids.add_user(&gateway);
    drop((services, a, b));

    let audit = format!("--audit-log-dir={}", dir.path().join("audit").display());
    let flags = ["--force-new-cluster", &audit];
    let forced = survivor.start(&flags);
    let (_services, gateway) = start_services(survivor, dir.path());
    let after_gap = ids.add_user(&gateway);
    assert!(after_gap > GAP_MIN, "{after_gap}");

    // The forgotten flag has no effect.
    drop(forced);
    let _restarted = survivor.start(&flags);
    assert!(ids.add_user(&gateway) - after_gap < GAP_MIN);
    let records = succeed(&mut command(
        survivor,
        dir.path(),
        "ctl audit --json --limit 1000",
    ));
    assert_eq!(records.matches("force-new-cluster").count(), 1, "{records}");
}

/// Y10. An operator clears the alarms only after adding members, which know nothing of the loss.
#[test]
fn full_store_asks_for_its_gap_despite_the_alarm() {
    let dir = tempfile::tempdir().unwrap();
    let member = stopped_member_with_an_alarm(dir.path(), "NOSPACE");
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));

    let _member = member.start(&["--force-new-cluster"]);
    wait_until("the counter asks for a gap", || {
        run(&format!("etcdctl get {COUNTER} --print-value-only")).trim() == "gap"
    });
    assert!(run("etcdctl alarm list").contains("NOSPACE"));
}

/// Y10. This alarm refuses the member's own put too, and lasts through a restart.
#[test]
fn corrupt_store_asks_for_its_gap_before_the_first_put() {
    let dir = tempfile::tempdir().unwrap();
    let member = stopped_member_with_an_alarm(dir.path(), "CORRUPT");
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));

    drop(member.start(&["--force-new-cluster"]));
    let _member = member.start(&[]);
    run("etcdctl alarm disarm");
    let first_put = revision(&run("etcdctl put a b -w json"));

    let counter = format!("etcdctl get {COUNTER} --print-value-only --rev {first_put}");
    assert_eq!(run(&counter).trim(), "gap");
}

/// The store has a user.
fn stopped_member_with_an_alarm(dir: &Path, alarm: &str) -> Member {
    let member = Member::new(dir, "a");
    let _running = member.start(&[]);
    let (_services, gateway) = start_services(&member, dir);
    wait_for_new_user(&gateway);

    let address = format!("127.0.0.1:{}", member.client_port);
    let raise = format!(r#"{{"action":"ACTIVATE","memberID":"7","alarm":"{alarm}"}}"#);
    post(&address, "/v3/maintenance/alarm", &raise).unwrap();
    member
}

/// A store that only has the keys of other programs is restored as etcd restores it.
#[test]
fn restore_writes_nothing_to_a_store_without_users() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));

    let running = member.start(&[]);
    let saved = revision(&run("etcdctl put a b -w json"));
    run("etcdctl snapshot save monday.db");
    drop(running);
    fs::remove_dir_all(&member.data_dir).unwrap();
    run("restore monday.db --data-dir a");

    let _member = member.start(&[]);
    assert_eq!(revision(&run("etcdctl put a c -w json")), saved + 1);
    assert_eq!(run("etcdctl lease list").trim(), "found 0 leases");
}

/// All ids that users have got.
#[derive(Default)]
struct GivenIds(Vec<i64>);

impl GivenIds {
    /// Creates a user, whose id must be new.
    fn add_user(&mut self, gateway: &str) -> i64 {
        let id = wait_for_new_user(gateway);
        self.add(id);
        id
    }

    fn add(&mut self, id: i64) {
        assert!(!self.0.contains(&id), "{id} is in {:?}", self.0);
        self.0.push(id);
    }
}

/// Starts a gateway and a user service on the store of this member. Returns the gateway's address too.
fn start_services(member: &Member, dir: &Path) -> (RunningProgram, String) {
    let gateway = format!("127.0.0.1:{}", free_port());
    let line = format!(
        "run gateway user --gateway-listen {gateway} --gateway-built-in user --user-database store: \
         --user-listen 127.0.0.1:0"
    );
    let services = RunningProgram::start(&mut command(member, dir, &line));
    (services, gateway)
}

/// Waits until the services are ready to create a user, and returns its id.
fn wait_for_new_user(gateway: &str) -> i64 {
    let id = Cell::new(None);
    wait_until("a user is created", || {
        // `wait_until` has a runtime of its own.
        let created = thread::scope(|scope| scope.spawn(|| create_user(gateway)).join().unwrap());
        id.set(created.ok());
        created.is_ok()
    });
    id.get().unwrap()
}

/// Returns the id of the user, or the status of the response if there is one.
fn create_user(gateway: &str) -> Result<i64, Option<u16>> {
    let created = post(gateway, "/users", r#"{"name":"Ann","age":30}"#)?;
    Ok(created["data"]["id"].as_i64().unwrap())
}

/// Returns the body of a successful response, or else the status of the response if there is one.
#[tokio::main(flavor = "current_thread")]
async fn post(address: &str, path: &str, json: &str) -> Result<serde_json::Value, Option<u16>> {
    let headers = [("content-type", "application/json")];
    let response = http_request_with(address, "POST", path, &headers, json).await;
    let response = response.map_err(|_no_response| None)?;
    if response.status >= 300 {
        return Err(Some(response.status));
    }
    Ok(serde_json::from_str(&response.body).unwrap())
}
