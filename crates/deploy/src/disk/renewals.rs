//! Renews certificates, signs future ones, and records lock-outs. [`catena_renewal`] describes how
//! the machines use them.

use std::{
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use anyhow::Result;
use catena_renewal::{Renewals, notice, now, pem};
use catena_tls::issue::KeyPair;

use super::{
    authority::{AUTHORITY_DAYS, read_certificate, read_key_pair, validity},
    description,
    directory::Directory,
    files::{replace_file, replace_private_file},
    issued_keys,
};
use crate::{
    decide::renewal,
    model::{
        description::Description,
        holder::{Holder, Keyholder},
        layout::{PROGRAMS, RENEWALS_FILE},
    },
};

pub(crate) fn read(directory: &Directory) -> Result<Renewals> {
    Ok(Renewals::read(&directory.admin().join(RENEWALS_FILE))?)
}

fn save(folder: &Path, renewals: &Renewals) -> Result<()> {
    replace_private_file(folder, RENEWALS_FILE, &renewals.to_string())
}

/// Records in `admin` that all keys that were ever in these folders are locked out. Returns their number.
pub(crate) fn lock_out(directory: &Directory, is_wanted: impl Fn(&Path) -> bool) -> Result<usize> {
    let mut renewals = read(directory)?;
    let key_ids = issued_keys::in_folders(directory, is_wanted)?;
    for key_id in &key_ids {
        renewals.lock_out(key_id.clone());
    }

    save(&directory.admin(), &renewals)?;
    Ok(key_ids.len())
}

/// Drops all that an earlier CA has signed.
pub(crate) fn keep_only_lock_outs(directory: &Directory) -> Result<()> {
    let mut renewals = Renewals::default();
    for key_id in read(directory)?.locked_out() {
        renewals.lock_out(key_id.clone());
    }
    save(&directory.admin(), &renewals)
}

pub(crate) fn is_locked_out(renewals: &Renewals, keyholder: &Keyholder) -> bool {
    read_certificate(keyholder).is_ok_and(|own| renewals.locked_out().contains(&own.key_id))
}

/// Replaces all certificates, and returns their paths. If a key cannot be used, nothing changes.
///
/// The keys stay the same. So a machine needs only one new file, which is not a secret.
pub(crate) fn renew_all(directory: &Directory, days: u32) -> Result<Vec<PathBuf>> {
    let mut keyholders = directory.clients()?;
    keyholders.extend(directory.machines()?);
    if directory.path.join(PROGRAMS).exists() {
        keyholders.extend(directory.programs(&description::read(directory)?));
    }

    let renewals = read(directory)?;
    keyholders.retain(|keyholder| !is_locked_out(&renewals, keyholder));

    let mut certificates = Vec::new();
    for Keyholder { holder, folder } in &keyholders {
        certificates.push(directory.authority.certify(holder, folder, days)?);
    }

    for (Keyholder { holder, folder }, certificate) in keyholders.iter().zip(&certificates) {
        replace_file(folder, holder.certificate_file(), certificate)?;
    }
    Ok(keyholders.iter().map(Keyholder::certificate_path).collect())
}

/// Signs the missing future certificates, and brings all folders up to date.
pub(crate) fn write(directory: &Directory, description: &Description) -> Result<()> {
    let Some(lifetime) = description.renewal_lifetime else {
        return Ok(());
    };

    let mut renewals = read(directory)?;
    renewals.drop_expired(now());
    sign_notices(directory, &mut renewals)?;

    let machines = directory.machines()?;
    let programs = directory.programs(description);
    let clients = directory.clients()?;
    issued_keys::record(directory, &[&machines[..], &programs, &clients].concat())?;

    for keyholder in machines.iter().chain(&programs) {
        extend(directory, &mut renewals, keyholder, lifetime)?;
    }
    save(&directory.admin(), &renewals)?;

    for machine in &machines {
        let key_id = read_certificate(machine)?.key_id;
        let share = renewal::share(&renewals, &key_id, machines.len());
        save(&machine.folder, &share)?;
    }
    Ok(())
}

/// A notice is valid since 1970, so that no wrong clock delays it.
fn sign_notices(directory: &Directory, renewals: &mut Renewals) -> Result<()> {
    for key_id in renewals.locked_out().clone() {
        if !renewals.notices().contains_key(&key_id) {
            let subject = Holder::Client(notice::common_name(&key_id));
            let always = UNIX_EPOCH..validity(AUTHORITY_DAYS).end;
            renewals.add(
                directory
                    .authority
                    .sign(&subject, &KeyPair::generate()?, always)?,
            );
        }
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
    let Keyholder { holder, folder } = keyholder;
    let old = read_certificate(keyholder)?;
    if renewals.locked_out().contains(&old.key_id) {
        return Ok(());
    }

    let key = read_key_pair(&keyholder.key_path())?;
    let time = |secs: i64| UNIX_EPOCH + Duration::from_secs(secs.cast_unsigned());
    for secs in renewal::missing(renewals, &old.key_id, lifetime, now()) {
        let validity = time(secs.start)..time(secs.end);
        renewals.add(directory.authority.sign(holder, &key, validity)?);
    }

    let now = now();
    if let Some(due) = renewals.due(now).find(|due| due.key_id == old.key_id)
        && renewal::replaces(due, &old, lifetime, now)
    {
        replace_file(folder, holder.certificate_file(), &pem(due))?;
    }
    Ok(())
}
