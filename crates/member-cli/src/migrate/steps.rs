//! [`Move`]: the steps of a move on one machine.

use std::{
    cell::Cell,
    process::{Child, Command},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use catena_api::etcd::etcdserverpb::HashKvResponse;
use catena_runtime::File;
use catena_terminal::PROGRAM;
use catena_util::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::{
    MigrateOptions, cancel, copy,
    directory::{Directory, Phase},
    etcd_log, hash,
    marks::Mark,
    member::{Member, Status, if_available},
    origin::{Role, WRONG_STORE, identify, stop_wrong_store},
    plan::{Contents, Original, Plan},
    quota, reservation,
};
use crate::{print, shutdown::StopRequests};

/// Pause between two questions to the member. It is short, because writes may be stopped meanwhile.
pub(super) const POLL_PAUSE: Duration = Duration::from_millis(25);

/// After this time without a leader, the other machines are taken to have switched. An election is
/// shorter.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(5);

const CANCELLED_ELSEWHERE: &str = "another machine has cancelled the move";

const AUTH_CHANGED: &str = "users or roles have changed during the move";

const UNFINISHED: &str =
    "the move is not complete: run the same command again, or add --cancel to it";

/// A move, as one machine sees it.
pub(super) struct Move<'a> {
    pub(super) options: &'a MigrateOptions,
    pub(super) member: &'a Member,
    pub(super) directory: &'a Directory,
    pub(super) plan: Plan,
    /// False if the trial copy has shown that the hash needs no translation. This shortens the pause.
    pub(super) translates_hash: Cell<bool>,
}

impl Move<'_> {
    /// Makes a trial copy, which finds missing rights, programs and disk space before writes stop.
    pub(super) async fn rehearse(&self) -> Result<()> {
        let (own, all) = (self.plan.own().name, self.plan.names(|_| true));
        print(&format!("making a trial copy of {own}, one of {all}"));
        let took = self.try_copy().await;
        self.directory.clean()?;
        let took = took?;
        print(&format!("the trial copy took {took:.1?}"));
        ensure!(
            took < self.options.copy_timeout,
            "the copy takes longer than --copy-timeout allows"
        );
        Ok(())
    }

    /// Returns the time for the part that is repeated while writes are stopped.
    async fn try_copy(&self) -> Result<Duration> {
        self.member.auth().await?;
        let (applied, mut hashed) = (
            self.member.status().await?.applied,
            self.member.hash(0).await?,
        );
        self.has_changes_after(applied).await?;

        let start = Instant::now();
        let snapshot = self.create_copy().await?;
        hashed.hash = self.expected_hash(snapshot, hashed).await?;

        let took = start.elapsed();
        let status = self.member.status().await?;
        quota::check(
            &self.directory.copy(),
            self.options.quota_backend_bytes,
            &status,
        )?;

        // etcdutl 3.5 cannot hash a directory.
        if self.options.etcdutl.is_none() {
            copy::compare(self.directory, hashed).await?;
        }
        Ok(took)
    }

    /// Whether etcd may have changed users, roles or members after this entry of its log. Catena
    /// refuses changes of users and roles during a move.
    async fn has_changes_after(&self, index: u64) -> Result<bool> {
        let Some(dir) = self.options.etcd_data_dir.clone() else {
            return Ok(false);
        };
        let id = self.plan.own().id;
        spawn_blocking(move || etcd_log::has_changes_after(&dir, id, index)).await?
    }

    /// All steps after the rehearsal.
    pub(super) async fn begin(&self) -> Result<()> {
        self.directory.save(&self.plan, Phase::Started)?;
        self.switch_after(async {
            self.meet().await?;
            self.in_time(async {
                self.freeze().await?;
                let original = self.copy().await?;
                self.agree(original).await
            })
            .await
        })
        .await
    }

    /// All steps after the copy.
    pub(super) async fn continue_with(&self, original: Original) -> Result<()> {
        self.switch_after(self.in_time(self.agree(original))).await
    }

    /// Runs the preparation, and then the switch. If the preparation fails or is interrupted, no
    /// member has been stopped, and the move is cancelled.
    async fn switch_after(&self, prepare: impl Future<Output = Result<Original>>) -> Result<()> {
        let mut requests = StopRequests::listen_with_hangup()?;
        let prepared = tokio::select! {
            prepared = prepare => prepared,
            _ = requests.next() => Err(anyhow!("interrupted")),
        };
        let original = match prepared {
            Ok(original) => original,
            Err(error) => return Err(self.withdraw(error).await),
        };

        let switched = async {
            self.switch(&original.contents).await?;
            self.finish(original).await
        };
        tokio::select! {
            switched = switched => switched,
            _ = requests.next() => bail!(UNFINISHED),
        }
    }

    /// Cancels the move because of an error. Returns the error, with the state of the cluster.
    async fn withdraw(&self, cause: anyhow::Error) -> anyhow::Error {
        match cancel::withdraw(self.member, self.directory, &self.plan).await {
            Ok(()) => cause.context(cancel::CANCELLED),
            Err(error) => anyhow!(
                "{cause:#}; writes may still be stopped ({error:#}): run the same command with --cancel"
            ),
        }
    }

    async fn in_time(&self, steps: impl Future<Output = Result<Original>>) -> Result<Original> {
        let copied = timeout(self.options.copy_timeout, steps).await;
        copied.map_err(|_| anyhow!("not all copies were complete within --copy-timeout"))?
    }

    /// Waits until the command runs on all machines.
    async fn meet(&self) -> Result<()> {
        let mut waiting = Waiting::new(&format!("`{PROGRAM} migrate` on the machines of"));
        while self.member.status().await?.marks.is_empty() {
            self.member.announce(self.plan.machine).await?;
            let mut missing = Vec::new();
            for machine in self.plan.machines() {
                if !self.member.is_ready(machine).await? {
                    missing.push(machine);
                }
            }
            if waiting.is_over(self.plan.names(|machine| missing.contains(&machine))) {
                break;
            }
            sleep(POLL_PAUSE).await;
        }
        Ok(())
    }

    async fn freeze(&self) -> Result<()> {
        self.member.raise(self.plan.frozen()).await?;
        print("writes are stopped");
        loop {
            let status = self.member.status().await?;
            self.check_frozen(&status)?;
            let mut machines = self.plan.machines();
            if machines.all(|machine| status.marks.contains(&Mark::Frozen { machine })) {
                return Ok(());
            }
            sleep(POLL_PAUSE).await;
        }
    }

    fn check_frozen(&self, status: &Status) -> Result<()> {
        let is_frozen = status.marks.contains(&self.plan.frozen());
        ensure!(is_frozen, CANCELLED_ELSEWHERE);
        status.check_alarms()
    }

    async fn create_copy(&self) -> Result<Arc<dyn File>> {
        let etcdutl = self.options.etcdutl.as_deref();
        copy::create(self.member, &self.plan, self.directory, etcdutl).await
    }

    /// The hash that the copy must have, given that of the member.
    async fn expected_hash(&self, snapshot: Arc<dyn File>, hashed: HashKvResponse) -> Result<u32> {
        if !self.translates_hash.get() {
            return Ok(hashed.hash);
        }
        let translated = spawn_blocking(move || hash::translate(snapshot, &hashed)).await??;
        self.translates_hash.set(translated.is_some());
        Ok(translated.unwrap_or(hashed.hash))
    }

    /// The copy is compared only after the new member has opened it, because opening it twice would
    /// make the pause longer.
    async fn copy(&self) -> Result<Original> {
        if self.options.etcdutl.is_some() {
            self.member.check_auth_is_frozen().await?;
        }

        // etcd's alarm does not stop changes of users, roles and members.
        let auth = self.member.auth().await?;
        let ((mut contents, hashed), snapshot) =
            tokio::try_join!(self.member.contents_and_hash(), self.create_copy())?;
        contents.hash = self.expected_hash(snapshot, hashed).await?;

        let log_index = self.member.status().await?.applied;
        ensure!(self.member.auth().await? == auth, AUTH_CHANGED);
        ensure!(
            self.member.plan().await?.members == self.plan.members,
            "the members have changed during the move"
        );
        self.directory.check_absent()?;

        let original = Original {
            contents,
            log_index,
            incarnation: match self.options.etcdutl {
                Some(_) => None,
                None => copy::incarnation(self.directory)?,
            },
        };

        self.directory.save(&self.plan, Phase::Copied(original))?;
        self.directory.install()?;
        self.check_frozen(&self.member.status().await?)?;

        let (machine, checksum) = (self.plan.machine, self.plan.checksum(&contents));
        self.member
            .raise(Mark::Copied { machine, checksum })
            .await?;
        print(&format!("copied {contents}"));
        Ok(original)
    }

    /// Waits until all machines have equal copies. The others may stop their members before this
    /// member has learnt of the last copy, so the loss of the quorum ends the wait too.
    async fn agree(&self, original: Original) -> Result<Original> {
        let checksum = self.plan.checksum(&original.contents);
        let mut waiting = Waiting::new("the copies of");
        let mut last_led = Instant::now();
        while last_led.elapsed() < LEADERLESS_TIMEOUT {
            if let Some((role, status)) = if_available(identify(self.member, &self.plan).await)? {
                if role != Role::Old {
                    break;
                }
                self.check_frozen(&status)?;

                let differs = |machine| status.copy_of(machine).is_some_and(|it| it != checksum);
                let others = self.plan.names(differs);
                ensure!(others.is_empty(), "the data differs from that of {others}");

                if waiting.is_over(self.plan.names(|machine| status.copy_of(machine).is_none())) {
                    break;
                }
                if status.has_leader {
                    last_led = Instant::now();
                }
            }
            sleep(POLL_PAUSE).await;
        }
        Ok(original)
    }

    /// Runs `--switch` or asks the operator, and waits until the new member answers.
    async fn switch(&self, contents: &Contents) -> Result<()> {
        let mut child = self.start_switch()?;
        let mut waiting =
            Waiting::new("the new member; see its log, and check its URLs and certificates:");
        loop {
            let found = identify(self.member, &self.plan).await;
            match waiting.if_available(found).context(UNFINISHED)? {
                Some((Role::New, _)) => return Ok(()),
                Some((Role::Wrong, _)) => return Err(stop_wrong_store(self.member).await),
                Some((Role::Old, status)) => {
                    let auth = if_available(self.member.auth().await)?;
                    let checked = match auth.is_some_and(|auth| auth != contents.auth) {
                        true => Err(anyhow!(AUTH_CHANGED)),
                        false => self.check_frozen(&status),
                    };
                    if let Err(error) = checked {
                        // Another store may have taken the address between the two requests.
                        let again = if_available(identify(self.member, &self.plan).await)?;
                        if matches!(again, Some((Role::Old, _))) {
                            return self.refuse_copy(&error.to_string());
                        }
                    }
                }
                None => {}
            }

            let exit = child.as_mut().map(Child::try_wait).transpose()?.flatten();
            if let Some(exit) = exit.filter(|exit| !exit.success()) {
                bail!("the command of --switch failed ({exit}); {UNFINISHED}");
            }
            sleep(POLL_PAUSE).await;
        }
    }

    /// Always fails. The data directory stays, because the new member may use it.
    fn refuse_copy(&self, reason: &str) -> Result<()> {
        self.directory.save(&self.plan, Phase::Cancelled)?;
        bail!("{reason}: run the same command with --cancel")
    }

    fn start_switch(&self) -> Result<Option<Child>> {
        let data = &self.directory.data;
        // A member that starts without its directory would create an empty cluster.
        ensure!(
            data.exists(),
            "{} is missing: run the same command with --cancel",
            data.display()
        );

        let Some(command) = &self.options.switch else {
            let (old, new) = match self.options.etcdutl {
                Some(_) => ("Catena", "etcd with --initial-cluster-state existing and"),
                None => ("etcd", "Catena"),
            };
            let data = data.display();
            print(&format!(
                "switch now: kill {old} on this machine, and start {new} with --data-dir {data}"
            ));
            return Ok(None);
        };

        print("running the command of --switch, and waiting for the new member");
        let child = Command::new("sh").args(["-c", command]).spawn();
        Ok(Some(child.context("cannot run sh").context(UNFINISHED)?))
    }

    /// Compares the data of the new member, and releases it.
    pub(super) async fn finish(&self, original: Original) -> Result<()> {
        print("the new member answers");
        let contents = original.contents;
        let ask = async || {
            Ok((
                self.member.contents().await?,
                self.member.status().await?.member_id,
            ))
        };

        let (found, id) = until_answered(ask).await?;
        ensure!(
            !self.plan.is_old(id),
            "the old member runs again; {UNFINISHED}"
        );
        ensure!(id == self.plan.new_id(&self.plan.own()), WRONG_STORE);

        // The new member has the address of the old one, so the old log is complete.
        let has_changes = self.has_changes_after(original.log_index).await;
        if has_changes.context(UNFINISHED)? {
            return self
                .refuse_copy("etcd was asked to change users, roles or members after the copy");
        }

        ensure!(
            found == contents,
            "the new member has {found}, but the old one had {contents}: check its --data-dir and \
             run the same command again, or add --cancel to it"
        );

        print("the new member has the same data");
        self.directory
            .save(&self.plan, Phase::Released(contents, id))?;
        self.release(&contents, id).await
    }

    /// Clears this machine's mark in the new cluster, and waits until the others have done so.
    pub(super) async fn release(&self, contents: &Contents, id: u64) -> Result<()> {
        // The snapshots differ in their marks `Copied`. Clearing all makes the members equal.
        let checksum = self.plan.checksum(contents);
        let copies = self.plan.machines();
        let copies = copies.map(|machine| Mark::Copied { machine, checksum });
        for mark in copies.chain([self.plan.frozen()]) {
            let clear = async || {
                // An old member may have been started again, and must keep its marks.
                self.new_status(id).await?;
                self.member.clear(mark).await
            };
            until_answered(clear).await?;
        }

        let mut waiting = Waiting::new(&format!("`{PROGRAM} migrate` to accept"));
        loop {
            let marks = until_answered(async || self.new_status(id).await)
                .await?
                .marks;
            let is_frozen = |machine| marks.contains(&Mark::Frozen { machine });
            if waiting.is_over(self.plan.names(is_frozen)) {
                break;
            }
            sleep(POLL_PAUSE).await;
        }

        reservation::release(&self.directory.data);
        until_answered(async || self.member.check_writes().await).await?;
        print("the move is complete, and the cluster accepts writes");
        self.member.leave(self.plan.machine).await;
        Ok(())
    }

    async fn new_status(&self, id: u64) -> Result<Status> {
        let status = self.member.status().await?;
        ensure!(status.member_id == id, "the new member was replaced");
        Ok(status)
    }
}

/// Repeats a request to the new member. Giving up would leave the writes stopped.
async fn until_answered<T>(request: impl AsyncFn() -> Result<T>) -> Result<T> {
    loop {
        if let Some(answer) = if_available(request().await).context(UNFINISHED)? {
            return Ok(answer);
        }
        print("waiting for a majority of the new members, including this one");
        sleep(POLL_PAUSE).await;
    }
}

/// Prints the members that a step waits for, or the cause of the wait, whenever they change.
pub(super) struct Waiting {
    subject: String,
    names: String,
}

impl Waiting {
    pub(super) fn new(subject: &str) -> Self {
        Self {
            subject: subject.to_owned(),
            names: String::new(),
        }
    }

    /// Like [`if_available`], but prints why the member does not answer.
    pub(super) fn if_available<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        let cause = result
            .as_ref()
            .err()
            .map(|error| error.root_cause().to_string());
        let answer = if_available(result)?;
        self.is_over(cause.unwrap_or_default());
        Ok(answer)
    }

    fn is_over(&mut self, names: String) -> bool {
        if !names.is_empty() && names != self.names {
            print(&format!("waiting for {} {names}", self.subject));
        }
        self.names = names;
        self.names.is_empty()
    }
}
