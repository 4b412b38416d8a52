//! Users in the store after a mistake: a recovery brings back whole users, and no id is given out twice.

use std::{cell::Cell, path::Path, thread};

use framework::{free_port, http_request_with};
use serde_json::json;

use crate::{
    RunningProgram,
    member::{Member, succeed},
    mistakes::{command, revision},
    output, stderr, wait_until,
};

/// Y8, Y10.
#[test]
fn deletion_of_the_users_is_reported_and_repeats_no_id() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    let reports = || run("etcdctl get /observe/v1/ --prefix");

    let backup = "backup --backup-interval off --backup-reserve 1MiB";
    let (_services, gateway) = start_services(&member, dir.path(), backup);
    wait_until("the backup service runs", || {
        reports().contains("/instances/")
    });

    // A request that deletes the only user is no mistake.
    let first = wait_for_new_user(&gateway, "a@example.com");
    assert_eq!(send(&gateway, "DELETE", first, ""), 204);

    let lost = ["a@example.com", ""].map(|email| wait_for_new_user(&gateway, email));
    let mistake = revision(&run("etcdctl del /users/ --prefix -w json"));
    wait_until("the deletion is reported", || {
        reports().contains(&format!("/deletions/{mistake}/"))
    });
    assert_eq!(reports().matches("/deletions/").count(), 1);

    let later = wait_for_new_user(&gateway, "");
    assert!(later > lost[1], "{later} after {lost:?}");
    run(&format!("backup recover --undo {mistake} --apply"));
    for id in [lost[0], lost[1], later] {
        assert_eq!(send(&gateway, "GET", id, ""), 200);
    }
}

/// Y14.
#[test]
fn recovery_brings_back_whole_users_or_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    let run = |line: &str| succeed(&mut command(&member, dir.path(), line));
    let (_services, gateway) = start_services(&member, dir.path(), "");
    let set_address = |id, email| {
        assert_eq!(
            send(&gateway, "PATCH", id, &json!({"email": email}).to_string()),
            200
        );
    };

    let ada = wait_for_new_user(&gateway, "info@example.com");
    run("etcdctl snapshot save monday.db");
    set_address(ada, "ada@example.com");
    let bob = wait_for_new_user(&gateway, "Info@example.com");

    let before = run("etcdctl get /users/ --prefix --keys-only -w json");
    let recover = "backup recover monday.db --prefix /users/ --apply";
    let refusal = stderr(&output(&mut command(&member, dir.path(), recover)));
    assert!(
        refusal.contains(&format!("the users {ada} and {bob} would both")),
        "{refusal}"
    );
    let after = run("etcdctl get /users/ --prefix --keys-only -w json");
    assert_eq!(
        after.split_once("kvs").unwrap().1,
        before.split_once("kvs").unwrap().1
    );

    // The key of one user is enough, because the addresses follow from the users.
    set_address(bob, "bob@example.com");
    run(&format!(
        "backup recover monday.db --prefix /users/v1/default/ids/{ada:019} --apply"
    ));
    assert_eq!(create_user(&gateway, "info@example.com"), Err(Some(409)));
    assert_eq!(create_user(&gateway, "bob@example.com"), Err(Some(409)));
    create_user(&gateway, "ada@example.com").unwrap();
}

/// Starts a gateway, a user service and `further` on the store of this member. Returns the gateway's address
/// too.
fn start_services(member: &Member, dir: &Path, further: &str) -> (RunningProgram, String) {
    let gateway = format!("127.0.0.1:{}", free_port());
    let line = format!(
        "run gateway user {further} --gateway-listen {gateway} --gateway-built-in user \
         --user-database store: --user-listen 127.0.0.1:0"
    );
    let line = line.replace("  ", " ");
    let services = RunningProgram::start(&mut command(member, dir, &line));
    (services, gateway)
}

/// Waits until the services are ready to create a user, and returns its id.
fn wait_for_new_user(gateway: &str, email: &str) -> i64 {
    let id = Cell::new(None);
    wait_until("a user is created", || {
        // `wait_until` has a runtime of its own.
        let created =
            thread::scope(|scope| scope.spawn(|| create_user(gateway, email)).join().unwrap());
        id.set(created.ok());
        created.is_ok()
    });
    id.get().unwrap()
}

/// Returns the id of the user, or the status of the response if there is one.
fn create_user(gateway: &str, email: &str) -> Result<i64, Option<u16>> {
    let user = json!({"name": "Ann", "email": email}).to_string();
    match request(gateway, "POST", "/users", &user).ok_or(None)? {
        (201, body) => {
            let created: serde_json::Value = serde_json::from_str(&body).unwrap();
            Ok(created["data"]["id"].as_i64().unwrap())
        }
        (status, _) => Err(Some(status)),
    }
}

/// The status of a request for one user.
fn send(gateway: &str, method: &str, id: i64, json: &str) -> u16 {
    request(gateway, method, &format!("/users/{id}"), json)
        .unwrap()
        .0
}

/// The status and the body, if there is a response.
#[tokio::main(flavor = "current_thread")]
async fn request(address: &str, method: &str, path: &str, json: &str) -> Option<(u16, String)> {
    let headers = [("content-type", "application/json")];
    let response = http_request_with(address, method, path, &headers, json)
        .await
        .ok()?;
    Some((response.status, response.body))
}
