//! No mistake, recovery or restore gives a new user the id of an old one.

use std::{cell::Cell, thread};

use framework::{free_port, http_request_with};
use rand::{Rng, SeedableRng, rngs::SmallRng};

use crate::{
    RunningProgram,
    member::{Member, succeed},
    mistakes::{command, revision},
    output, stderr, wait_until,
};

const COUNTER: &str = "/users/v1/default/last-id";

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
    create_first_user(&gateway);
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

    // The history knows the ids that a backup lacks.
    run("etcdctl snapshot save monday.db");
    assert_eq!(create_user(&gateway), Ok(last_id + 2));
    run("etcdctl del /users/ --prefix");
    run("backup recover monday.db --prefix /users/ --apply");
    assert_eq!(create_user(&gateway), Ok(last_id + 3));

    // It also knows the ids between two deletions.
    run("etcdctl del /users/ --prefix");
    run("backup recover monday.db --prefix /users/ --apply");
    assert_eq!(create_user(&gateway), Ok(last_id + 4));

    let mistake = revision(&run("etcdctl del /users/v1/default/ids/ --prefix -w json"));
    wait_until("the deletion of only the records is reported", || {
        run("etcdctl get /observe/v1/ --prefix").contains(&format!("/deletions/{mistake}/"))
    });
}

/// Y10. Whatever has happened between a backup and the deletion, the recovered counter covers all ids.
#[test]
fn recovered_counter_is_never_below_an_id_that_was_given_out() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    let counter = || version(&run(&format!("etcdctl get {COUNTER} -w json")));
    let take_id = || run(&format!("etcdctl put {COUNTER} "));
    let compact = || {
        let head = revision(&run("etcdctl put /shop/price 10 -w json"));
        run(&format!("etcdctl compact {head}"));
    };

    take_id();
    let service = "run user --user-database store: --user-listen 127.0.0.1:0";
    let _service = RunningProgram::start(&mut command(&member, dir.path(), service));
    wait_until("the user service has marked the counter", || {
        run("etcdctl lease list").contains("\n75736572")
    });

    run("etcdctl snapshot save monday.db");
    let mut rng = SmallRng::seed_from_u64(1);
    for round in 0..12 {
        for _ in 0..5 {
            match rng.random_range(0..8) {
                0 => compact(),
                1 => drop(run("etcdctl snapshot save monday.db")),
                _ => drop(take_id()),
            }
        }
        let highest = counter();

        run("etcdctl del /users/ --prefix");
        if rng.random_bool(0.6) {
            compact();
        }
        if rng.random_bool(0.4) {
            // A recovery is interrupted before it has raised the counter far enough.
            for _ in 1..highest.min(10) {
                run(&format!("etcdctl put {COUNTER} unfinished"));
            }
        }

        run("backup recover monday.db --prefix /users/ --apply");
        assert!(counter() >= highest, "round {round}");
        let value = run(&format!("etcdctl get {COUNTER} --print-value-only"));
        assert_eq!(value.trim(), "", "round {round}");
    }
}

/// Y10.
#[test]
fn recovery_into_another_store_needs_the_last_id() {
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| Member::new(dir.path(), name));
    let _members = [old.start(&[]), new.start(&[])];
    let take_id = format!("etcdctl put {COUNTER} ");
    for line in [&take_id, &take_id, "etcdctl put /shop/price 10"] {
        succeed(&mut command(&old, dir.path(), line));
    }
    let save = "etcdctl snapshot save monday.db";
    succeed(&mut command(&old, dir.path(), save));

    let run = |line: &str| succeed(&mut command(&new, dir.path(), line));
    // The new store's revisions overtake those of the backup.
    for _ in 0..5 {
        run("etcdctl put other 1");
    }
    run("etcdctl compact 6");

    let recover = "backup recover monday.db --apply --prefix";
    for (arguments, cause) in [
        ("/", "Add --last-user-id"),
        ("/ --last-user-id 1", "below the last id in the backup"),
        ("/ --last-user-id 20000000", "may be at most"),
        ("/shop/ --last-user-id 50", "has no effect"),
    ] {
        let line = format!("{recover} {arguments}");
        let refusal = output(&mut command(&new, dir.path(), &line));
        assert!(!refusal.status.success(), "{line}");
        assert!(stderr(&refusal).contains(cause), "{refusal:?}");
    }
    assert_eq!(run("etcdctl get / --prefix").trim(), "");

    for (given, expected) in [(50, 50), (300, 300), (40, 300)] {
        run(&format!("{recover} / --last-user-id {given}"));
        let counter = run(&format!("etcdctl get {COUNTER} -w json"));
        assert_eq!(version(&counter), expected);
    }
}

/// Y10. Other databases may still have the data of users who have signed up after the backup.
#[test]
fn restore_skips_the_ids_from_after_the_backup() {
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
            RunningProgram::start(services.env_remove("CATENA_ENDPOINTS"))
        };
        let stop = |mut services: RunningProgram| {
            services.signal("TERM");
            services.wait();
        };

        let services = start();
        create_first_user(&gateway);
        wait_until("the backup service runs", || {
            let instances = run("etcdctl get /observe/v1/ --prefix");
            instances.contains(r#""databases":["user"]"#)
                || (database == "store:" && instances.contains("/instances/"))
        });
        run("backup monday.tar.gz");
        let mut highest = create_user(&gateway).unwrap();
        stop(services);

        for attempt in [1, 2] {
            let line = format!("backup restore monday.tar.gz {settings} --attempt {attempt}");
            succeed(command(&member, dir.path(), &line).env_remove("CATENA_ENDPOINTS"));
            let services = start();
            let id = create_first_user(&gateway);
            assert!(id > highest, "{database}: {id} after {highest}");
            highest = id;
            stop(services);
        }
    }
}

/// The version of the key in a response of `etcdctl get -w json`.
fn version(json: &str) -> i64 {
    let response: serde_json::Value = serde_json::from_str(json).unwrap();
    response["kvs"][0]["version"].as_i64().unwrap()
}

/// Waits until the services are ready to create a user, and returns its id.
fn create_first_user(gateway: &str) -> i64 {
    let id = Cell::new(None);
    wait_until("the first user is created", || {
        // `wait_until` has a runtime of its own.
        let created = thread::scope(|scope| scope.spawn(|| create_user(gateway)).join().unwrap());
        id.set(created.ok());
        created.is_ok()
    });
    id.get().unwrap()
}

/// Returns the id of the user, or the status of the response if there is one.
#[tokio::main(flavor = "current_thread")]
async fn create_user(gateway: &str) -> Result<i64, Option<u16>> {
    let headers = [("content-type", "application/json")];
    let user = r#"{"name":"Ann","age":30}"#;
    let response = http_request_with(gateway, "POST", "/users", &headers, user).await;
    let response = response.map_err(|_no_response| None)?;
    let created = serde_json::from_str::<serde_json::Value>(&response.body).unwrap_or_default();
    created["data"]["id"].as_i64().ok_or(Some(response.status))
}
