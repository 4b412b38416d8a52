//! Transactions that lose a deadlock.

use anyhow::Result;
use catena_data::{DB_BUSY, Database, Message, Transaction, outbox, values};
use framework::case;
use futures_util::future::{join, join_all};

use crate::{
    Backend, Case,
    backend::{ITEMS, integers},
};

pub(crate) const CASES: &[Case] = &[
    case!(the_loser_of_a_deadlock_is_repeated),
    case!(a_loser_that_has_read_changed_rows_is_not_repeated),
    case!(concurrent_transactions_create_and_change_one_row),
];

const ADD: &str = "UPDATE items SET amount = amount + 1 WHERE id = ?";
const AMOUNTS: &str = "SELECT amount FROM items ORDER BY id";

/// Two transactions lock one row each with `first`, and then change both rows.
async fn deadlock(
    backend: &Backend,
    first: &str,
) -> Result<(Database, [catena_middleware::Result<()>; 2])> {
    let database = backend.open(&ITEMS).await?;
    let insert = "INSERT INTO items VALUES (1, 0), (2, 0)";
    database.execute(insert, values![]).await?;

    let (mut a, mut b) = (database.begin().await?, database.begin().await?);
    for (tx, id) in [(&mut a, 1), (&mut b, 2)] {
        tx.query(first, values![id]).await?;
        tx.execute(ADD, values![id]).await?;
        tx.publish(Message::new("t", "k", "once"))?;
    }

    let finish = async |mut tx: Transaction, id: i64| {
        tx.execute(ADD, values![id]).await?;
        tx.commit().await
    };
    let results = join(finish(a, 2), finish(b, 1)).await;
    Ok((database, results.into()))
}

async fn the_loser_of_a_deadlock_is_repeated(backend: &Backend) -> Result<()> {
    let lock = "SELECT id FROM items WHERE id = ? {for update}";
    let (database, results) = deadlock(backend, lock).await?;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_eq!(integers(&database, AMOUNTS).await?, [2, 2]);
    assert_eq!(outbox::backlog(&database).await?.messages, 2);
    Ok(())
}

async fn a_loser_that_has_read_changed_rows_is_not_repeated(backend: &Backend) -> Result<()> {
    let read = "SELECT amount FROM items WHERE id = ? {for update}";
    let (database, results) = deadlock(backend, read).await?;
    let errors = Vec::from_iter(results.into_iter().filter_map(Result::err));
    assert!(
        matches!(&errors[..], [error] if error.is(&DB_BUSY)),
        "{errors:?}"
    );
    assert_eq!(integers(&database, AMOUNTS).await?, [1, 1]);
    assert_eq!(outbox::backlog(&database).await?.messages, 1);
    Ok(())
}

/// The statements of the example in `docs/services/queue.md`. On MySQL, each insert takes a shared lock.
async fn concurrent_transactions_create_and_change_one_row(backend: &Backend) -> Result<()> {
    let database = backend.open(&ITEMS).await?;
    let client = async || {
        for _ in 0..10 {
            let mut tx = database.begin().await?;
            let create = "INSERT INTO items (id, amount) VALUES (?, 0)";
            tx.insert_new(create, values![1]).await?;
            tx.execute(ADD, values![1]).await?;
            tx.commit().await?;
        }
        anyhow::Ok(())
    };

    for result in join_all((0..4).map(|_| client())).await {
        result?;
    }
    assert_eq!(integers(&database, AMOUNTS).await?, [40]);
    Ok(())
}
