//! Signs certificates in advance, and brings them and the lock-outs to the machines. [`catena_renewal`]
//! describes the whole.

use std::{
    collections::BTreeSet,
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::{Context, Result};
use catena_client::{Kv, request};
use catena_member_cli::files::{PRIVATE, write_file};
use catena_renewal::{Renewals, inbox, is_renewal_of, notice, now, pem, schedule};
use catena_tls::{Identity, Summary, issue::KeyPair};
use tokio::time::{Instant, sleep};

use crate::{
    disk::authority::{AUTHORITY_DAYS, Holder, read_key_pair, validity},
    disk::directory::{ADMIN, Directory, Keyholder},
    disk::files::replace_file,
    disk::issued_keys,
    model::description::Description,
    model::host::Host,
};

/// The file in `admin` has all that was signed and locked out. That of a machine lacks its own certificates.
pub(crate) const RENEWALS_FILE: &str = "renewals";

/// How long the machines have to confirm a message. They look for one every two seconds.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(12);

const RETRY_PAUSE: Duration = Duration::from_millis(250);

pub(crate) fn certificate((holder, folder): &Keyholder) -> Result<Summary> {
    Ok(Summary::read(&folder.join(holder.certificate_file()))?)
}

pub(crate) fn read(directory: &Directory) -> Result<Renewals> {
    let path = directory.path.join(ADMIN).join(RENEWALS_FILE);
    Ok(Renewals::read(&path)?)
}

fn save(directory: &Directory, renewals: &Renewals) -> Result<()> {
    write_file(
        &directory.path.join(ADMIN),
        RENEWALS_FILE,
        &renewals.to_string(),
        PRIVATE,
    )
}

/// Records in `admin` that all keys that were ever in these folders are locked out. Returns their number.
pub(crate) fn lock_out(directory: &Directory, is_wanted: impl Fn(&Path) -> bool) -> Result<usize> {
    let (mut renewals, key_ids) = (
        read(directory)?,
        issued_keys::in_folders(directory, is_wanted)?,
    );
    for key_id in &key_ids {
        renewals.lock_out(key_id.clone());
    }
    save(directory, &renewals)?;
    Ok(key_ids.len())
}

pub(crate) fn is_locked_out(directory: &Directory, holder: &Keyholder) -> Result<bool> {
    let renewals = read(directory)?;
    Ok(certificate(holder).is_ok_and(|own| renewals.locked_out().contains(&own.key_id)))
}

/// Signs the missing future certificates, and brings all folders up to date.
pub(crate) fn write(directory: &Directory, description: &Description) -> Result<()> {
    let Some(lifetime) = description.renewal_lifetime else {
        return Ok(());
    };
    let (mut renewals, machines) = (read(directory)?, directory.machines()?);
    let holders = [machines.clone(), directory.programs(description)?].concat();
    issued_keys::record(directory, &[holders.clone(), directory.clients()?].concat())?;
    for holder in &holders {
        extend(directory, &mut renewals, holder, lifetime)?;
    }
    save(directory, &renewals)?;
    for machine in &machines {
        let own = certificate(machine)?.key_id;
        let share = renewals.only(|key_id| *key_id != own || machines.len() == 1);
        write_file(&machine.1, RENEWALS_FILE, &share.to_string(), PRIVATE)?;
    }
    Ok(())
}

/// Also renews the certificate in the folder, so that a copy of the folder never brings an expired one back.
fn extend(
    directory: &Directory,
    renewals: &mut Renewals,
    keyholder: &Keyholder,
    lifetime: i64,
) -> Result<()> {
    let (old, (holder, folder)) = (certificate(keyholder)?, keyholder);
    if renewals.locked_out().contains(&old.key_id) {
        return Ok(());
    }
    let key = read_key_pair(&folder.join(holder.key_file()))?;
    let time = |secs: i64| UNIX_EPOCH + Duration::from_secs(secs.cast_unsigned());
    for validity in schedule(now(), lifetime) {
        if !renewals.has(&old.key_id, validity.end) {
            renewals.add(directory.authority.sign(
                holder,
                &key,
                time(validity.start)..time(validity.end),
            )?);
        }
    }
    let outlasts_lifetime = old.validity.end > now() + lifetime;
    match renewals.due(now()).find(|due| due.key_id == old.key_id) {
        Some(due) if outlasts_lifetime || is_renewal_of(due, &old, now()) => {
            replace_file(folder, holder.certificate_file(), &pem(due))
        }
        Some(_) | None => Ok(()),
    }
}

/// Sends all lock-outs, and the future certificates of `holders`, to these machines. Returns those that
/// have not confirmed it yet: they get the message when they are back.
pub(crate) async fn deliver(
    directory: &Directory,
    hosts: &[Host],
    holders: &[Keyholder],
) -> Result<Vec<String>> {
    let (renewals, store) = (read(directory)?, directory.store(hosts)?.connect()?);
    let key_ids = holders.iter().map(|holder| Ok(certificate(holder)?.key_id));
    let key_ids: Vec<_> = key_ids.collect::<Result<_>>()?;
    let mut messages = Vec::from_iter(
        key_ids
            .iter()
            .map(|wanted| renewals.only(|key_id| key_id == wanted)),
    );
    if messages.is_empty() {
        messages.push(renewals.only(|_| false));
    }
    let (mut pending, deadline) = (Vec::new(), Instant::now() + CONFIRMATION_TIMEOUT);
    for host in hosts {
        let (holder, folder) = directory.machine(host);
        let machine = Identity {
            certificate: folder.join(holder.certificate_file()),
            key: folder.join(holder.key_file()),
        };
        for message in &messages {
            let send = async || inbox::send(&store, &machine, message).await;
            pending.push((host, write_until(deadline, send).await?));
        }
    }
    let mut silent = BTreeSet::new();
    for (host, key) in pending {
        while !store
            .range(request::get(key.clone()))
            .await
            .is_ok_and(|found| found.kvs.is_empty())
        {
            if Instant::now() >= deadline {
                silent.insert(host.to_string());
                break;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
    let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
    for key_id in renewals.locked_out() {
        let subject = Holder::Client(notice::common_name(key_id));
        let signed =
            directory
                .authority
                .sign(&subject, &KeyPair::generate()?, validity(AUTHORITY_DAYS))?;
        write_until(deadline, async || {
            notice::publish(&store, key_id, &signed).await
        })
        .await?;
    }
    Ok(silent.into_iter().collect())
}

/// Repeats a write, because a lock-out of the leader causes an election. A second copy does no harm.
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

/// What to do if [`deliver`] fails.
pub(crate) const COPY_BY_HAND: &str = "the machines have not learned of the changed keys: copy the file `renewals` from the folder of each machine to /etc/catena-member there, which needs no restart";

/// Tells the other machines about the keys in new folders. The folders work without that for half a
/// lifetime, so a failure is only a warning.
pub(crate) async fn announce(directory: &Directory, description: &Description, new: &[Keyholder]) {
    let mut others = description.hosts.clone();
    others.retain(|host| {
        new.iter()
            .all(|(_, folder)| *folder != directory.machine_folder(host))
    });
    if description.renewal_lifetime.is_some()
        && let Err(error) = deliver(directory, &others, new).await
    {
        crate::print_to_stderr(format_args!("warning: {COPY_BY_HAND} ({error:#})"));
    }
}
