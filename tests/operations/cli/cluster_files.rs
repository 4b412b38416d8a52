//! The files that `catena cluster` generates from its description. `tests/operations/system/cluster` runs them.

use std::{fs, path::PathBuf, process::Command};

use tempfile::TempDir;

use crate::{catena, member::succeed, output, stderr};

/// The settings that release 0.3.0 wrote for the machine `HOST`.
const OLD_SETTINGS: &str = include_str!("../../upgrade/cluster/catena.toml");
const OLD_UNIT: &str = include_str!("../../upgrade/cluster/catena-member.service");

struct Cluster(TempDir);

impl Cluster {
    fn init(flags: &str) -> (Self, String) {
        let cluster = Self(tempfile::tempdir().unwrap());
        let printed = cluster.succeed(&format!("init --hosts 10.0.0.1,10.0.0.2,db.example{flags}"));
        (cluster, printed)
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = catena();
        command
            .current_dir(self.0.path())
            .arg("cluster")
            .args(arguments.split(' '));
        command
    }

    fn succeed(&self, arguments: &str) -> String {
        succeed(&mut self.command(arguments))
    }

    #[track_caller]
    fn refuses(&self, arguments: &str, cause: &str) {
        let result = output(&mut self.command(arguments));
        assert!(
            !result.status.success() && stderr(&result).contains(cause),
            "{result:?}"
        );
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("catena-cluster").join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    fn append(&self, name: &str, text: &str) {
        self.write(name, &(self.read(name) + text));
    }

    /// The rows of `catena config explain` on a machine: names and values.
    fn settings(&self, host: &str) -> Vec<String> {
        let mut command = catena();
        command.current_dir(self.path(&format!("machines/{host}")));
        let table = succeed(command.args(["config", "explain", "catena.toml"]));
        let rows = table
            .lines()
            .map(|row| row.split("catena.toml:").next().unwrap());
        let rows = rows.map(|row| row.trim_end().trim_end_matches("default"));
        rows.map(|row| Vec::from_iter(row.split_whitespace()).join(" "))
            .collect()
    }

    #[track_caller]
    fn assert_has(&self, host: &str, rows: &[&str]) {
        let all = self.settings(host);
        for row in rows {
            assert!(
                all.iter().any(|it| it == row),
                "{host} lacks {row}: {all:#?}"
            );
        }
    }
}

#[test]
fn init_says_what_the_loss_of_a_machine_costs() {
    let (cluster, printed) = Cluster::init(" --orders-on DB.example --nacos");
    assert!(
        printed.contains("only on db.example") && printed.contains("Alerts reach nobody"),
        "{printed}"
    );

    let chain = [
        "order.listen 0.0.0.0:2391",
        "order.advertise db.example:2391",
    ];
    cluster.assert_has("db.example", &chain);
    cluster.assert_has("10.0.0.1", &["nacos true"]);
    assert!(
        !cluster
            .read("machines/10.0.0.1/catena.toml")
            .contains("[order]")
    );

    cluster.assert_has(
        "10.0.0.1",
        &["gateway.built-in user,chat,inventory,payment,notification,order"],
    );
}

#[test]
fn admin_port_follows_the_gateway_and_needs_tokens() {
    for (settings, expected) in [
        ("", "10.0.0.1:9580"),
        ("gateway.listen = ':443'", "10.0.0.1:1943"),
        ("gateway.admin-listen = ''", "\"\""),
        ("auth = ''\ninsecure = true", "\"\""),
    ] {
        let (cluster, _) = Cluster::init("");
        cluster.append("cluster.toml", &format!("[settings]\n{settings}\n"));
        cluster.succeed("update");
        cluster.assert_has("10.0.0.1", &[&format!("gateway.admin-listen {expected}")]);
    }
}

#[test]
fn every_service_has_a_fixed_port() {
    let (cluster, _) = Cluster::init("");
    let listen = |row: &String| Some(row.split_once(".listen ")?.0.to_owned());
    let services = Vec::from_iter(cluster.settings("10.0.0.1").iter().filter_map(listen));
    let more = "region = { name = 'east', global-endpoints = 'https://global.example:2379' }";
    cluster.append(
        "cluster.toml",
        &format!("[settings]\nservices = {services:?}\n{more}\n"),
    );
    cluster.succeed("update");

    let mut addresses = cluster.settings("10.0.0.1");
    addresses.retain(|row| row.contains(".listen "));
    assert!(
        addresses.iter().all(|row| row.contains(" 10.0.0.1:")),
        "{addresses:?}"
    );
}

#[test]
fn mistakes_of_init_leave_no_files() {
    let cluster = Cluster(tempfile::tempdir().unwrap());
    for (flags, cause) in [
        ("--orders-on b", "not one of the hosts"),
        ("--database sqlite:orders.db", "name a machine in orders-on"),
        (
            "--database postgres://db/shop --orders-on a",
            "cannot be used with",
        ),
        ("--webhook chat.example", "for collector.webhook"),
    ] {
        cluster.refuses(&format!("init --hosts a {flags}"), cause);
    }
    assert_eq!(fs::read_dir(cluster.0.path()).unwrap().count(), 0);
}

#[test]
fn update_applies_the_description_to_all_machines_or_to_none() {
    let (cluster, _) = Cluster::init("");
    assert!(cluster.succeed("update").contains("no folder has changed"));
    let (valid, before) = (
        cluster.read("cluster.toml"),
        cluster.read("machines/10.0.0.1/catena.toml"),
    );
    let common = "[settings.gateway]\nRequest-Timeout = '5s'\n";
    for (mistake, cause) in [
        (
            "[machines.'db.example'.user]\nage-mim = 1",
            "did you mean user.age-min",
        ),
        (
            "[machines.'db.example'.user]\nage-min = 'old'",
            "for user.age-min",
        ),
        ("[machines.other.user]\nage-min = 1", "not one of the hosts"),
        (
            "[machines.'db.example'.user]\nlisten = ':8080'",
            "both use the port 8080",
        ),
        ("[gateway]\nnacos = true", "unknown field `gateway`"),
    ] {
        cluster.write("cluster.toml", &format!("{valid}{common}{mistake}\n"));
        cluster.refuses("update", cause);
    }
    cluster.write("cluster.toml", &valid.replace("10.0.0.2", "10.0.0.3"));
    cluster.refuses("update", "catena cluster add");
    assert_eq!(cluster.read("machines/10.0.0.1/catena.toml"), before);

    let own = "[machines.'db.example']\nzone = \"a \\\"b\\\"\"\ngateway.request-timeout = ''\n";
    let from_windows = format!("\u{feff}{valid}{common}{own}").replace('\n', "\r\n");
    cluster.write("cluster.toml", &from_windows);
    cluster.write("files/notes.txt", "shared");
    let steps = cluster.succeed("update");
    assert_eq!(steps.matches(" &&\n").count(), 5, "{steps}");
    cluster.assert_has("10.0.0.2", &["gateway.request-timeout 5s"]);
    cluster.assert_has(
        "db.example",
        &["gateway.request-timeout 3s", "zone a \"b\""],
    );
    assert_eq!(cluster.read("machines/10.0.0.2/notes.txt"), "shared");

    cluster.append("cluster.toml", "config-keys = '/only/on/the/machine'\n");
    assert!(!cluster.succeed("update").contains("10.0.0.2"));
}

#[test]
fn update_refuses_what_would_stop_machines_or_leave_orders_behind() {
    let (cluster, _) = Cluster::init(" --orders-on 10.0.0.2");
    let (description, auth) = (
        cluster.read("cluster.toml"),
        cluster.read("admin/auth.yaml"),
    );

    for (rule, cause) in [
        ("scope: [a]", "did you mean scopes"),
        ("methods: [GTE]", "a method is unknown"),
    ] {
        let rules = format!("{auth}  access: [{{ path: /shop, {rule} }}]\n");
        cluster.write("admin/auth.yaml", &rules);
        cluster.refuses("update", cause);
    }
    cluster.write("admin/auth.yaml", &auth);

    for (setting, cause) in [
        ("member.force-new-cluster = true", "set it for one machine"),
        (
            "gateway.listen = '10.0.0.1:443'",
            "cannot listen on the address of 10.0.0.1",
        ),
    ] {
        cluster.write(
            "cluster.toml",
            &format!("{description}[settings]\n{setting}\n"),
        );
        cluster.refuses("update", cause);
    }

    let moved = description.replace("on = \"10.0.0.2", "on = \"10.0.0.1");
    cluster.write("cluster.toml", &moved);
    cluster.refuses("update", "the orders are in SQLite files on 10.0.0.2");
    cluster.succeed("update --force");
}

#[test]
fn changes_by_hand_are_never_undone() {
    let (cluster, _) = Cluster::init("");
    for (file, place) in [
        ("catena.toml", "cluster.toml"),
        ("auth.yaml", "admin/auth.yaml"),
    ] {
        let file = format!("machines/10.0.0.2/{file}");
        cluster.append(&file, "# changed\n");
        for command in ["update", "move --hosts 10.0.0.2", "remove 10.0.0.1"] {
            cluster.refuses(
                command,
                &format!("make the change in catena-cluster/{place}"),
            );
        }
        fs::remove_file(cluster.path(&file)).unwrap();
        cluster.succeed("update");
        assert!(!cluster.read(&file).contains("# changed"));
    }
}

#[test]
fn move_keeps_comments_orders_and_the_settings_of_each_machine() {
    let (cluster, _) = Cluster::init(" --orders-on 10.0.0.2");
    cluster.append(
        "cluster.toml",
        "# A comment.\n[machines.\"10.0.0.1\"]\nzone = 'a'\n",
    );
    cluster.succeed("move --force --hosts 10.0.0.2,10.0.0.9");
    assert!(cluster.read("cluster.toml").contains("# A comment."));

    cluster.assert_has(
        "10.0.0.9",
        &["zone a", "member.initial-cluster-state existing"],
    );
    cluster.assert_has("10.0.0.2", &["order.listen 10.0.0.2:2391"]);
    assert!(
        cluster
            .read("admin/env")
            .contains("https://10.0.0.2:2379,https://10.0.0.9:2379")
    );
    assert!(!cluster.path("machines/10.0.0.1").exists());

    cluster.succeed("move --force --hosts 10.0.0.9");
    cluster.assert_has("10.0.0.9", &["order.listen 10.0.0.9:2391"]);
}

#[test]
fn directory_of_0_4_0_keeps_its_settings_and_keys() {
    check_directory_of("466cad8e");
}

#[test]
fn directory_of_0_5_0_keeps_its_settings_and_keys() {
    check_directory_of("8333ee83");
}

#[test]
fn directory_of_0_6_0_keeps_its_settings_and_keys() {
    check_directory_of("daeb0f99");
}

#[test]
fn directory_of_0_7_0_keeps_its_settings_and_keys() {
    check_directory_of("710f4322");
}

fn check_directory_of(commit: &str) {
    let cluster = Cluster(tempfile::tempdir().unwrap());
    let archive = framework::root().join(format!("tests/upgrade/cluster/{commit}.tar.gz"));
    let mut tar = Command::new("tar");
    succeed(tar.current_dir(cluster.0.path()).arg("-xzf").arg(archive));
    let kept = [
        "cluster.toml",
        "admin/ca.pem",
        "machines/127.0.0.2/auth.yaml",
        "machines/127.0.0.2/member.key",
        "programs/shop/127.0.0.2/client.key",
    ];
    let before = kept.map(|name| cluster.read(name));
    let mut settings = cluster.settings("127.0.0.2");
    settings.retain(|row| {
        !row.starts_with("member.audit-log-dir") && !row.starts_with("gateway.admin-listen")
    });

    cluster.succeed("update");
    assert!(
        cluster
            .succeed("renew")
            .contains("shop/127.0.0.2/server.pem")
    );
    assert_eq!(kept.map(|name| cluster.read(name)), before);
    let mut expected = vec![
        "language en",
        "user.age-min 18",
        "member.audit-log-dir audit",
        "gateway.admin-listen 127.0.0.2:9580",
    ];
    expected.extend(settings.iter().map(String::as_str));
    cluster.assert_has("127.0.0.2", &expected);
}

#[test]
fn directory_of_0_3_0_keeps_its_settings() {
    let (cluster, _) = Cluster::init("");
    for file in [
        "cluster.toml",
        "admin/cluster.toml.copy",
        "admin/initial-cluster-token",
    ] {
        fs::remove_file(cluster.path(file)).unwrap();
    }
    fs::remove_dir_all(cluster.path("machines/db.example")).unwrap();

    let hosts = ["10.0.0.1", "10.0.0.2"];
    for host in hosts {
        let settings = OLD_SETTINGS
            .replace("HOST", host)
            .replace("enable-store-auth = true\n", "");
        let settings = settings.replace("[user]", &format!("[user]\nage-min = 18\nid = 'u{host}'"));
        cluster.write(&format!("machines/{host}/catena.toml"), &settings);
        cluster.write(&format!("machines/{host}/catena-member.service"), OLD_UNIT);
        fs::remove_file(cluster.path(&format!("machines/{host}/.checksums"))).unwrap();
    }

    // An address to listen on is also the advertised one.
    let relevant = |host| {
        let mut rows = cluster.settings(host);
        rows.retain(|row| !row.starts_with("user.advertise") && !row.starts_with("chat.advertise"));
        rows
    };
    let before = hosts.map(relevant);
    cluster.succeed("update");
    assert_eq!(hosts.map(relevant), before);

    cluster.succeed("move --force --hosts 10.0.0.1,10.0.0.2,10.0.0.3");
    cluster.assert_has(
        "10.0.0.3",
        &[
            "user.age-min 18",
            "user.id \"\"",
            "services user,chat,gateway",
        ],
    );
}

#[test]
fn units_pass_the_checks_of_systemd() {
    let (cluster, _) = Cluster::init("");
    let command = r#"['sh', '-c', 'echo "$HOME" 100% \ ;', '', ';']"#;
    let program = format!(
        "[[programs]]\nname = 'shop'\nurl = 'https://[fd00::1]:5000'\ncommand = {command}\n"
    );
    cluster.append("cluster.toml", &program);
    cluster.succeed("update");
    let unit = "programs/shop/fd00__1/catena-shop.service";
    let arguments = r#"-- sh -c "echo \"$$HOME\" 100%% \\ ;" "" ";""#;
    assert!(
        cluster.read(unit).contains(arguments),
        "{}",
        cluster.read(unit)
    );
    assert!(cluster.succeed("renew").contains("shop/fd00__1/server.pem"));

    let verifier = "/usr/bin/systemd-analyze";
    if !std::path::Path::new(verifier).exists() {
        let missing = framework::programs::MissingProgram::new("systemd-analyze", "not installed");
        return framework::skip("the check of units", &missing).unwrap();
    }
    // The program is not installed here.
    let start = format!("ExecStart={} ", framework::catena_binary().display());
    for unit in [unit, "machines/10.0.0.1/catena-member.service"] {
        cluster.write(
            unit,
            &cluster.read(unit).replace("ExecStart=catena ", &start),
        );
        let result = output(Command::new(verifier).arg("verify").arg(cluster.path(unit)));
        assert!(
            result.status.success() && !stderr(&result).contains("catena"),
            "{result:?}"
        );
    }
}

#[test]
fn move_locks_out_the_machines_whose_folders_are_lost() {
    let (cluster, _) = Cluster::init("");
    cluster.succeed("client reports");

    let issued = cluster.read("admin/issued-keys");
    for lost in ["machines", "clients"] {
        fs::remove_dir_all(cluster.path(lost)).unwrap();
    }

    cluster.refuses("rekey client reports", "is lost");
    cluster.refuses("lock-out client report", "not a folder of this cluster");
    cluster.succeed("move --force --hosts 10.0.0.1,10.0.0.8,10.0.0.9");

    let renewals = cluster.read("machines/10.0.0.8/renewals");
    let keys = issued.lines().map(|line| line.split_once(' ').unwrap());
    let locked_out = keys.filter(|(key_id, _)| renewals.contains(&format!("locked-out {key_id}")));
    assert_eq!(
        Vec::from_iter(locked_out.map(|(_, folder)| folder)),
        [
            "machines/10.0.0.1",
            "machines/10.0.0.2",
            "machines/db.example"
        ]
    );
}

#[test]
fn renewal_by_hand_keeps_to_the_lifetime() {
    let (cluster, _) = Cluster::init(" --certificate-lifetime 90d");
    cluster.succeed("renew");
    let end = |file| catena_tls::expiry(&cluster.path(file)).unwrap();
    let days = (end("admin/client.pem") - end("machines/10.0.0.1/member.pem")) / 86_400;
    assert!(days >= 274, "{days}");
}

/// Only Linux has further loopback addresses, at which the fixed port of a member is free.
#[cfg(target_os = "linux")]
#[test]
fn move_does_not_lock_out_a_machine_that_is_serving() {
    let [high, low] = framework::free_port().to_be_bytes();
    let host = format!("127.89.{high}.{}", low.clamp(1, 254));
    let cluster = Cluster(tempfile::tempdir().unwrap());
    cluster.succeed(&format!("init --hosts {host}"));

    let member = std::net::TcpListener::bind((host.as_str(), 2379)).unwrap();
    cluster.refuses("move --hosts 127.88.0.1", &format!("serving: {host}."));
    assert!(cluster.path(&format!("machines/{host}")).exists());

    drop(member);
    cluster.succeed("move --hosts 127.88.0.1");
}
