//! The queue of proposals, from callers to the batcher.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_store::{Command, Outcome};
use tokio::sync::{mpsc, oneshot};

use super::admission::{Admission, Permit};
use crate::{
    ProposeError,
    node::{LeaderLocation, Shared},
};

/// Maximum number of proposals in the queue, and of those that the batcher has taken from it and
/// not sent yet. With large requests, the limit on bytes in [`super::admission`] applies first.
pub(super) const PROPOSALS_MAX: usize = 32 << 10;

/// Maximum number of entries that are committed and not applied while new proposals are accepted,
/// as in etcd.
const BACKLOG_MAX: u64 = 5000;

/// Maximum number of bytes of the commands in one entry, which must fit into a frame of the
/// transport.
pub(super) const COMMAND_BYTES_MAX: usize = 32 << 20;

/// A command that has no answer yet.
pub(super) struct Proposal {
    pub(super) command: Bytes,
    pub(super) reply: oneshot::Sender<Result<Outcome, ProposeError>>,
    /// When it was admitted.
    pub(super) admitted: Duration,
    pub(super) deadline: Duration,
    /// Whether no leader was known when it was admitted.
    pub(super) leaderless: bool,
    pub(super) _permit: Permit,
}

impl Proposal {
    pub(super) fn answer(self, result: Result<Outcome, ProposeError>) {
        // The caller may have given up.
        let _receiver_dropped = self.reply.send(result);
    }
}

/// Sends proposals to the batcher.
pub(crate) struct ProposalQueue {
    sender: mpsc::Sender<Proposal>,
    admission: Arc<Admission>,
}

/// The batcher's end of the queue; see [`super::run`].
pub(crate) struct ProposalReceiver {
    pub(super) proposals: mpsc::Receiver<Proposal>,
    pub(super) admission: Arc<Admission>,
}

impl ProposalQueue {
    /// Creates a queue and its receiver.
    pub(crate) fn new() -> (Self, ProposalReceiver) {
        let (sender, proposals) = mpsc::channel(PROPOSALS_MAX);
        let admission = Arc::new(Admission::default());
        let receiver = ProposalReceiver {
            proposals,
            admission: admission.clone(),
        };
        (Self { sender, admission }, receiver)
    }

    /// Replicates a command and returns its outcome, as applied on this member.
    pub(crate) async fn propose(
        &self,
        shared: &Shared,
        command: &Command,
    ) -> Result<Outcome, ProposeError> {
        let command = encode(command)?;
        let permit = self.admission.admit(command.len());
        let permit = permit.ok_or(ProposeError::TooManyRequests)?;
        if apply_is_behind(shared) {
            return Err(ProposeError::TooManyRequests);
        }

        let (reply, outcome) = oneshot::channel();
        let admitted = shared.now();
        let proposal = Proposal {
            command,
            reply,
            admitted,
            deadline: admitted + shared.settings.total_request_timeout,
            leaderless: shared.leader() == LeaderLocation::Unknown,
            _permit: permit,
        };

        match self.sender.try_send(proposal) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Full(_)) => return Err(ProposeError::TooManyRequests),
            Err(mpsc::error::TrySendError::Closed(_)) => return Err(ProposeError::Stopped),
        }
        outcome.await.unwrap_or(Err(ProposeError::Stopped))
    }
}

/// Whether too many entries are committed and not applied to accept more proposals.
pub(super) fn apply_is_behind(shared: &Shared) -> bool {
    shared.consensus.backlog() > BACKLOG_MAX
}

pub(super) fn encode(command: &Command) -> Result<Bytes, ProposeError> {
    let command = command.encode();
    match command.len() > COMMAND_BYTES_MAX {
        true => Err(ProposeError::TooLarge),
        false => Ok(command),
    }
}
