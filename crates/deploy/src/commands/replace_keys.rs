//! The command `replace-keys`. It changes only files, and can be repeated after a failure.

use anyhow::{Context, Result, ensure};
use catena_app::auth::AuthSettings;

use super::instructions;
use crate::{
    decide::{plan::Plan, secrets},
    disk::{
        authority::Authority,
        description::{self, read_token},
        directory::Directory,
        files::{read_if_exists, replace_private_file},
        folders, renewals,
    },
    model::{
        description::Description,
        holder::Keyholder,
        layout::{
            ADMIN, AUTH_FILE, BACKUP_KEY, CLIENTS, DESCRIPTION_FILE, INSTALLED_AT, MEMBER_UNIT,
        },
    },
    remote::members,
};

/// What happened to one secret.
type Outcome = &'static str;

#[tokio::main(flavor = "current_thread")]
pub(super) async fn replace_keys(
    mut directory: Directory,
    force: bool,
    days: u32,
) -> Result<String> {
    let description = description::read(&directory)?;
    let token = read_token(&directory)?;
    folders::checked_plan(&directory, description.clone(), token.clone())?;
    if !force {
        let running = members::running(&description.hosts).await;
        ensure!(
            running.is_empty(),
            "this would lock you out of machines that are serving: {}. Stop their members first, or \
             add --force",
            running.join(", ")
        );
    }

    let keyholders = replace_authority(&mut directory, &description, days)?;
    let signing_key = replace_signing_key(&directory)?;
    let (description, backup_key) = replace_backup_key(&directory, description)?;
    let description = description.with_secrets_id(&format!("{:016x}", rand::random::<u64>()))?;

    let plan = folders::checked_plan(&directory, description, token)?;
    folders::write(&directory, &plan, days)?;

    let clients = directory.path.join(CLIENTS);
    let clients = keyholders.iter().filter_map(|keyholder| {
        let folder = &keyholder.folder;
        folder
            .starts_with(&clients)
            .then(|| folder.display().to_string())
    });
    Ok(format!(
        "replaced the CA, and the keys of all machines, programs and clients that are not locked out\n\
         {signing_key}\n{backup_key}\n\n{}",
        next_steps(&plan, &Vec::from_iter(clients))
    ))
}

/// Returns the holders that have a new key. A holder that is locked out stays locked out.
fn replace_authority(
    directory: &mut Directory,
    description: &Description,
    days: u32,
) -> Result<Vec<Keyholder>> {
    let mut keyholders = directory.clients()?;
    keyholders.extend(directory.machines()?);
    keyholders.extend(directory.programs(description));
    let old_renewals = renewals::read(directory)?;
    keyholders.retain(|keyholder| !renewals::is_locked_out(&old_renewals, keyholder));

    directory.authority = Authority::create(&directory.admin())?;
    for Keyholder { holder, folder } in &keyholders {
        directory.issue(holder, folder, days)?;
    }
    renewals::keep_only_lock_outs(directory)?;
    Ok(keyholders)
}

fn replace_signing_key(directory: &Directory) -> Result<Outcome> {
    let path = directory.admin().join(AUTH_FILE);
    let old =
        catena_text::read_file(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let template = AuthSettings::template("catena").map_err(anyhow::Error::msg)?;
    let Some(new) = secrets::with_signing_key(&old, &template) else {
        return Ok(
            "NOT replaced: the key that signs tokens, because admin/auth.yaml has other keys than \
             `init` writes. Replace them by hand, and run `catena cluster update`",
        );
    };
    replace_private_file(&directory.admin(), AUTH_FILE, &new)?;
    Ok("replaced the key that signs tokens, so all tokens end")
}

fn replace_backup_key(
    directory: &Directory,
    description: Description,
) -> Result<(Description, Outcome)> {
    if description.bucket().is_none() {
        return Ok((description, "there is no bucket, and so no key for backups"));
    }

    let old_keys = read_if_exists(&directory.admin().join(BACKUP_KEY))?.unwrap_or_default();
    let old_keys = catena_text::trim(&old_keys);
    let (new_key, public_key) = (directory.binary.generate_backup_key)()?;
    let Some(text) = secrets::with_backup_key(&description.text, old_keys, &public_key) else {
        let outcome = "NOT replaced: the key for backups, because admin/backup.key names no public \
                       key of `encrypt-to`. Change that setting, and run `catena cluster update`";
        return Ok((description, outcome));
    };

    // The private key is saved before any backup can be encrypted to it.
    let all_keys = format!("{new_key}{old_keys}\n");
    replace_private_file(&directory.admin(), BACKUP_KEY, &all_keys)?;
    let description = Description::parse(text, description.catalog)
        .with_context(|| format!("cannot change {DESCRIPTION_FILE}"))?;
    let outcome = "replaced the key for backups; admin/backup.key keeps the old key for the old \
                   backups. Update its copy in your password manager";
    Ok((description, outcome))
}

fn next_steps(plan: &Plan, clients: &[String]) -> String {
    let mut steps = format!(
        "Stop all machines, because old and new members do not trust each other. Copy each folder \
         to its machine:\n{}\n\
         Then run on each machine:\n  rm -f {INSTALLED_AT}/.state/renewals && systemctl start --no-block {MEMBER_UNIT}\n\n\
         Before their services start, the machines replace the secrets in the store, and end all \
         sessions. If other programs send traces with the collector's key, give them the new one: \
         `catena ctl trace key` prints it",
        instructions::copies(&plan.machines())
    );

    let programs = plan.programs();
    if !programs.is_empty() {
        steps += "\n\nThe programs have new keys. ";
        steps += &instructions::restart(&programs);
    }
    if !clients.is_empty() {
        steps += &format!(
            "\n\nGive these folders to their clients: {}",
            clients.join(", ")
        );
    }
    steps
        + &format!(
            "\n\nRefresh your copies of the folder {ADMIN}. Other secrets, such as passwords, are \
         unchanged: see \"When an administrator leaves\" in docs/operations/security.md"
        )
}
