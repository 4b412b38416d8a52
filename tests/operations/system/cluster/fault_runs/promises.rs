//! The promises Y1 to Y10 of RELIABILITY.md, as checks of the cluster against its model.

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::{
    model::ORDERS_HOST,
    run::{BACKUP_INTERVAL, BACKUPS_KEPT, PROGRAM_HOST, Run},
};
use crate::cluster::{
    faults::confirmed_orders,
    guards::WITH_TOKEN,
    site::{CURL, with_real_addresses},
};

/// A line of `catena status`.
#[derive(Debug, Deserialize)]
struct Check {
    check: String,
    subject: String,
    state: String,
    detail: String,
}

#[derive(Deserialize)]
struct Status {
    checks: Vec<Check>,
}

impl Run<'_> {
    pub(super) async fn check_promises(&mut self) -> Result<()> {
        self.wait_for(Self::all_machines_serve)
            .await
            .context("not all machines serve")?;

        self.expect(
            "backups follow their data",
            Self::newest_backups_have_newest_data,
        )
        .await;
        self.expect("status passes", Self::status_passes).await;
        self.expect("the program serves", Self::program_serves)
            .await;
        self.expect("no order is lost", Self::orders_exist).await;
        self.expect("backups are complete", Self::new_backup_has_the_orders)
            .await;
        self.expect("a user signs up", Self::user_signs_up).await;
        self.require("no id is given twice", Self::ids_of_users_differ);
        self.require("the history stays", Self::history_is_long_enough);
        self.require("no write is lost", Self::acknowledged_writes_exist);

        self.require("access stays ended", Self::ended_access_is_refused);
        self.require("accounts work", Self::working_tokens_are_accepted);
        self.require("backups have the lock-outs", Self::store_has_lock_outs);
        self.require("documents keep their history", Self::versions_are_unchanged);

        self.require("changes have audit records", Self::audit_records_exist);
        self.require("no gap is claimed", Self::audit_log_claims_no_gap);
        self.model.audit_records.clear();
        Ok(())
    }

    /// This needs valid certificates. As systemd does, it first starts units that have stopped.
    fn all_machines_serve(&self) -> Result<()> {
        let hosts = self.model.hosts.join(" ");
        let command = format!(
            "for host in {hosts}; do ssh root@$host systemctl start catena-member; done
             ssh root@{PROGRAM_HOST} systemctl start catena-shop
             for host in {hosts}; do {CURL} https://$host:8080/readyz; done
             catena etcdctl endpoint health; catena etcdctl put /event/{}/ x",
            self.number
        );
        self.site.succeeds(&command).map(drop)
    }

    fn newest_backups_have_newest_data(&self) -> Result<()> {
        let mut backups = "$(catena backup ls | tail -n 1 | cut -d ' ' -f 1)".to_owned();
        for host in &self.model.hosts {
            backups += &format!(" {host}/var/lib/catena-member/backups/latest.tar.gz");
        }
        let command = format!(
            "for backup in {backups}; do echo $backup >&2; \
             catena backup recover $backup --prefix /event/{}/ --show; done",
            self.number
        );
        self.site.succeeds(&command).map(drop)
    }

    fn program_serves(&self) -> Result<()> {
        let host = self.model.hosts[0];
        let call = format!("{CURL} {WITH_TOKEN} https://{host}:8080/shop");
        self.site.prints(&call, "open").map(drop)
    }

    fn orders_exist(&self) -> Result<()> {
        let found = confirmed_orders(self.site)?;
        let expected = &self.model.orders;
        ensure!(
            expected.iter().all(|id| found.contains(id)),
            "{found:?}, not {expected:?}"
        );
        Ok(())
    }

    /// Adds the new id to the file `user-ids`. The machines take turns.
    fn user_signs_up(&self) -> Result<()> {
        let hosts = &self.model.hosts;
        let host = hosts[self.number % hosts.len()];
        let command = format!(
            r#"{CURL} {WITH_TOKEN} https://{host}:8080/users --json '{{"name":"Ann"}}' | grep -oP '"id":\K[0-9]+' >>user-ids"#
        );
        self.site.succeeds(&command).map(drop)
    }

    fn ids_of_users_differ(&self) -> Result<()> {
        let repeated = self.site.succeeds("sort user-ids | uniq --repeated")?;
        ensure!(repeated.is_empty(), "{repeated}");
        Ok(())
    }

    fn new_backup_has_the_orders(&self) -> Result<()> {
        let host = self.model.hosts[0];
        let command =
            format!("catena backup verify {host}/var/lib/catena-member/backups/latest.tar.gz");
        self.site.prints(&command, "orders.db").map(drop)
    }

    pub(super) fn status_names_the_undo(&self) -> Result<()> {
        let command = "catena status | grep \"recover --undo $(cat mistake)\"";
        self.site.succeeds(command).map(drop)
    }

    pub(super) fn status_names_old_databases(&self) -> Result<()> {
        let report = self.site.succeeds("catena status || true")?;
        let names_orders = |text: &str| {
            let mut lines = report.lines();
            lines.any(|line| line.contains(text) && line.contains("catena-order"))
        };
        ensure!(names_orders("neither served nor saved"), "{report}");

        // The report has a line about the disk only if the member has noticed its rollback. A
        // change of the leader can prevent that.
        let disk = format!("{} disk", with_real_addresses(ORDERS_HOST));
        ensure!(
            !report.contains(&disk) || names_orders("can repair its SQLite databases"),
            "{report}"
        );
        Ok(())
    }

    fn history_is_long_enough(&self) -> Result<()> {
        // The first and the last interval can be partial, and a restart with a clock ahead costs one.
        let expected = BACKUP_INTERVAL * (BACKUPS_KEPT - 3);
        let shortest = self.bucket.shortest_history().unwrap_or(expected);
        ensure!(
            shortest >= expected,
            "the bucket went back only {shortest:?}"
        );
        Ok(())
    }

    fn acknowledged_writes_exist(&self) -> Result<()> {
        let command = "sort acknowledged >expected; \
            catena etcdctl get /load/ --prefix --keys-only >stored; sort stored | comm -23 expected -";
        let lost = self.site.succeeds(command)?;
        ensure!(lost.is_empty(), "{lost}");
        Ok(())
    }

    /// The checks that fail. Incidents outlast their causes, so they are checked only at the end.
    fn failures(&self) -> Result<Vec<String>> {
        let output = self.site.run("catena status --json")?;
        let status: Status = serde_json::from_str(&output.stdout).context(output.stderr)?;

        let mut failures = Vec::new();
        for Check {
            check,
            subject,
            state,
            detail,
        } in status.checks
        {
            let fails = ["failure", "unknown"].contains(&state.as_str());
            if fails && check != "incident" {
                failures.push(format!("{check} {subject}: {detail}"));
            }
        }
        Ok(failures)
    }

    fn status_passes(&self) -> Result<()> {
        let failures = self.failures()?;
        ensure!(failures.is_empty(), "{failures:?}");
        Ok(())
    }

    pub(super) fn status_fails(&self) -> Result<()> {
        ensure!(!self.failures()?.is_empty(), "no check fails");
        Ok(())
    }

    pub(super) fn no_incident_is_open(&self) -> Result<()> {
        self.site.succeeds("catena status >&2").map(drop)
    }

    fn ended_access_is_refused(&self) -> Result<()> {
        self.tokens_get(&self.model.data.revoked_tokens, "401")?;

        for client in &self.model.locked_out {
            let flags = format!("--cert {client}/client.pem --key {client}/client.key");
            self.all_machines_answer(&flags, ":2379/version", "000")?;
        }
        Ok(())
    }

    fn working_tokens_are_accepted(&self) -> Result<()> {
        self.tokens_get(&self.model.data.working_tokens, "200")
    }

    fn tokens_get(&self, names: &[String], status: &str) -> Result<()> {
        for name in names {
            let flags = format!("--oauth2-bearer $(cat {name}.token)");
            self.all_machines_answer(&flags, ":9580/v1/config/default/shop/app.yaml", status)?;
        }
        Ok(())
    }

    /// curl has the status 000 for a refused handshake.
    fn all_machines_answer(&self, flags: &str, port_and_path: &str, status: &str) -> Result<()> {
        let hosts = &self.model.hosts;
        let urls = format!("https://{{{}}}{port_and_path}", hosts.join(","));
        let command = format!("{CURL} {flags} -o /dev/null -w '%{{http_code}} ' '{urls}'");

        let statuses = self.site.run(&command)?.stdout;
        ensure!(
            statuses == format!("{status} ").repeat(hosts.len()),
            "{flags}: {statuses}"
        );
        Ok(())
    }

    fn store_has_lock_outs(&self) -> Result<()> {
        let command = "for key in $(sed -n 's/^locked-out //p' catena-cluster/admin/renewals); do \
            catena etcdctl get /certificates/v1/locked-out/$key --keys-only | grep .; done";
        self.site.succeeds(command).map(drop)
    }

    fn versions_are_unchanged(&self) -> Result<()> {
        let expected = &self.model.data.versions;
        let stored = self.site.succeeds(&format!(
            "for n in $(seq {}); do catena ctl config get shop app.yaml --version $n; done",
            expected.len()
        ))?;
        ensure!(stored.lines().eq(expected), "{stored:?}, not {expected:?}");
        Ok(())
    }

    fn audit_records_exist(&self) -> Result<()> {
        for (action, target) in &self.model.audit_records {
            let command = format!("catena ctl audit {target} --action {action} --json");
            let output = self.site.run(&command)?;

            // A member with a full disk loses records, and says so.
            let admits_loss = output.stderr.contains("No space left");
            ensure!(
                output.stdout.contains(action) || admits_loss,
                "{command}: {output:?}"
            );
        }
        Ok(())
    }

    fn audit_log_claims_no_gap(&self) -> Result<()> {
        if !self.model.may_lack_audit_records {
            let warnings = self.site.run("catena ctl audit none")?.stderr;
            ensure!(!warnings.contains("missing"), "{warnings}");
        }
        Ok(())
    }
}
