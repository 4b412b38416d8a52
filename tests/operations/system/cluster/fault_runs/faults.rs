//! The commands that begin and end each [`Fault`].

use anyhow::Result;
use tokio::time::sleep;

use super::{
    events::Fault,
    model::Host,
    run::{BACKUP_INTERVAL, Run},
};

/// The store clears its alarm while it has any room, so small values fill what large ones leave.
const FILL_STORE: &str = "for size in 900000 200000 40000; do \
    catena etcdctl defrag --cluster; catena etcdctl alarm disarm; \
    while head -c $size /dev/zero | tr '\\0' x | catena etcdctl put /filler/$(date +%s%N); do :; done; \
    done; sleep 3; catena etcdctl alarm list | grep NOSPACE";

/// What `catena status` advises.
const EMPTY_STORE: &str = "catena etcdctl del /filler/ --prefix; \
    catena etcdctl compaction --physical \
    $(catena etcdctl get none -w json | sed -E 's/.*\"revision\":([0-9]+).*/\\1/') || :; \
    catena etcdctl defrag --cluster; catena etcdctl alarm disarm; catena etcdctl put room x";

impl Fault {
    pub(super) fn promise(self) -> &'static str {
        match self {
            Self::MachineDown => "status shows a missing machine",
            Self::WrongClock { .. } => "status shows a wrong clock",
            Self::FullStore => "status shows a full store",
            Self::FullDisk => "status shows a full disk",
            Self::FailingBucket => "status shows a failing bucket",
            Self::DamagedFile(_) => "status shows a damaged file",
        }
    }
}

impl Run<'_> {
    pub(super) async fn begin_fault(&mut self, fault: Fault, host: Host) -> Result<()> {
        match fault {
            Fault::MachineDown => self.systemctl(host, "kill"),
            Fault::WrongClock { secs, on_all } => {
                let hosts = if on_all { "*" } else { host };
                self.command(&format!("sed -i 's/.*/{secs:+}/' {hosts}.clock"))?;
                // Renewals and backups get the time to act on it.
                sleep(BACKUP_INTERVAL * 3 / 2).await;
                Ok(())
            }
            Fault::FullStore => self.retry(FILL_STORE).await,
            Fault::FullDisk => {
                self.model.may_lack_audit_records = true;
                let used = format!("$(df --output=used {host}/var/lib | tail -n 1)");
                // The alert gets the time to begin. Meanwhile, the machine can delete old backups and so get room.
                self.retry(&format!(
                    "mount -o remount,size=$(({used} + 8))k {host}/var/lib && sleep {} && \
                     df --output=pcent {host}/var/lib | grep -E '(99|100)%'",
                    BACKUP_INTERVAL.as_secs()
                ))
                .await
            }
            Fault::FailingBucket => self.command("touch bucket-fails"),
            Fault::DamagedFile(name) => self.command(&format!(
                "ssh root@{host} 'echo damaged > /etc/catena-member/{name}'"
            )),
        }
    }

    pub(super) async fn end_fault(&mut self, fault: Fault, host: Host) -> Result<()> {
        match fault {
            Fault::MachineDown if self.model.hosts.contains(&host) => self.systemctl(host, "start"),
            Fault::MachineDown => Ok(()),
            Fault::WrongClock { .. } => self.command("sed -i 's/.*/+0/' *.clock; sleep 2"),
            Fault::FullStore => self.retry(EMPTY_STORE).await,
            Fault::FullDisk => self.command(&format!("mount -o remount,size=4g {host}/var/lib")),
            Fault::FailingBucket => self.command("rm bucket-fails"),
            Fault::DamagedFile(name) => self.command(&format!(
                "scp -p catena-cluster/machines/{host}/{name} root@{host}:/etc/catena-member/"
            )),
        }
    }
}
