//! [`Run`]: creates the cluster, carries out the events, and keeps the journal of its commands.

use std::{
    collections::BTreeMap,
    fs,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use rand::{SeedableRng, rngs::StdRng};
use tokio::{net::TcpListener, time::sleep};

use super::{
    bucket::Bucket,
    events::Event,
    model::{Host, Model, ORDERS_HOST},
};
use crate::{
    cluster::{faults::confirmed_orders, guards::install_program, site::Site},
    network::CLIENT,
};

pub(super) const BACKUP_INTERVAL: Duration = Duration::from_secs(8);
pub(super) const BACKUPS_KEPT: u32 = 6;

/// How long the cluster may take to keep a promise again. It is below half of the certificates'
/// lifetime, so that waiting does not make them expire.
const PATIENCE: Duration = Duration::from_secs(150);

/// Where the manual runs the team's program.
pub(super) const PROGRAM_HOST: Host = "10.0.0.2";

const BUCKET_PORT: u16 = 8333;

/// Writes a key every two seconds, and lists those that were acknowledged.
const LOAD: &str = "touch acknowledged; (n=0; while sleep 2; do n=$((n + 1)); \
    . catena-cluster/admin/env; \
    flock load.lock sh -c \"catena etcdctl put /load/$n x && echo /load/$n >>acknowledged\" || :; \
    done) >/dev/null 2>&1 &";

pub(super) struct Run<'a> {
    pub(super) site: &'a Site,
    pub(super) model: Model,
    pub(super) bucket: Bucket,
    pub(super) random: StdRng,
    /// The number of the current event, which makes names unique.
    pub(super) number: usize,
    seed: u64,
    started: Instant,
    journal: Vec<String>,
    /// The first violation of each promise. A run continues after it, to find others.
    violations: BTreeMap<&'static str, String>,
}

impl<'a> Run<'a> {
    pub(super) fn new(site: &'a Site, seed: u64) -> Self {
        Self {
            site,
            model: Model::new(),
            bucket: Bucket::new(seed, site.path("bucket-fails")),
            random: StdRng::seed_from_u64(seed),
            number: 0,
            seed,
            started: Instant::now(),
            journal: Vec::new(),
            violations: BTreeMap::new(),
        }
    }

    pub(super) async fn finish(mut self, events: usize) -> Result<()> {
        if let Err(error) = self.run_events(events).await {
            self.record_violation("commands work", &error);
        }
        if self.violations.is_empty() {
            return Ok(());
        }

        let violations = Vec::from_iter(self.violations.values().cloned());
        bail!("{}\n\n{}", self.journal.join("\n"), violations.join("\n"))
    }

    async fn run_events(&mut self, events: usize) -> Result<()> {
        self.create_cluster().await?;
        self.check_promises().await?;

        for number in 1..=events {
            self.number = number;
            let event = Event::draw(&mut self.random, &self.model);
            let secs = self.started.elapsed().as_secs();
            self.journal
                .push(format!("\n# {number}, after {secs} s: {event:?}"));

            self.carry_out(event).await?;
            self.check_promises().await?;
        }

        self.expect("incidents end", Self::no_incident_is_open)
            .await;
        Ok(())
    }

    async fn carry_out(
        &mut self,
        Event {
            host,
            fault,
            action,
        }: Event,
    ) -> Result<()> {
        if let Some(action) = action {
            self.prepare(action).await?;
        }
        if let Some(fault) = fault {
            self.begin_fault(fault, host).await?;
            self.expect(fault.promise(), Self::status_fails).await;
        }

        if let Some(action) = action {
            self.act(action, host).await?;
        }
        if let Some(fault) = fault {
            self.end_fault(fault, host).await?;
        }
        Ok(())
    }

    async fn create_cluster(&mut self) -> Result<()> {
        let bucket = self.bucket.clone();
        self.site.network.spawn_task("c", async move {
            bucket
                .serve(TcpListener::bind((CLIENT, BUCKET_PORT)).await?)
                .await
        })?;

        self.command(&format!(
            "catena cluster init --hosts {} --orders-on {ORDERS_HOST} --certificate-lifetime 6m \
             --webhook https://chat.example/hook \
             --backup-bucket 's3://key:secret@backups/shop?endpoint=http://{CLIENT}:{BUCKET_PORT}'",
            self.model.hosts.join(",")
        ))?;
        // With fewer heartbeats, more runs can share a machine.
        let settings = format!(
            "interval = '{}s'\nkeep = {BACKUPS_KEPT}\nbucket-keep = {BACKUPS_KEPT}\nreserve = 0\n\
             [settings.member]\nquota-backend-bytes = 8388608\n\
             heartbeat-interval = 400\nelection-timeout = 2000\n\
             [settings.collector]\nresolution = '3s'",
            BACKUP_INTERVAL.as_secs()
        );
        let path = self.site.path("catena-cluster/cluster.toml");
        let text = fs::read_to_string(&path)?;
        fs::write(path, text.replace("[settings.collector]", &settings))?;
        self.command("sed -i 's/access-ttl:.*/access-ttl: 1h/' catena-cluster/admin/auth.yaml")?;
        self.command("catena cluster update")?;

        for host in self.model.hosts.clone() {
            self.set_up_machine(host)?;
        }
        self.retry("catena etcdctl auth status | grep true").await?;
        // Logins are slow on a busy machine, which breaks no promise.
        self.command(
            "echo 'collector: {objectives: [latency: 10s]}' | \
             catena ctl config put collector objectives.yaml -",
        )?;
        install_program(self.site).await?;
        self.place_orders().await?;
        self.command(LOAD)?;
        self.publish_version()?;
        self.create_account("keeper").await?;
        self.model.data.working_tokens.push("keeper".to_owned());
        self.save_backup().await
    }

    async fn place_orders(&mut self) -> Result<()> {
        self.retry(&format!(
            "catena demo --gateway https://{ORDERS_HOST}:8080 --orders 2 \
             --token $(catena ctl auth token demo --scope admin) | grep CONFIRMED"
        ))
        .await?;
        self.model.orders = confirmed_orders(self.site)?;
        Ok(())
    }

    /// Gives a machine a disk and a clock of its own, and starts it.
    pub(super) fn set_up_machine(&mut self, host: Host) -> Result<()> {
        let library = framework::programs::faketime_library()?;
        let library = library.replace("libfaketime.", "libfaketimeMT.");
        self.site.succeeds(&format!(
            "mkdir -p {host}/var/lib; mount -t tmpfs -o size=4g none {host}/var/lib
             echo +0 >{host}.clock
             printf '%s\\n' LD_PRELOAD={library} FAKETIME_TIMESTAMP_FILE=$SITE/{host}.clock \
               FAKETIME_CACHE_DURATION=1 FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1 >{host}.env"
        ))?;

        self.copy_folder(host)?;
        self.systemctl(host, "start")
    }

    pub(super) fn copy_folder(&mut self, host: Host) -> Result<()> {
        self.command(&format!(
            "ssh root@{host} mkdir -pm 700 /etc/catena-member && \
             scp -p catena-cluster/machines/{host}/* root@{host}:/etc/catena-member/"
        ))
    }

    pub(super) fn systemctl(&mut self, host: Host, verb: &str) -> Result<()> {
        self.model.may_lack_audit_records |= verb == "kill";
        self.command(&format!("ssh root@{host} systemctl {verb} catena-member"))
    }

    /// Runs a command of an event, which must succeed.
    pub(super) fn command(&mut self, command: &str) -> Result<()> {
        self.journal.push(command.to_owned());
        self.site.succeeds(command).map(drop)
    }

    /// Like [`command`](Self::command), for one that can meet an election or a starting machine.
    pub(super) async fn retry(&mut self, command: &str) -> Result<()> {
        self.journal.push(command.to_owned());
        self.wait_for(|run| run.site.succeeds(command).map(drop))
            .await
    }

    /// Records a violation unless the check passes in time.
    pub(super) async fn expect(&mut self, promise: &'static str, check: fn(&Self) -> Result<()>) {
        if !self.violations.contains_key(promise)
            && let Err(error) = self.wait_for(check).await
        {
            self.record_violation(promise, &error);
        }
    }

    /// Records a violation unless the check passes at once.
    pub(super) fn require(&mut self, promise: &'static str, check: fn(&Self) -> Result<()>) {
        if !self.violations.contains_key(promise)
            && let Err(error) = check(self)
        {
            self.record_violation(promise, &error);
        }
    }

    pub(super) async fn wait_for(&self, check: impl Fn(&Self) -> Result<()>) -> Result<()> {
        let begun = Instant::now();
        loop {
            match check(self) {
                Err(_) if begun.elapsed() < PATIENCE => {}
                outcome => return outcome,
            }
            sleep(Duration::from_secs(1) + begun.elapsed() / 10).await;
        }
    }

    fn record_violation(&mut self, promise: &'static str, error: &anyhow::Error) {
        let event = self.journal.iter().rfind(|line| line.starts_with("\n#"));
        let event = event.map_or("the start", |line| line.trim());
        let text = format!(
            "seed {} breaks \"{promise}\" at {event}: {error:#}",
            self.seed
        );

        // A run can go on for minutes.
        eprintln!("{text}");
        self.violations.insert(promise, text);
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.site.succeeds("umount --lazy */var/lib") {
            eprintln!("cannot remove the disks: {error:#}");
        }
    }
}
