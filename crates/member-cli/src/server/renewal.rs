//! `--renewals-file`: connects a member with [`catena_renewal`].

use std::{path::Path, sync::Arc};

use anyhow::{Context, Result, ensure};
use catena_renewal::{Health, Keeper, now};
use catena_server::{Member, MemberTls};
use catena_telemetry::metrics::write_samples;
use catena_tls::{Peers, Summary};

use super::lock_out::LockOut;

/// How long after the end of its certificate a client is still reported.
const EXPIRED_SECS_MAX: i64 = 7 * 24 * 60 * 60;

pub(super) struct Renewal {
    keeper: Keeper,
    lock_out: LockOut,
    peers: Arc<Peers>,
    /// The common name of members, which report their own certificates.
    own_name: String,
}

impl Renewal {
    /// Applies the lock-outs, so it comes before the member listens.
    pub(super) fn open(file: &Path, data_dir: &Path, tls: &MemberTls) -> Result<Self> {
        let settings = tls.peer.settings().clone();
        let files = settings.identity.zip(settings.authorities);
        let (identity, authority) =
            files.context("--renewals-file needs --peer-cert-file and --peer-trusted-ca-file")?;

        let (path, peers) = (identity.certificate.clone(), Arc::<Peers>::default());
        let keeper = Keeper::open(file, identity, authority, peers.clone())?;
        let own = Summary::read(&path)?;
        ensure!(
            own.validity.end > now(),
            "{} has expired, so the others refuse this machine: check its clock, or run `catena cluster renew`, and copy the new file here",
            path.display()
        );

        tls.client.track(peers.clone());
        tls.peer.track(peers.clone());
        Ok(Self {
            keeper,
            lock_out: LockOut::open(data_dir, &own, &tls.peer)?,
            peers,
            own_name: own.names.common_name,
        })
    }

    pub(super) fn attach(self, member: &mut Member) {
        let Self {
            keeper,
            lock_out,
            peers,
            own_name,
        } = self;
        let health = keeper.health();
        let audit = member.auditor();
        let on_lock_out = move |key_id: &str| audit("lock-out", key_id, "");
        member.run_in_background("renewal", Box::pin(keeper.run(member.kv(), on_lock_out)));
        member.run_in_background("lock-out", Box::pin(lock_out.watch(member.node().clone())));

        member.add_metrics(Box::new(move |text| {
            let Health { lifetime, problem } = health.borrow().clone();
            write_samples(
                text,
                "catena_server_renewal_failing",
                "1 while the member cannot renew its certificate, or use its file of renewals.",
                problem.iter().map(|error| ([("error", error.as_str())], 1)),
            );
            write_samples(
                text,
                "catena_server_certificate_lifetime_seconds",
                "The lifetime of the certificates that are renewed automatically.",
                lifetime.map(|secs| ([], secs.cast_unsigned())),
            );

let seen = peers.expiries(now() - EXPIRED_SECS_MAX);
            let clients = seen.iter().filter(|(name, _)| *name != own_name);
            write_samples(
                text,
                "catena_server_client_certificate_expiry_timestamp_seconds",
                "When the last certificate that a client has presented expires, in seconds since 1970.",
                clients.map(|(name, end)| ([("client", name.as_str())], end.cast_unsigned())),
            );
        }));
    }
}
