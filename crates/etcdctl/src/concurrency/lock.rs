//! `etcdctl lock`.

use std::{ffi::OsString, os::unix::ffi::OsStringExt, pin::pin, sync::Arc};

use catena_client::{
    Kv, SessionOptions,
    mutex::{lock, unlock},
    request,
};

use super::stop_signal;
use crate::{
    failure::Failure, flag_values::parse_i64, globals::GlobalFlags, kv::data, program,
    session::Session,
};

/// Arguments of `lock`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct LockCommand {
    /// The name of the lock, and a program to run while it is held; without a program, the lock is
    /// held until a signal arrives
    #[arg(value_name = "NAME [COMMAND...]")]
    arguments: Vec<OsString>,

    /// Number of seconds after which the lock is released if this process is killed
    #[arg(long, default_value = "10", value_parser = parse_i64)]
    ttl: i64,
}

impl LockCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let Some((name, command)) = self.arguments.split_first() else {
            return Err(Failure::arguments(
                "lock takes a lock name argument and an optional command to execute",
            ));
        };

        let session = globals.connect().await?;
        let mut options = SessionOptions::default();
        // As in etcdctl, a TTL that is not positive means the default of 60 seconds.
        if self.ttl > 0 {
            options.ttl_secs = self.ttl;
        }

        let lease = session.open_lease(options).await?;
        let held = hold(&session, &lease, name, command).await;

        // The lease expires if it cannot be revoked.
        let _expires_later = lease.close().await;
        held
    }
}

async fn hold(
    session: &Session,
    lease: &catena_client::Session,
    name: &OsString,
    command: &[OsString],
) -> Result<(), Failure> {
    let mut stopped = pin!(stop_signal()?);
    let store: Arc<dyn Kv> = lease.kv().clone();
    let name = data(name);
    let locked = tokio::select! {
        locked = lock(&store, &name, lease.lease()) => locked?,
        () = &mut stopped => return Err(Failure::error("context canceled")),
        _ = lease.lost() => return Err(Failure::error("session expired")),
    };

    let key = locked.key;
    if !command.is_empty() {
        let revision = locked.header.unwrap_or_default().revision;
        let environment = vec![
            ("ETCD_LOCK_KEY", OsString::from_vec(key.to_vec())),
            ("ETCD_LOCK_REV", revision.to_string().into()),
        ];
        let ran = program::run(command, environment).await;
        let unlocked = unlock(store.as_ref(), key).await;
        ran.map_err(|failure| Failure::new(failure.code, failure.reason))?;
        unlocked?;
        return Ok(());
    }

    let found = store.range(request::get(key.clone())).await?;
    if found.kvs.is_empty() {
        return Err(Failure::error("lock lost on init"));
    }

    session.printer.print(&found)?;
    tokio::select! {
        () = stopped => {}
        _ = lease.lost() => return Err(Failure::error("session expired")),
    }
    unlock(store.as_ref(), key).await?;
    Ok(())
}
