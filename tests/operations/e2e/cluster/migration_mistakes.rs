//! `catena migrate` with one member, which needs nobody's vote to accept a write: mistakes of the
//! operator, and unusual data.

use std::{fs, path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_api::errors;
use catena_client::pb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};
use framework::{
    Authority, Client, Cluster, Member, Migration, Security, Setup, Suite, Target, Tool,
    eventually, free_port, programs::Release,
};
use tokio::runtime::Runtime;

use crate::fixture::Etcdctl;

/// Time limit of one step, on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

const RESERVED: &str = "has reserved the addresses";
const WRONG_STORE: &str = "neither the old member of this move nor its copy";

pub(crate) fn add_cases(suite: &mut Suite) {
    macro_rules! add {
        ($($case:ident),*) => {
            $(suite.add(format!("migration::{}", stringify!($case)), || run($case));)*
        };
    }
    add!(
        wrong_member_accepts_no_write,
        wrong_flags_of_the_command_change_nothing,
        cancel_needs_a_write_to_the_old_cluster,
        wrong_directory_on_the_way_back_is_stopped,
        bumped_revision_moves_there_and_back
    );
}

fn run(case: impl AsyncFnOnce(&mut Machine, Migration) -> Result<()>) -> Result<()> {
    Runtime::new()?.block_on(async {
        let security = Arc::new(Security::new(&[])?);
        let flags = ["--heartbeat-interval=20", "--election-timeout=200"];
        let mut setup = Setup::new(Target::Etcd(Release::V37), 1).flags(&flags);
        setup.security = Some(security.clone());
        let (cluster, tls) = (Cluster::start(setup).await?, security.client_flags()?);
        let migration = Migration::new(&cluster, None, &tls, Member::endpoint)?;
        let mut machine = Machine { cluster, tls };
        machine.client()?.put("old", "value").await?;
        let result = case(&mut machine, migration).await;
        result.inspect_err(|_| machine.cluster.print_logs())
    })
}

/// M7.
async fn wrong_member_accepts_no_write(machine: &mut Machine, migration: Migration) -> Result<()> {
    // A trial of Catena with the flags of etcd leaves a directory with the ids of etcd.
    migration.start_on(machine.member(), "trial")?;
    machine.member().ready().await?;
    machine.start_etcd("data").await?;

    drop(migration.copy().await?);
    migration.command(0).run(&["--cancel"])?.ok()?;
    fs::rename(machine.path("catena.migration/copy"), machine.path("stale"))?;
    machine
        .is_refused(&migration, "catena", "but has no data")
        .await?;
    machine.start_etcd("data").await?;

    let running = migration.copy().await?;
    machine.is_refused(&migration, "katena", RESERVED).await?;
    drop(running);
    for directory in ["katena", "trial", "stale"] {
        machine.is_refused(&migration, directory, RESERVED).await?;
    }
    let peer_url = machine.member().peer_url();
    machine.member().add_flag("--name=other");
    machine
        .member()
        .add_flag(&format!("--initial-cluster=other={peer_url}"));
    machine
        .is_refused(&migration, "other.etcd", RESERVED)
        .await?;
    ensure!(!machine.path("katena").exists());

    // The copy with a wrong URL, and then with a certificate that the clients do not trust.
    let (right, wrong) = (
        machine.member().endpoint(),
        format!("http://127.0.0.1:{}", free_port()),
    );
    machine
        .member()
        .add_flag(&format!("--listen-client-urls={wrong}"));
    migration.switch(&mut machine.cluster)?;
    is_frozen(&Client::new(&wrong)?).await?;
    machine
        .member()
        .add_flag(&format!("--listen-client-urls={right}"));
    let authority = Authority::new("other")?;
    let pair = authority.issue("member", &["127.0.0.1"])?;
    machine
        .member()
        .add_flag(&format!("--cert-file={}", pair.certificate));
    machine
        .member()
        .add_flag(&format!("--key-file={}", pair.key));
    migration.switch(&mut machine.cluster)?;
    machine.member().listening().await?;
    fails(migration.command(0), &[], "correct the certificates")?;

    let initial_cluster = format!("--initial-cluster=infra1={peer_url}");
    machine.member().set_flags(vec![initial_cluster]);
    migration.switch(&mut machine.cluster)?;
    is_frozen(&machine.client()?).await?;
    migration.command(0).run::<&str>(&[])?.ok()?;
    machine.has_the_data().await?;

    // The reservation ends with the move.
    migration.start_on(machine.member(), "unrelated")?;
    machine.member().ready().await
}

async fn wrong_flags_of_the_command_change_nothing(
    machine: &mut Machine,
    migration: Migration,
) -> Result<()> {
    let unrelated = Cluster::start(Setup::new(Target::Etcd(Release::V37), 1)).await?;
    let closed = format!("https://127.0.0.1:{}", free_port());
    let (command, authority) = (migration.command(0), Authority::new("other")?);
    let mut tls = machine.tls.clone();
    tls[0] = format!("--cacert={}", authority.path("ca.pem"));
    fs::remove_file(machine.path("etcd"))?;
    let untrusting = Migration::new(&machine.cluster, None, &tls, Member::endpoint)?;
    let other_store = ["--endpoints", &unrelated.members[0].endpoint(), "--cancel"];
    let other_dir = machine.path("katena").display().to_string();

    fails(command, &other_store[..2], "it belongs to member")?;
    fails(
        command,
        &["--etcd-data-dir", &other_dir],
        "cannot read etcd's log",
    )?;
    fails(untrusting.command(0), &[], "certificate")?;
    machine.has_the_data().await?;

    drop(migration.copy().await?);
    fails(command, &["--endpoints", &closed], "the move began with")?;
    fails(
        untrusting.command(0),
        &["--cancel"],
        "correct the certificates",
    )?;
    for is_switched in [false, true] {
        if is_switched {
            migration.switch(&mut machine.cluster)?;
        }
        is_frozen(&machine.client()?).await?;
        fails(command, &other_store[..2], WRONG_STORE)?;
        fails(command, &other_store, WRONG_STORE)?;
        fails(command, &["--data-dir", &other_dir], "another --data-dir")?;
        fails(
            command,
            &["--data-dir", &other_dir, "--cancel"],
            "has --data-dir",
        )?;
    }
    command.run::<&str>(&[])?.ok()?;
    unrelated.client(0)?.put("key", "value").await?;
    machine.has_the_data().await
}

/// M7.
async fn cancel_needs_a_write_to_the_old_cluster(
    machine: &mut Machine,
    migration: Migration,
) -> Result<()> {
    let command = migration.command(0);
    drop(migration.copy().await?);
    // This store has the ids of the old one, and a higher revision.
    machine.start_etcd("empty").await?;
    for key in ["a", "b"] {
        machine.client()?.put(key, "value").await?;
    }
    fails(command, &["--cancel"], WRONG_STORE)?;
    fails(command, &[], WRONG_STORE)?;

    migration.switch(&mut machine.cluster)?;
    is_frozen(&machine.client()?).await?;
    let mut cancel = command.spawn(&["--cancel"])?;
    cancel.wait_for_output("switch back now").await?;
    machine.start_etcd("empty").await?;
    let (code, output) = cancel.wait().await?;
    ensure!(code == 1 && output.contains(WRONG_STORE), "{output}");
    is_frozen(&machine.client()?).await?;
    machine.is_refused(&migration, "catena", RESERVED).await?;

    machine.start_etcd("data").await?;
    let no_space = |action: AlarmAction| AlarmRequest {
        action: action.into(),
        member_id: 1,
        alarm: AlarmType::Nospace.into(),
    };
    let mut maintenance = machine.client()?.maintenance();
    maintenance.alarm(no_space(AlarmAction::Activate)).await?;
    fails(command, &["--cancel"], "alarm")?;
    maintenance.alarm(no_space(AlarmAction::Deactivate)).await?;
    let output = command.run(&["--cancel"])?.ok()?;
    ensure!(output.contains("the move is cancelled"), "{output}");
    machine.has_the_data().await?;

    migration.start_on(machine.member(), "unrelated")?;
    machine.member().ready().await
}

async fn wrong_directory_on_the_way_back_is_stopped(
    machine: &mut Machine,
    migration: Migration,
) -> Result<()> {
    migration.run(&mut machine.cluster).await?;
    let back = machine.way_back()?;
    let mut running = back.copy().await?;
    machine.is_refused(&migration, "katena", RESERVED).await?;
    migration.switch(&mut machine.cluster)?;
    is_frozen(&machine.client()?).await?;

    back.start_on(machine.member(), "empty")?;
    let (code, output) = running[0].wait().await?;
    ensure!(code == 1 && output.contains(WRONG_STORE), "{output}");
    is_frozen(&machine.client()?).await?;

    machine
        .member()
        .add_flag("--initial-cluster-state=existing");
    machine
        .is_refused(&back, "typo", "cannot fetch cluster info")
        .await?;
    machine.start_etcd("back").await?;
    back.command(0).run::<&str>(&[])?.ok()?;
    machine.has_the_data().await
}

async fn bumped_revision_moves_there_and_back(
    machine: &mut Machine,
    migration: Migration,
) -> Result<()> {
    let check = || migration.command(0).run(&["--check"])?.ok();
    for _ in 0..2 {
        machine.restore_with_bump().await?;
        check()?;
    }

    let client = machine.client()?;
    client.delete("old").await?;
    check()?;
    for key in ["old", "changed", "deleted"] {
        client.put(key, "value").await?;
    }

    client.delete("deleted").await?;
    client.compact(client.revision().await?).await?;
    client.put("changed", "again").await?;

    let revision = client.revision().await?;
    migration.run(&mut machine.cluster).await?;
    machine.way_back()?.run(&mut machine.cluster).await?;
    ensure!(machine.client()?.revision().await? == revision);
    machine.has_the_data().await
}

fn fails(command: &Tool, args: &[&str], cause: &str) -> Result<()> {
    let output = command.run(args)?.err()?;
    ensure!(output.contains(cause), "{args:?}: {output}");
    Ok(())
}

/// Waits until the store answers, and checks that it refuses a write.
async fn is_frozen(client: &Client) -> Result<()> {
    eventually("the store answers", STEP_TIMEOUT, async || {
        client.members().await
    })
    .await?;
    let refusal = client.put("new", "value").await.err();
    let refusal = refusal.context("the write is acknowledged")?;
    ensure!(refusal.message() == errors::CORRUPT.text, "{refusal}");
    Ok(())
}

/// One member with TLS, which begins as etcd with the key `old` in the directory `data`.
struct Machine {
    cluster: Cluster,
    /// `--cacert`, `--cert` and `--key`.
    tls: [String; 3],
}

impl Machine {
    fn member(&mut self) -> &mut Member {
        &mut self.cluster.members[0]
    }

    fn client(&self) -> Result<Client> {
        self.cluster.client(0)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.members[0].data_dir().with_file_name(name)
    }

    fn way_back(&self) -> Result<Migration> {
        let etcd = Release::V37.programs()?;
        Migration::new(&self.cluster, Some(&etcd), &self.tls, Member::endpoint)
    }

    async fn start_etcd(&mut self, directory: &str) -> Result<()> {
        let flag = format!("--data-dir={}", self.path(directory).display());
        let member = self.member();
        member.kill()?;
        member.set_program(None);
        member.add_flag(&flag);
        member.start()?;
        member.ready().await
    }

    /// Checks that the new program of the move does not start on this directory.
    async fn is_refused(&mut self, to: &Migration, directory: &str, cause: &str) -> Result<()> {
        let member = self.member();
        let before = member.log().matches(cause).count();
        to.start_on(member, directory)?;
        ensure!(!member.wait_exit().await?.success(), "{directory}");
        ensure!(member.log().matches(cause).count() > before, "{directory}");
        Ok(())
    }

    /// Checks that the store has the old key, and accepts a write.
    async fn has_the_data(&self) -> Result<()> {
        let client = self.client()?;
        ensure!(client.get("old").await?.count == 1);
        client.put("new", "value").await?;
        Ok(())
    }

    async fn restore_with_bump(&mut self) -> Result<()> {
        let file = self.path("saved.db").display().to_string();
        let [cacert, cert, key] = self.tls.each_ref().map(String::as_str);
        let etcdctl = Etcdctl::Etcd(Release::V37).tool(&self.cluster.endpoints())?;
        etcdctl
            .run(&[cacert, cert, key, "snapshot", "save", &file])?
            .ok()?;
        self.member().kill()?;
        self.member().wipe()?;

        let etcdutl = Release::V37.programs()?.etcdutl.context("no etcdutl")?;
        let args = [
            "snapshot",
            "restore",
            &file,
            "--bump-revision=1000",
            "--mark-compacted",
            "--name=infra1",
            &format!("--initial-cluster={}", self.cluster.initial_cluster()),
            &format!("--initial-advertise-peer-urls={}", self.member().peer_url()),
            &format!("--data-dir={}", self.path("data").display()),
        ];
        Tool::new(etcdutl).run(&args)?.ok()?;
        self.start_etcd("data").await
    }
}
