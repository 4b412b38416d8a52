//! Brings future certificates and lock-outs to the running machines, through the store.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result};
use catena_client::{Kv, Remote, request};
use catena_renewal::{inbox, notice};
use catena_terminal::print_to_stderr;
use catena_tls::Identity;
use tokio::time::{Instant, sleep};

use crate::{
    decide::{
        plan::{Folder, Plan},
        renewal,
    },
    disk::{authority::read_certificate, directory::Directory, folders, renewals},
    model::{holder::Keyholder, host::Host},
};

/// How long the machines have to confirm a message. They look for one every two seconds.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(12);

const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// What to do if [`deliver`] fails.
pub(crate) const COPY_BY_HAND: &str = "the machines have not learned of the changed keys: \
    copy the file `renewals` from the folder of each machine to /etc/catena-member there, \
    which needs no restart";

/// Like [`folders::write`], and tells the running machines about new and retired keys.
pub(crate) async fn write_and_announce<'a>(
    directory: &Directory,
    plan: &'a Plan,
    days: u32,
) -> Result<Vec<&'a Folder>> {
    let new = plan.select(|folder| !folder.path.exists());
    let changed = folders::write(directory, plan, days)?;
    if !plan.description.renews() {
        return Ok(changed);
    }

    let mut running = plan.description.hosts.clone();
    running.retain(|host| !new.iter().any(|folder| folder.is_machine_at(host)));
    let mut keyholders: Vec<_> = new.into_iter().flat_map(Folder::keyholders).collect();
    if let [only] = &plan.description.hosts[..] {
        // No other machine is left to release its certificates.
        keyholders.push(directory.machine(only));
    }

    // The new folders work for half a lifetime without the delivery, so a failure is only a warning.
    if let Err(error) = deliver(directory, &running, &keyholders).await {
        print_to_stderr(format_args!("warning: {COPY_BY_HAND} ({error:#})"));
    }
    Ok(changed)
}

/// Sends all lock-outs, and the future certificates of `keyholders`, to these machines. Returns the
/// machines that have not confirmed them yet, and that get the messages when they are back.
pub(crate) async fn deliver(
    directory: &Directory,
    hosts: &[Host],
    keyholders: &[Keyholder],
) -> Result<Vec<String>> {
    let renewals = renewals::read(directory)?;
    let store = directory.store(hosts)?.connect()?;

    let mut key_ids = Vec::new();
    for keyholder in keyholders {
        key_ids.push(read_certificate(keyholder)?.key_id);
    }
    let messages = renewal::messages(&renewals, &key_ids);

    let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
    let mut pending = Vec::new();
    for host in hosts {
        let machine = directory.machine(host);
        let recipient = Identity {
            certificate: machine.certificate_path(),
            key: machine.key_path(),
        };
        for message in &messages {
            let send = async || inbox::send(&store, &recipient, message).await;
            pending.push((host, write_until(deadline, send).await?));
        }
    }

    let mut silent = BTreeSet::new();
    for (host, key) in pending {
        if !wait_for_confirmation(&store, &key, deadline).await {
            silent.insert(host.to_string());
        }
    }

    let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
    write_until(deadline, async || notice::publish(&store, &renewals).await).await?;
    Ok(silent.into_iter().collect())
}

/// A machine confirms a message by deleting its key. Returns whether it has done so in time.
async fn wait_for_confirmation(store: &Remote, key: &str, deadline: Instant) -> bool {
    loop {
        let response = store.range(request::get(key.to_owned())).await;
        if response.is_ok_and(|response| response.kvs.is_empty()) {
            return true;
        }
        if Instant::now() >= deadline {
            return false;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Retries a write, because a lock-out of the leader causes an election. A second copy does no harm.
async fn write_until<T>(
    deadline: Instant,
    write: impl AsyncFn() -> Result<T, catena_renewal::Error>,
) -> Result<T> {
    loop {
        match write().await {
            Err(_) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
            result => return result.context("cannot write to the store"),
        }
    }
}
