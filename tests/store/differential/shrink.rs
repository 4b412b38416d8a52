//! Reduces the operations that lead to a difference.

use std::time::{Duration, Instant};

use anyhow::Result;
use framework::Target;

use crate::{
    operation::Operation,
    run::{Difference, run},
};

/// Time limit. After that the best result so far is used.
const SHRINK_TIMEOUT: Duration = Duration::from_secs(180);

/// Removes operations as long as a difference remains. Returns the indexes of the remaining ones,
/// and their difference.
pub(crate) async fn shrink(
    reference: Target,
    subject: Target,
    operations: &[Operation],
    mut kept: Vec<usize>,
    mut difference: Difference,
) -> Result<(Vec<usize>, Difference)> {
    let end = Instant::now() + SHRINK_TIMEOUT;
    kept.truncate(difference.index + 1);

    let mut chunk = kept.len() / 2;
    while chunk > 0 && Instant::now() < end {
        let mut start = 0;
        while start < kept.len() && Instant::now() < end {
            let mut fewer = kept.clone();
            fewer.drain(start..(start + chunk).min(kept.len()));

            let steps: Vec<_> = fewer
                .iter()
                .map(|index| operations[*index].clone())
                .collect();
            match run(reference, subject, &steps).await? {
                Some(found) => {
                    fewer.truncate(found.index + 1);
                    (kept, difference) = (fewer, found);
                }
                None => start += chunk,
            }
        }
        chunk /= 2;
    }
    Ok((kept, difference))
}
