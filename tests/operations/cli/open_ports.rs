//! Ports that other machines can use without authentication.

use framework::free_port;

use crate::{catena, member::Member, output, stdout};

#[test]
fn member_warns_about_its_open_ports() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let mut running = crate::RunningProgram::start(member.command().args([
        format!("--listen-client-urls=http://0.0.0.0:{}", member.client_port),
        format!("--listen-peer-urls=http://0.0.0.0:{}", member.peer_port),
    ]));
    running.wait_for("the peer port has no authentication");
    running.wait_for("the client port has no authentication");

    // On Linux, this address reaches the member, and is no loopback address.
    let endpoints = format!("--endpoints=http://0.0.0.0:{}", member.client_port);
    let report = stdout(&output(catena().args(["doctor", "chat", &endpoints])));
    assert!(
        report.contains("whoever reaches http://0.0.0.0"),
        "{report}"
    );
}

#[test]
fn doctor_fails_for_a_member_with_an_open_port() {
    let dir = tempfile::tempdir().unwrap();
    for (host, is_open) in [("0.0.0.0", true), ("127.0.0.1", false)] {
        let port = free_port();
        let checked = output(catena().current_dir(dir.path()).args([
            "doctor",
            "chat",
            "--registry=embedded",
            &format!("--listen-client-urls=http://{host}:{port}"),
            &format!("--advertise-client-urls=http://127.0.0.1:{port}"),
        ]));
        let report = stdout(&checked);
        assert_eq!(report.contains("whoever reaches"), is_open, "{report}");
        assert!(!is_open || !checked.status.success(), "{report}");
    }
}
