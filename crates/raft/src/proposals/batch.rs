//! The batch of commands that one log entry carries.
//!
//! ```text
//! format: u8 │ proposer_id: u64 │ seq: u64 │ count: u32 │ count × (len: u32 │ command)      (integers little endian)
//! ```
//!
//! `proposer_id` and `seq` are the id of the batch: `proposer_id` is a random number that is drawn
//! when a member starts, and `seq` counts its batches. A member that applies a batch with its own
//! `proposer_id` answers the local clients that wait for it. So outcomes are never sent over the
//! network, and a forwarded proposal is answered even if the leader that appended it is gone.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use catena_store::{Command, codec::DecodeError};

use crate::types::EncodedBatch;

/// The format that is written. All others are refused.
const FORMAT: u8 = 1;

/// Bytes before the first command.
pub(crate) const HEAD_BYTES: usize = 1 + 8 + 8 + 4;

/// Maximum number of commands for which memory is reserved before they are decoded.
const COUNT_TRUSTED: usize = 1024;

/// Bytes before each command: its length.
pub(crate) const COMMAND_HEAD_BYTES: usize = 4;

/// Identifies a batch in the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct BatchId {
    /// A random number, drawn when the proposing member started.
    pub(crate) proposer_id: u64,
    /// Counts the batches of this process.
    pub(crate) seq: u64,
}

/// Why bytes are not a batch.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BatchError {
    /// Shorter than announced.
    #[error("batch ends early")]
    Short,
    /// Written in another format.
    #[error("batch has format {0}, this version reads format {FORMAT}")]
    Format(u8),
    /// More bytes after the last command.
    #[error("batch is followed by {0} more bytes")]
    Trailing(usize),
    /// A command cannot be decoded.
    #[error("invalid command in batch: {0}")]
    Command(#[from] DecodeError),
}

/// Encodes a batch of commands that are encoded already.
pub(crate) fn encode<'a>(
    batch_id: BatchId,
    commands: impl Iterator<Item = &'a Bytes> + Clone,
) -> EncodedBatch {
    let (count, bytes) = commands.clone().fold((0, 0), |(count, bytes), command| {
        (count + 1, bytes + command.len())
    });
    let mut out = BytesMut::with_capacity(HEAD_BYTES + count * COMMAND_HEAD_BYTES + bytes);
    out.put_u8(FORMAT);
    out.put_u64_le(batch_id.proposer_id);
    out.put_u64_le(batch_id.seq);
    out.put_u32_le(count as u32);
    for command in commands {
        out.put_u32_le(command.len() as u32);
        out.put_slice(command);
    }
    EncodedBatch(out.freeze())
}

/// Decodes the id of the batch and the number of its commands.
pub(crate) fn head(batch: &EncodedBatch) -> Result<(BatchId, usize), BatchError> {
    let mut bytes = batch.0.as_ref();
    if bytes.len() < HEAD_BYTES {
        return Err(BatchError::Short);
    }

    let format = bytes.get_u8();
    if format != FORMAT {
        return Err(BatchError::Format(format));
    }

    let batch_id = BatchId {
        proposer_id: bytes.get_u64_le(),
        seq: bytes.get_u64_le(),
    };
    let count = bytes.get_u32_le() as usize;
    if count.saturating_mul(COMMAND_HEAD_BYTES) > bytes.len() {
        return Err(BatchError::Short);
    }
    Ok((batch_id, count))
}

/// Decodes a whole batch.
pub(crate) fn decode(batch: &EncodedBatch) -> Result<(BatchId, Vec<Command>), BatchError> {
    let (batch_id, count) = head(batch)?;
    let mut bytes = batch.0.slice(HEAD_BYTES..);

    // A decoded command takes far more memory than the four bytes of its length here. So a wrong
    // count must not decide how much memory is reserved.
    let mut commands = Vec::with_capacity(count.min(COUNT_TRUSTED));
    for _ in 0..count {
        if bytes.len() < COMMAND_HEAD_BYTES {
            return Err(BatchError::Short);
        }
        let len = bytes.get_u32_le() as usize;
        if bytes.len() < len {
            return Err(BatchError::Short);
        }
        commands.push(Command::decode(&bytes.split_to(len))?);
    }

    match bytes.len() {
        0 => Ok((batch_id, commands)),
        left => Err(BatchError::Trailing(left)),
    }
}

#[cfg(test)]
mod tests {
    use catena_store::Request;

    use super::*;

    const BATCH_ID: BatchId = BatchId {
        proposer_id: 7,
        seq: 9,
    };

    fn commands() -> Vec<Command> {
        ["1.0.0", "2.0.0", "3.0.0"]
            .map(|version| Command::new(Request::ClusterVersion(version.to_owned())))
            .to_vec()
    }

    fn batch() -> EncodedBatch {
        let encoded: Vec<Bytes> = commands().iter().map(Command::encode).collect();
        encode(BATCH_ID, encoded.iter())
    }

    #[test]
    fn batch_round_trips() {
        let (batch_id, decoded) = decode(&batch()).unwrap();
        assert_eq!((batch_id, decoded), (BATCH_ID, commands()));
    }

    #[test]
    fn truncated_batch_is_refused() {
        let whole = batch();
        for len in 0..whole.0.len() {
            assert!(
                decode(&EncodedBatch(whole.0.slice(..len))).is_err(),
                "{len}"
            );
        }
    }

    #[test]
    fn flipped_bit_does_not_panic() {
        let whole = batch();
        for at in 0..whole.0.len() * 8 {
            let mut bytes = whole.0.to_vec();
            bytes[at / 8] ^= 1 << (at % 8);
            let _either = decode(&EncodedBatch(bytes.into()));
        }
    }

    #[test]
    fn bytes_after_the_batch_are_refused() {
        let mut bytes = batch().0.to_vec();
        bytes.push(0);
        assert!(matches!(
            decode(&EncodedBatch(bytes.into())),
            Err(BatchError::Trailing(1))
        ));
    }
}
