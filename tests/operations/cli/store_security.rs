//! What the commands say about the certificates and the users of the store.

use std::{fs, path::Path, process::Command};

use framework::free_port;

use crate::{
    RunningProgram, catena,
    member::{Member, READY, succeed},
    output, stderr, stdout,
};

/// The program in a directory, with arguments that spaces separate.
fn catena_in(dir: &Path, arguments: &str) -> Command {
    let mut command = catena();
    command.current_dir(dir).args(arguments.split(' '));
    command
}

/// Creates the files of a cluster whose certificates expire in a day. Returns the printed text.
fn init(dir: &Path) -> String {
    succeed(&mut catena_in(
        dir,
        "cluster init --hosts 127.0.0.1 --days 1 --dir c",
    ))
}

const FILES: &str =
    "--cert-file=c/machines/127.0.0.1/member.pem --key-file=c/machines/127.0.0.1/member.key";

#[test]
fn doctor_judges_the_certificate_of_a_member() {
    let dir = tempfile::tempdir().unwrap();
    init(dir.path());
    for (host, is_refused) in [("127.0.0.1", false), ("localhost", true)] {
        let url = format!("https://{host}:{}", free_port());
        let arguments = format!(
            "doctor chat --registry=embedded {FILES} --listen-client-urls={url} --advertise-client-urls={url}"
        );
        let report = stdout(&output(&mut catena_in(dir.path(), &arguments)));
        let has = |start, text| {
            report
                .lines()
                .any(|line| line.starts_with(start) && line.contains(text))
        };
        assert!(has("warn", "member.pem expires within"), "{report}");
        assert_eq!(
            has("FAIL", "no subject alternative name"),
            is_refused,
            "{report}"
        );
    }
}

#[test]
fn expiry_and_a_port_that_also_serves_http_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    init(dir.path());

    let member = Member::new(dir.path(), "a");
    let (both, only_tls) = (member.client_port, free_port());
    let urls =
        format!("http://127.0.0.1:{both},https://127.0.0.1:{both},https://127.0.0.1:{only_tls}");
    let mut command = member.command();
    command.current_dir(dir.path()).args(FILES.split(' '));

    let mut running = RunningProgram::start(command.args(["--listen-client-urls", &urls]));
    running.wait_for("the client TLS certificate expires within");
    if !running.seen.iter().any(|line| line.contains(READY)) {
        running.wait_for(READY);
    }

    for port in [both, only_tls] {
        let arguments = format!("doctor chat --cacert=c/admin/ca.pem --endpoints=127.0.0.1:{port}");
        let report = stdout(&output(&mut catena_in(dir.path(), &arguments)));
        assert!(report.contains("serves linearizable reads"), "{report}");
        assert_eq!(report.contains("without TLS"), port == both, "{report}");
    }
}

#[test]
fn cluster_commands_print_steps_that_work() {
    let dir = tempfile::tempdir().unwrap();
    let printed = init(dir.path());
    let copy = printed.lines().find(|line| line.contains("scp")).unwrap();
    let copy = copy.replace("ssh root@127.0.0.1 ", "").replace("scp", "cp");
    let copy = copy.replace("root@127.0.0.1:", "").replace("/etc/", "");
    for settings in ["first", "second"] {
        fs::write(
            dir.path().join("c/machines/127.0.0.1/catena.toml"),
            settings,
        )
        .unwrap();
        succeed(
            Command::new("sh")
                .args(["-c", &copy])
                .current_dir(dir.path()),
        );
        let copied = fs::read_to_string(dir.path().join("catena-member/catena.toml"));
        assert_eq!(copied.unwrap(), settings);
    }

    let refusal = stderr(&output(&mut catena_in(
        dir.path(),
        "cluster add 127.0.0.1 --dir c",
    )));
    assert!(refusal.contains("catena cluster replace"), "{refusal}");

    let advice = succeed(&mut catena_in(
        dir.path(),
        "cluster client chat~default --dir c",
    ));
    assert!(advice.contains("catena ctl grant chat"), "{advice}");
}

#[test]
fn commands_log_in_on_every_connection_and_name_missing_rights() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _running = member.start(&["--bcrypt-cost=4"]);
    let address = format!("127.0.0.1:{}", member.client_port);
    let etcdctl = |line: &str| {
        let arguments: Vec<&str> = line.split(' ').collect();
        succeed(member.etcdctl(&arguments).current_dir(dir.path()))
    };
    let run = |line: &str, user: &str| {
        catena_in(
            dir.path(),
            &format!("{line} --endpoints=http://{user}{address}"),
        )
    };
    etcdctl("user add root:pw");
    etcdctl("user grant-role root root");
    etcdctl("user add ann:pw");
    succeed(&mut run("ctl grant chat --to ann", ""));
    etcdctl("role add all");
    etcdctl("role grant-permission all read  --prefix");
    let revoked = etcdctl("role revoke-permission all  --prefix");
    assert!(revoked.contains("range [, <open ended>"), "{revoked:?}");
    etcdctl("auth enable");

    for line in ["snapshot save a.db", "endpoint health", "endpoint status"] {
        etcdctl(&format!("--user=root:pw {line}"));
    }
    let doctor = |line, user| stdout(&output(&mut run(line, user)));
    let report = doctor("doctor chat", "");
    assert!(report.contains("USER:PASSWORD"), "{report}");
    let report = doctor("doctor chat user", "ann:pw@");
    assert!(report.contains("catena ctl grant user"), "{report}");
    assert!(!report.contains("catena ctl grant chat"), "{report}");
    assert_eq!(etcdctl("--user=root:pw get / --prefix"), "");
    for line in [
        "run user --user-listen=127.0.0.1:0 --user-database=store:",
        "register shop --url=http://127.0.0.1:1",
    ] {
        RunningProgram::start(&mut run(line, "ann:pw@")).wait_for("`catena ctl grant`");
    }
}

#[test]
fn description_of_a_cluster_takes_single_values_and_fractions() {
    let dir = tempfile::tempdir().unwrap();
    init(dir.path());
    let text = "hosts = '127.0.0.1'\n[settings]\ntrace-sampling = 0.5\nservice-version = 1.10\n";
    fs::write(dir.path().join("c/cluster.toml"), text).unwrap();
    succeed(&mut catena_in(dir.path(), "cluster update --dir c"));
    let written = fs::read_to_string(dir.path().join("c/machines/127.0.0.1/catena.toml")).unwrap();
    assert!(written.contains(r#"service-version = "1.10""#), "{written}");
}

#[test]
fn history_names_the_identity_that_the_store_has_verified() {
    let dir = tempfile::tempdir().unwrap();
    init(dir.path());
    fs::write(dir.path().join("a.yaml"), "a: 1").unwrap();

    let member = Member::new(dir.path(), "a");
    let address = format!("127.0.0.1:{}", member.client_port);
    let flags = format!(
        "{FILES} --client-cert-auth --trusted-ca-file=c/admin/ca.pem --listen-client-urls=https://{address} --advertise-client-urls=https://{address}"
    );
    let mut running = RunningProgram::start(
        member
            .command()
            .current_dir(dir.path())
            .args(flags.split(' ')),
    );
    running.wait_for(READY);

    let run = |login: &str, line: &str| {
        let files = "--cacert=c/admin/ca.pem --cert=c/admin/client.pem --key=c/admin/client.key";
        let line = format!("{line} {files} --endpoints=https://{login}{address}");
        succeed(catena_in(dir.path(), &line).env("USER", "alice"))
    };
    run("root:wrong@", "ctl config put shop a.yaml a.yaml");

    for line in ["user add root:secret", "auth enable"] {
        run("", &format!("etcdctl {line}"));
    }
    run("root:secret@", "ctl config rm shop a.yaml");
    run("", "ctl config rollback shop a.yaml 1");

    let history = run("", "ctl config history shop a.yaml");
    let rows = Vec::from_iter(history.lines().skip(1));
    for (row, author) in ["certificate:root", "store-user:root", "unverified"]
        .iter()
        .enumerate()
    {
        assert!(
            rows[row].contains(&format!(r#"{author} (claims "alice")"#)),
            "{history}"
        );
    }

    assert!(
        rows[0].starts_with('2') && rows[1].contains("deleted"),
        "{history}"
    );
}
