//! The arguments of the command, and the step at which it begins.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use anyhow::{Result, anyhow, bail, ensure};

use super::{
    cancel,
    directory::{Directory, Phase},
    member::Member,
    origin::{Origin, Role, identify_again},
    reservation,
    steps::Move,
};
use crate::{
    rebuild::{CREDENTIALS_ADVICE, refusal_of_credentials},
    remote_store::{RemoteStore, TlsFiles},
};

/// Arguments of `catena migrate`.
#[derive(clap::Args, Clone, Debug)]
pub struct MigrateOptions {
    /// The data directory to create; it gets the owner of its parent
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    /// The data directory of the running etcd, or its wal-dir if it has one; it is only read
    #[arg(long, value_name = "DIR", required_unless_present_any = ["etcdutl", "cancel"], conflicts_with = "etcdutl")]
    pub(super) etcd_data_dir: Option<PathBuf>,

    /// The client URL of the member on this machine; with authentication, as
    /// https://root:PASSWORD@HOST:PORT
    #[arg(
        long,
        env = "CATENA_ENDPOINTS",
        hide_env_values = true,
        value_name = "URL"
    )]
    endpoints: String,

    /// Shell command that stops the old member on this machine and starts the new one; without it,
    /// you are asked to do so
    #[arg(long, value_name = "COMMAND")]
    pub(super) switch: Option<String>,

    /// Move from Catena to etcd; the value is etcd's own etcdutl, which creates the directory
    #[arg(long, value_name = "PROGRAM")]
    pub(super) etcdutl: Option<PathBuf>,

    /// Cancel the move if the copies are not complete this long after writes have stopped
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = catena_text::duration)]
    pub(super) copy_timeout: Duration,

    /// The quota of the new member, which the copy must fit; by default the old member's quota
    #[arg(long, value_name = "BYTES", value_parser = catena_text::bytes)]
    pub(super) quota_backend_bytes: Option<u64>,

    /// Only check the cluster and time a trial copy; writes continue
    #[arg(long)]
    check: bool,

    /// Let the old cluster accept writes again; refused after the first write to the new one
    #[arg(long, conflicts_with = "check")]
    cancel: bool,

    #[command(flatten)]
    tls: TlsFiles,
}

/// Runs `catena migrate`.
#[tokio::main(flavor = "current_thread")]
pub async fn run(options: &MigrateOptions) -> Result<ExitCode> {
    match migrate(options).await {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(error) => Err(match refusal_of_credentials(&error) {
            Some(_) => anyhow!("{error:#}; {CREDENTIALS_ADVICE}"),
            None => error,
        }),
    }
}

async fn migrate(options: &MigrateOptions) -> Result<()> {
    let member = &Member::connect(&RemoteStore::new(&options.endpoints, options.tls.clone())?)?;
    let directory = &Directory::open(&options.data_dir)?;
    if options.cancel {
        return cancel::run(member, directory).await;
    }

    let with_plan = |plan| Move {
        options,
        member,
        directory,
        plan,
        translates_hash: true.into(),
    };

    if let Some((plan, phase)) = directory.progress()? {
        ensure!(
            !options.check,
            "a move with this --data-dir has begun: continue it without --check, or add --cancel"
        );
        let earlier = with_plan(plan);
        if resume(&earlier, phase).await? {
            return Ok(());
        }
    }
    directory.check_absent()?;

    let status = member.status().await?;
    ensure!(
        !["3.0.", "3.1.", "3.2.", "3.3.", "3.4."]
            .iter()
            .any(|old| status.version.starts_with(old)),
        "etcd {} is too old: upgrade it to 3.5 first",
        status.version
    );
    status.check_alarms()?;

    let mut new = with_plan(member.plan().await?);
    ensure!(
        status.copy_of(new.plan.machine).is_none(),
        "a move with another --data-dir has copied this member: name that directory"
    );

    if let Some(other) = reservation::other_move(&member.endpoint, &directory.data) {
        ensure!(
            status.marks.is_empty(),
            "a move with another --data-dir has stopped the writes: name {}",
            other.display()
        );
    }

    if !options.check {
        new.plan.origin = Some(Origin::read(member, options.etcdutl.is_some()).await?);
        directory.reserve(&new.plan, Phase::Started)?;
    }

    // If an earlier command has stopped the writes, a rehearsal would make the pause longer.
    if options.check || status.marks.is_empty() {
        new.rehearse().await?;
    }

    match options.check {
        true => Ok(()),
        false => new.begin().await,
    }
}

/// Completes the move of an earlier command. Returns false if the move must begin again.
async fn resume(earlier: &Move<'_>, phase: Phase) -> Result<bool> {
    let (member, directory, plan) = (earlier.member, earlier.directory, &earlier.plan);
    directory.reserve(plan, phase)?;
    match (phase, identify_again(member, plan).await?) {
        (Phase::Released(contents, id), Some((Role::New, _))) => {
            earlier.release(&contents, id).await?;
        }
        (Phase::Released(..), _) => return Err(directory.was_released()),
        (_, Some((Role::Wrong, _))) => return Err(directory.wrong_store()),
        (_, Some((Role::Old, status))) if status.member_id != plan.own().id => {
            bail!("--endpoints must name the member {}", plan.own().name)
        }
        (Phase::Started, _) => return Ok(false),
        (Phase::Copied(original), Some((Role::New, _))) => earlier.finish(original).await?,
        (_, Some((Role::Old, status)))
            if phase == Phase::Cancelled || status.copy_of(plan.machine).is_none() =>
        {
            directory.give_up(plan)?;
            return Ok(false);
        }
        (Phase::Copied(original), _) => earlier.continue_with(original).await?,
        (Phase::Cancelled, _) => bail!("this move cannot continue: add --cancel"),
    }
    Ok(true)
}
