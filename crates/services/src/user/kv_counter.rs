//! Counted ids for users in the store.
//!
//! The last id is the version of the key `last-id`, plus the number in its value, which is `offset NUMBER` or
//! empty. A store increments a key's version with each put, so concurrent writers need no retries.
//!
//! Release 0.7.0 has added the word `gap` to the value if users may have been lost. The ids then come from the
//! clock, as they do for any other value that is not a counter.

use catena_api::KeyValueView;
use catena_client::{
    pb::{PutRequest, RangeRequest, TxnRequest, range_request::SortOrder},
    request::{self, Operation},
};
use catena_data::StoreDatabase;
use catena_middleware::error::{Error, Result};

use super::{
    ids,
    kv_keys::{counter_key, id_in_key, last_read, users_after},
};

/// Leaves room for the version.
const OFFSET_MAX: i64 = 1 << 62;

/// Takes the next id. Returns `None`, and takes none, if one of the keys `unless` exists.
pub(super) async fn next(store: &StoreDatabase, unless: &[String]) -> Result<Option<i64>> {
    let key = counter_key(store);
    let keep_value = PutRequest {
        ignore_value: true,
        ..request::put(key.clone(), "")
    };
    let increment = TxnRequest {
        compare: vec![request::absent(key.clone())],
        success: vec![request::put(key.clone(), "").op()],
        failure: vec![keep_value.op()],
    };
    let txn = TxnRequest {
        compare: unless.iter().cloned().map(request::absent).collect(),
        success: vec![increment.op(), request::get(key).op()],
        failure: Vec::new(),
    };

    let response = store.txn(txn).await?;
    if !response.succeeded {
        return Ok(None);
    }
    let counter =
        last_read(&response).ok_or_else(|| Error::internal("the store returned no id"))?;
    Ok(Some(
        last_id(&counter.view()).unwrap_or_else(ids::from_clock),
    ))
}

/// Makes the counter continue after the highest id of a user. It is behind if users were copied or recovered,
/// because a put cannot set its version.
pub(super) async fn catch_up(store: &StoreDatabase) -> Result<()> {
    let key = counter_key(store);
    let highest = RangeRequest {
        sort_order: SortOrder::Descend.into(),
        keys_only: true,
        ..users_after(store, 0, 1)
    };
    let highest = store.range(highest).await?.kvs.pop();
    let counter = store.range(request::get(key.clone())).await?.kvs.pop();
    let Some((highest, counter)) = highest.zip(counter) else {
        return Ok(());
    };

    let counter = counter.view();
    if let Some((highest, last)) = id_in_key(&highest.key()).zip(last_id(&counter))
        && last < highest
    {
        let value = format!("offset {}", highest - counter.version - 1);
        let raise = TxnRequest {
            compare: vec![request::modified_at(key.clone(), counter.mod_revision)],
            success: vec![request::put(key, value).op()],
            failure: Vec::new(),
        };
        store.txn(raise).await?;
    }
    Ok(())
}

fn last_id(counter: &KeyValueView) -> Option<i64> {
    let text = str::from_utf8(&counter.value).ok()?.to_ascii_lowercase();
    let words: Vec<_> = text.split_whitespace().collect();
    let offset = match words[..] {
        [] => 0,
        ["offset", number] => number.parse().ok()?,
        _ => return None,
    };
    (0..=OFFSET_MAX)
        .contains(&offset)
        .then(|| offset + counter.version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_value_or_an_offset_is_a_counter() {
        for (value, expected) in [
            ("", Some(7)),
            ("offset 100", Some(107)),
            (" Offset  100\r\n", Some(107)),
            ("gap", None),
            ("offset 100 gap", None),
            ("100", None),
            ("offset -1", None),
            ("offset 9223372036854775807", None),
            ("being recovered", None),
        ] {
            let counter = KeyValueView {
                value: value.into(),
                version: 7,
                ..KeyValueView::default()
            };
            assert_eq!(last_id(&counter), expected, "{value:?}");
        }
    }
}
