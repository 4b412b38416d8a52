//! `catena migrate` with three members, TLS and passwords, while clients write, watch and hold a
//! session.
//!
//! With `MIGRATION_MEGABYTES`, the cluster first gets so much data. Up to 100 MB, the session then has
//! a TTL of 10 seconds. The test prints the phases of the pause, and the longest time between two writes:
//!
//! ```text
//! MIGRATION_MEGABYTES=100 tests/run e2e migration::there_and_back --nocapture --test-threads=1
//! ```

use std::{
    collections::HashMap,
    env,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use catena_api::errors;
use catena_client::{
    Kv, Remote,
    pb::{WatchRequest, watch_request::RequestUnion},
    request,
};
use catena_etcdctl::TlsFiles;
use framework::{
    Client, Cluster, Member, Migration, RunningTool, Security, Setup, Suite, Target, Tool,
    eventually, programs::Release, wait_until,
};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::{runtime::Runtime, task::JoinHandle, time::sleep};
use tonic::Code;

use crate::fixture::Etcdctl;

/// Time limit of one step, on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

const NO_ARGUMENTS: &[&str] = &[];

pub(crate) fn add_cases(suite: &mut Suite) {
    for release in [Release::V37, Release::V35] {
        let name = format!("migration::there_and_back/{}", release.version());
        suite.add(name, move || run(release, there_and_back));
    }
    let name = "migration::killed_move_is_cancelled_or_continued".to_owned();
    suite.add(name, || {
        run(Release::V37, killed_move_is_cancelled_or_continued)
    });
}

fn run(release: Release, case: impl AsyncFnOnce(&mut Store) -> Result<()>) -> Result<()> {
    Runtime::new()?.block_on(async {
        let mut store = Store::start(release).await?;
        let result = case(&mut store).await;
        result.inspect_err(|_| store.cluster.print_logs())
    })
}

/// M7.
async fn there_and_back(store: &mut Store) -> Result<()> {
    let megabytes = env::var("MIGRATION_MEGABYTES").ok();
    let megabytes: usize = megabytes.map_or(Ok(0), |text| text.parse())?;
    store.fill(megabytes).await?;
    let is_short = (1..=100).contains(&megabytes);
    let ttl = if is_short { "10" } else { "300" };
    let session = store.etcdctl.spawn(&["lock", "--ttl", ttl, "app/lock"])?;
    session.wait_for_output("app/lock/").await?;
    let watch_args = ["watch", "--prefix", "app/key/", "--rev", "4"];
    let watch = store.by_certificate.spawn(&watch_args)?;
    let old_token = store.raw_client()?.login("root", "secret").await?;
    let writer = Writer::start(store.client("app")?);
    writer.progress().await?;
    // A member of etcd cancels a new watch if it has not applied the login yet.
    let with_password = eventually("a watch with a password begins", STEP_TIMEOUT, async || {
        let watch = store.etcdctl.spawn(&watch_args)?;
        let has_output = async || {
            ["app/key/", "canceled"]
                .into_iter()
                .find(|it| watch.output().contains(it))
        };
        let first = wait_until("the watch has output", STEP_TIMEOUT, has_output).await?;
        ensure!(first != "canceled", "{}", watch.output());
        Ok(watch)
    })
    .await?;
    // Catena's client ends a watch if the id of the cluster changes.
    let request = request::watch_prefix("app/key/");
    let mut own_watch = store.client("app")?.watch(request).await?;

    for etcd in [None, Some(store.release.programs()?)] {
        let migration = Migration::new(&store.cluster, etcd.as_ref(), &store.tls, as_root)?;
        let output = migration.run(&mut store.cluster).await?;
        let pause = writer.progress().await?;
        let target = if etcd.is_some() { "etcd" } else { "Catena" };
        println!("{output}{megabytes} MB to {target}: writes paused for {pause:.1?}");
        let revision = store.check(&writer, &watch).await?;
        if etcd.is_none() {
            while own_watch.next().await?.header.revision < revision {}
            store.check(&writer, &with_password).await?;
            check_old_token(&store.raw_client()?.with_token(&old_token)?).await?;
        }
        let refusal = migration.command(0).run(&["--cancel"])?.err()?;
        ensure!(refusal.contains("has accepted writes"), "{refusal}");
    }
    // A session that its client has given up expires within its TTL.
    sleep(Duration::from_secs(if is_short { 15 } else { 0 })).await;
    let root = store.client("root")?;
    let locks = root.range(request::get_prefix("app/lock/")).await?;
    ensure!(
        locks.count == 1,
        "the session is lost: {}",
        session.output()
    );
    ensure!(root.leases().await?.leases.len() == 1);
    Ok(())
}

/// The first watch with a token of etcd gets the error after which etcd's Go client logs in again.
async fn check_old_token(client: &Client) -> Result<()> {
    let watch = async || {
        let create = RequestUnion::CreateRequest(request::watch_prefix("app/key/"));
        let request_union = Some(create);
        let requests = stream::iter([WatchRequest { request_union }]).chain(stream::pending());
        client
            .watch()
            .watch(requests)
            .await?
            .into_inner()
            .message()
            .await
    };

    let first = watch()
        .await
        .err()
        .context("the first stream has no error")?;
    ensure!(first.code() == Code::Unavailable, "{first}");

    let reason = watch().await?.context("no response")?.cancel_reason;
    ensure!(
        reason.ends_with(errors::INVALID_AUTH_TOKEN.text),
        "{reason}"
    );
    Ok(())
}

/// M7.
async fn killed_move_is_cancelled_or_continued(store: &mut Store) -> Result<()> {
    let migration = Migration::new(&store.cluster, None, &store.tls, as_root)?;
    let (first, root) = (migration.command(0), store.client("root")?);
    let put = async || root.put(request::put("key", "value")).await;
    let is_frozen = async || put().await.is_err_and(|error| error.is(errors::CORRUPT));

    let other = store.cluster.members[1].data_dir().display().to_string();
    let refusal = first.run(&["--check", "--etcd-data-dir", &other])?.err()?;
    ensure!(refusal.contains("it belongs to member"), "{refusal}");

    let refusal = first.run(&["--quota-backend-bytes=8KiB"])?.err()?;
    ensure!(
        refusal.contains("a quota of 8192 bytes would refuse"),
        "{refusal}"
    );

    // Neither a check nor a command on one machine stops the writes.
    first.run(&["--check"])?.ok()?;
    let alone = first.spawn(NO_ARGUMENTS)?;
    alone.wait_for_output("machines of infra2, infra3").await?;
    put().await?;
    let (_, output) = alone.interrupt().await?;
    ensure!(output.contains("the move is cancelled"), "{output}");

    // A role changes while writes are stopped. The copies lack it, so they must not be used.
    let mut running = migration.copy().await?;
    running.truncate(1);
    ensure!(is_frozen().await);
    store.etcdctl.run(&["role", "add", "late"])?.ok()?;
    running[0].wait_for_output("roles have changed").await?;
    drop(running);
    first.run(&["--cancel"])?.ok()?;
    put().await?;

    // A role changes in the last moment, when no command looks. Catena refuses such a change.
    drop(migration.copy().await?);
    let endpoint = store.cluster.members[0].endpoint();
    store
        .etcdctl
        .run(&["--endpoints", &endpoint, "role", "add", "last"])?
        .ok()?;
    migration.switch(&mut store.cluster)?;
    store.answers().await?;
    let refusal = store.etcdctl.run(&["role", "add", "early"])?.err()?;
    ensure!(refusal.contains("corrupt cluster"), "{refusal}");
    let refusal = first.run(NO_ARGUMENTS)?.err()?;
    ensure!(
        refusal.contains("asked to change users, roles"),
        "{refusal}"
    );
    store.start_etcd_again()?;
    first.run(&["--cancel"])?.ok()?;
    store.answers().await?;
    eventually("etcd accepts writes", STEP_TIMEOUT, put).await?;

    // All commands are killed, and Catena is started. Two machines release it, and the third cancels.
    drop(migration.copy().await?);
    migration.switch(&mut store.cluster)?;
    store.answers().await?;
    for index in [0, 1] {
        let released = migration.command(index).spawn(NO_ARGUMENTS)?;
        released.wait_for_output("to accept").await?;
    }
    ensure!(is_frozen().await);
    let mut cancel = first.spawn(&["--cancel"])?;
    cancel.wait_for_output("switch back now").await?;
    store.start_etcd_again()?;
    let (code, output) = cancel.wait().await?;
    ensure!(code == 0, "{output}");
    eventually("etcd accepts writes", STEP_TIMEOUT, put).await?;

    // The second machine cannot know that its copy has no writes.
    let refusal = migration.command(1).run(NO_ARGUMENTS)?.err()?;
    ensure!(refusal.contains("is from an earlier move"), "{refusal}");
    for name in ["catena", "catena.migration"] {
        std::fs::remove_dir_all(store.cluster.members[1].data_dir().with_file_name(name))?;
    }

    // The commands are killed again, and continue with --switch.
    let revision = put().await?.header.unwrap_or_default().revision;
    drop(migration.copy().await?);
    let other = as_root(&store.cluster.members[1]);
    let refusal = first.run(&["--endpoints", &other])?.err()?;
    ensure!(refusal.contains("must name the member infra1"), "{refusal}");
    let failed = first.run(&["--switch", "exit 3"])?.err()?;
    ensure!(failed.contains("--switch failed"), "{failed}");
    let mut running = Vec::new();
    for index in 0..3 {
        let command = migration.command(index);
        running.push(command.spawn(&["--switch", "echo switching"])?);
        running[index].wait_for_output("switching").await?;
    }
    // All machines have the same typo, so the empty members would have a quorum.
    for member in &mut store.cluster.members {
        migration.start_on(member, "katena")?;
        ensure!(!member.wait_exit().await?.success());
        ensure!(member.log().contains("has reserved the addresses"));
    }
    migration.switch(&mut store.cluster)?;
    Migration::complete(running).await?;
    store.answers().await?;
    let written = eventually("Catena accepts writes", STEP_TIMEOUT, put).await?;
    ensure!(written.header.unwrap_or_default().revision > revision);
    store.etcdctl.run(&["role", "get", "late"])?.ok()?;
    store.etcdctl.run(&["role", "get", "last"])?.ok().map(drop)
}

fn as_root(member: &Member) -> String {
    format!("https://root:secret@{}", member.address())
}

/// Three members of etcd, with the users `root`, `app` and `tool`.
struct Store {
    cluster: Cluster,
    release: Release,
    /// `--cacert`, `--cert` and `--key`.
    tls: [String; 3],
    /// etcd's own etcdctl, as `root`.
    etcdctl: Tool,
    /// The same, as the user that its certificate names.
    by_certificate: Tool,
}

impl Store {
    async fn start(release: Release) -> Result<Self> {
        let security = Arc::new(Security::new(&[])?);
        let flags = ["--bcrypt-cost=4", "--quota-backend-bytes=8000000000"];
        let mut setup = Setup::new(Target::Etcd(release), 3).flags(&flags);
        setup.security = Some(security.clone());

        let (mut cluster, tls) = (Cluster::prepare(setup)?, security.client_flags()?);
        // etcdctl waits for the members.
        cluster.members.iter_mut().try_for_each(Member::start)?;

        let mut etcdctl = Etcdctl::Etcd(Release::V37).tool(&cluster.endpoints())?;
        for flag in tls.iter().map(String::as_str) {
            etcdctl = etcdctl.leading_arg(flag);
        }
        etcdctl = etcdctl.leading_arg("--command-timeout=90s");
        etcdctl = etcdctl.leading_arg("--dial-timeout=90s");

        for command in [
            "user add root:secret",
            "role add root",
            "user grant-role root root",
            "user add app:secret",
            "role add app",
            "role grant-permission app readwrite app/ --prefix",
            "user grant-role app app",
            "user add tool --no-password",
            "user grant-role tool app",
            "put deleted yes",
            "del deleted",
            "compaction 3",
            "auth enable",
        ] {
            etcdctl.run(&command.split(' ').collect::<Vec<_>>())?.ok()?;
        }

        Ok(Self {
            etcdctl: etcdctl.clone().leading_arg("--user=root:secret"),
            by_certificate: etcdctl,
            cluster,
            release,
            tls,
        })
    }

    /// A client of the first member that does not log in or repeat requests by itself.
    fn raw_client(&self) -> Result<Client> {
        self.cluster.members[0].client()
    }

    fn client(&self, user: &str) -> Result<Remote> {
        let path = |flag: &String| flag.split_once('=').unwrap_or_default().1.to_owned();
        let [cacert, cert, key] = self.tls.each_ref().map(path);
        let files = TlsFiles {
            cacert,
            cert,
            key,
            skips_verification: false,
        };
        let endpoints: Vec<_> = self.cluster.members.iter().map(Member::endpoint).collect();
        let builder = Remote::builder(&endpoints).user(user, "secret");
        Ok(files.apply(builder)?.connect()?)
    }

    /// Writes random values of 1,000 bytes, a hundred in each transaction.
    async fn fill(&self, megabytes: usize) -> Result<()> {
        use request::Operation;

        let root = self.client("root")?;
        for batch in 0..megabytes * 10 {
            let value = || {
                let mut bytes = vec![0_u8; 1000];
                rand::fill(&mut bytes[..]);
                bytes
            };

            let put = |n| request::put(format!("data/{batch:06}/{n:02}"), value()).op();
            let txn = catena_client::pb::TxnRequest {
                success: (0..100).map(put).collect(),
                ..Default::default()
            };
            eventually("a write", STEP_TIMEOUT, async || {
                root.txn(txn.clone()).await
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until every member answers.
    async fn answers(&self) -> Result<()> {
        let status = async || self.etcdctl.run(&["endpoint", "status"])?.ok();
        eventually("all members answer", STEP_TIMEOUT, status)
            .await
            .map(drop)
    }

    fn start_etcd_again(&mut self) -> Result<()> {
        self.cluster.members.iter_mut().try_for_each(Member::kill)?;
        for member in &mut self.cluster.members {
            member.set_program(None);
            member.add_flag(&format!("--data-dir={}", member.data_dir().display()));
            member.start()?;
        }
        Ok(())
    }

    /// Checks that each acknowledged write has its revision, that the watch has each key once, and
    /// that the rights are the same. Returns the revision of the last write.
    async fn check(&self, writer: &Writer, watch: &RunningTool) -> Result<i64> {
        let (app, written) = (self.client("app")?, writer.written.lock().clone());
        let stored = app.range(request::get_prefix("app/key/")).await?.kvs;
        let keys = stored.iter().map(|kv| framework::message::text(&kv.key()));
        let keys: Vec<String> = keys.collect();
        let revisions = stored.iter().map(|kv| kv.view().mod_revision);
        let revisions: HashMap<_, _> = keys.iter().zip(revisions).collect();
        for Written { key, revision, .. } in &written {
            let found = revisions.get(key);
            ensure!(found == Some(revision), "{key} has revision {found:?}");
        }

        let events = watch
            .wait_for_output(keys.last().context("no key")?)
            .await?;
        let events = events.lines().filter(|line| line.starts_with("app/key/"));
        let events = Vec::from_iter(events.take(keys.len()));
        ensure!(events == keys, "the watch has other events: {events:?}");

        let refused = app.put(request::put("other", "value")).await;
        ensure!(refused.is_err_and(|error| error.is(errors::PERMISSION_DENIED)));
        Ok(written.last().context("no write")?.revision)
    }
}

/// A client that puts one new key after another.
struct Writer {
    written: Arc<Mutex<Vec<Written>>>,
    /// The number of writes at the last call of [`Writer::progress`].
    seen: std::cell::Cell<usize>,
    task: JoinHandle<()>,
}

/// An acknowledged write.
#[derive(Clone)]
struct Written {
    key: String,
    revision: i64,
    at: Instant,
}

impl Writer {
    fn start(client: Remote) -> Self {
        let written = Arc::new(Mutex::new(Vec::new()));
        let shared = written.clone();
        let task = tokio::spawn(async move {
            for number in 0..u32::MAX {
                let key = format!("app/key/{number:08}");
                if let Ok(put) = client.put(request::put(key.clone(), "value")).await {
                    let (revision, at) = (put.header.unwrap_or_default().revision, Instant::now());
                    shared.lock().push(Written { key, revision, at });
                }
                sleep(Duration::from_millis(20)).await;
            }
        });

        let seen = 0.into();
        Self {
            written,
            seen,
            task,
        }
    }

    /// Waits for further writes. Returns the longest pause between two writes since the last call.
    async fn progress(&self) -> Result<Duration> {
        let wanted = self.written.lock().len() + 5;
        let has_more = async || (self.written.lock().len() >= wanted).then_some(());
        wait_until("writes are acknowledged", STEP_TIMEOUT, has_more).await?;
        let written = self.written.lock();
        let recent = &written[self.seen.replace(written.len() - 1)..];
        let pauses = recent.windows(2).map(|pair| pair[1].at - pair[0].at);
        Ok(pauses.max().unwrap_or_default())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.task.abort();
    }
}
