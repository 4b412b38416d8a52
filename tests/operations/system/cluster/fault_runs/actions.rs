//! The commands of each [`Action`], and its effect on the model.

use anyhow::{Context, Result};
use rand::seq::IndexedRandom;

use super::{
    events::Action,
    model::{Data, Host, ORDERS_HOST},
    run::Run,
};
use crate::cluster::site::CURL;

const STATE_DIR: &str = "/var/lib/catena-member";

const READ_PROGRESS: &str =
    "catena etcdctl get /databases/v1/default/catena-order/progress --print-value-only";

impl Run<'_> {
    /// The account or the client of this event.
    pub(super) fn name(&self) -> String {
        format!("person{}", self.number)
    }

    /// Creates what the action will remove, while the cluster has no fault.
    pub(super) async fn prepare(&mut self, action: Action) -> Result<()> {
        let name = self.name();
        match action {
            Action::DeleteAccount | Action::RevokeSubject | Action::RevokeToken => {
                self.create_account(&name).await
            }
            Action::LockOut => self.command(&format!(
                "catena cluster client {name} && cp -r catena-cluster/clients/{name} ."
            )),
            _ => Ok(()),
        }
    }

    pub(super) async fn act(&mut self, action: Action, host: Host) -> Result<()> {
        let name = self.name();
        match action {
            Action::Kill => self.kill_and_start(&[host]),
            Action::KillAll => self.kill_and_start(&self.model.hosts.clone()),
            Action::WipeDisk => self.wipe_disk(host),
            Action::PutBackDisk => self.put_back_disk(host).await,
            Action::AddMachine => self.add_machine().await,
            Action::RemoveMachine => self.remove_machine(host).await,
            Action::LockOut => {
                self.retry(&format!("catena cluster lock-out client {name}"))
                    .await?;
                self.model.locked_out.push(name);
                Ok(())
            }
            Action::DeleteAccount => {
                // An attempt that seemed to fail can have deleted the account.
                let command =
                    format!("rm {name} 2>&1 | tee /dev/stderr | grep -E 'deleted|no account'");
                self.end_access(&command, "delete").await
            }
            Action::RevokeSubject => {
                self.end_access(&format!("revoke --subject {name}"), "ctl-auth-revoke")
                    .await
            }
            Action::RevokeToken => {
                self.end_access(&format!("revoke <{name}.token"), "ctl-auth-revoke")
                    .await
            }
            Action::RestoreNewBackup => {
                self.save_backup().await?;
                self.restore(self.last_backup()?)
            }
            Action::RestoreOldBackup => {
                let backup = self.model.backups.choose(&mut self.random).cloned();
                self.restore(backup.context("no backup")?)
            }
            Action::RecoverAccounts => self.recover_accounts().await,
            Action::RecoverDocuments => self.recover_documents().await,
            Action::DeleteAllAndUndo => self.delete_all_and_undo().await,
            Action::DeleteAllAndRecover => self.delete_all_and_recover().await,
            Action::DeleteRootAndUndo => self.delete_root_and_undo().await,
            Action::MoveForADrill => self.move_for_a_drill(),
            Action::ReplaceSecrets => self.retry("catena ctl auth replace-secrets").await,
            Action::ReplaceKeys => self.replace_keys().await,
        }
    }

    fn kill_and_start(&mut self, hosts: &[Host]) -> Result<()> {
        for verb in ["kill", "start"] {
            for host in hosts {
                self.systemctl(host, verb)?;
            }
        }
        Ok(())
    }

    fn wipe_disk(&mut self, host: Host) -> Result<()> {
        self.systemctl(host, "kill")?;
        self.command(&format!("ssh root@{host} rm -r {STATE_DIR}"))?;
        self.model
            .audit_records
            .push(("member-replace", host.to_owned()));

        if host == ORDERS_HOST {
            self.restore_databases(host)?;
        }
        self.systemctl(host, "start")
    }

    /// Gives a stopped machine the SQLite files of another machine's last backup.
    fn restore_databases(&mut self, host: Host) -> Result<()> {
        let other = self.model.hosts.iter().find(|other| **other != host);
        let other = other.context("no other machine")?;
        self.command(&format!(
            "scp root@{other}:{STATE_DIR}/backups/latest.tar.gz root@{host}:/var/tmp/backup.tar.gz \
             && ssh root@{host} 'cd /etc/catena-member && catena backup restore \
             /var/tmp/backup.tar.gz catena.toml --state-dir {STATE_DIR} --databases-only'"
        ))
    }

    async fn put_back_disk(&mut self, host: Host) -> Result<()> {
        self.systemctl(host, "kill")?;
        self.command(&format!(
            "ssh root@{host} cp -a {STATE_DIR} {STATE_DIR}.old"
        ))?;
        self.retry(&format!("{READ_PROGRESS} >progress")).await?;
        self.systemctl(host, "start")?;
        if host == ORDERS_HOST {
            self.retry(&format!("{READ_PROGRESS} | grep -vxFf progress"))
                .await?;
        }
        self.retry(&format!(
            "ETCDCTL_ENDPOINTS=https://{host}:2379 catena etcdctl put later x"
        ))
        .await?;

        self.systemctl(host, "kill")?;
        self.command(&format!(
            "ssh root@{host} 'rm -r {STATE_DIR}; mv {STATE_DIR}.old {STATE_DIR}'"
        ))?;
        self.systemctl(host, "start")?;

        if host == ORDERS_HOST {
            self.expect("old databases are named", Self::status_names_old_databases)
                .await;
            self.systemctl(host, "kill")?;
            self.restore_databases(host)?;
            self.systemctl(host, "start")?;
        }
        Ok(())
    }

    async fn add_machine(&mut self) -> Result<()> {
        let host = self
            .model
            .unused_hosts
            .pop()
            .context("no address is left")?;
        self.retry(&format!("catena cluster add {host}")).await?;
        self.model.hosts.push(host);
        self.model
            .audit_records
            .push(("member-add", format!("https://{host}:2380")));
        self.set_up_machine(host)
    }

    async fn remove_machine(&mut self, host: Host) -> Result<()> {
        self.retry(&format!("catena cluster remove {host}")).await?;
        self.model.hosts.retain(|other| *other != host);
        self.systemctl(host, "kill")
    }

    pub(super) async fn create_account(&mut self, name: &str) -> Result<()> {
        self.retry(&format!(
            "echo secret | catena ctl auth put {name} --scope admin"
        ))
        .await?;
        self.log_in(name, name).await
    }

    pub(super) async fn log_in(&mut self, account: &str, token: &str) -> Result<()> {
        let host = self
            .model
            .hosts
            .choose(&mut self.random)
            .context("no machine")?;
        self.retry(&format!(
            r#"{CURL} https://{host}:8080/auth/login --json '{{"username":"{account}","password":"secret"}}' | grep -oP '"access_token":"\K[^"]+' >{token}.token"#
        ))
        .await
    }

    async fn end_access(&mut self, command: &str, audit_action: &'static str) -> Result<()> {
        self.retry(&format!("catena ctl auth {command}")).await?;
        self.model.data.revoked_tokens.push(self.name());
        self.model.audit_records.push((audit_action, self.name()));
        Ok(())
    }

    pub(super) fn publish_version(&mut self) -> Result<()> {
        let content = format!("version: {}", self.model.data.versions.len() + 1);
        self.command(&format!(
            "echo '{content}' | catena ctl config put shop app.yaml -"
        ))?;
        self.model.data.versions.push(content);
        Ok(())
    }

    pub(super) async fn save_backup(&mut self) -> Result<()> {
        let file = format!("backup{}.tar.gz", self.number);
        self.retry(&format!(
            "cp acknowledged {file}.keys; catena backup {file}"
        ))
        .await?;
        self.model.backups.push((file, self.model.data.clone()));
        Ok(())
    }

    pub(super) fn last_backup(&self) -> Result<(String, Data)> {
        self.model.backups.last().cloned().context("no backup")
    }

    fn restore(&mut self, (file, data): (String, Data)) -> Result<()> {
        let hosts = self.model.hosts.clone();
        for host in &hosts {
            self.systemctl(host, "kill")?;
        }
        self.command(&format!("flock load.lock cp {file}.keys acknowledged"))?;
        self.command(&format!("catena cluster move --hosts {}", hosts.join(",")))?;

        // The revision must rise above that of all earlier restores, which can add up.
        let attempt = 1 << self.model.restores;
        for host in &hosts {
            self.copy_folder(host)?;
            self.command(&format!(
                "scp {file} root@{host}:/var/tmp/backup.tar.gz && ssh root@{host} \
                 'cd /etc/catena-member && catena backup restore /var/tmp/backup.tar.gz \
                 catena.toml --state-dir {STATE_DIR} --attempt {attempt}'"
            ))?;
            self.systemctl(host, "start")?;
        }

        self.model.restores += 1;
        self.model.data = data;
        self.model
            .audit_records
            .push(("restore", hosts[0].to_owned()));
        Ok(())
    }

    /// Brings a deleted account back, and deletes a new one.
    async fn recover_accounts(&mut self) -> Result<()> {
        let [deleted, added, returned] = ["a", "b", "c"].map(|suffix| self.name() + suffix);
        self.create_account(&deleted).await?;
        self.save_backup().await?;
        self.command(&format!("catena ctl auth rm {deleted}"))?;
        self.create_account(&added).await?;

        let (file, _) = self.last_backup()?;
        self.retry(&format!(
            "catena backup recover {file} --prefix /auth/ --delete --apply"
        ))
        .await?;
        self.log_in(&deleted, &returned).await?;

        self.model.data.working_tokens.push(returned);
        self.model.data.revoked_tokens.extend([deleted, added]);
        Ok(())
    }

    async fn recover_documents(&mut self) -> Result<()> {
        self.save_backup().await?;
        self.publish_version()?;

        let (file, mut saved) = self.last_backup()?;
        self.retry(&format!(
            "catena backup recover {file} --prefix /config --apply"
        ))
        .await?;
        self.model.data.versions.extend(saved.versions.pop());
        self.publish_version()
    }
}
