//! [`Comparison`]: reads orders, reservations and charges side by side, in the order of their ids,
//! and repairs the differences.

use std::collections::BTreeMap;

use catena_api::order::{Reconciliation, State};
use catena_data::{Bucket, millis, now_ms, values};
use catena_middleware::Result;
use tokio::time::{Instant, sleep};

use super::{
    commands::Action,
    ledgers::{Entries, LedgerReader},
    reconciliation::{Mode, Reconciler},
    saga::{Order, is_final},
};

/// The orders, reservations and charges that are read at a time.
pub(super) const PAGE: usize = 500;

/// The most findings in a report.
const FINDINGS_MAX: usize = 1000;

/// An order can be missing too.
type Records = BTreeMap<i64, (Option<Order>, Entries)>;

/// One run of the reconciliation.
pub(super) struct Comparison<'a> {
    reconciler: &'a Reconciler,
    reader: LedgerReader<'a>,
    mode: Mode,
    pub(super) report: Reconciliation,
    /// Whether a final order has differed from its entries, as after the restore of a backup.
    pub(super) has_found_damage: bool,
}

impl<'a> Comparison<'a> {
    pub(super) async fn begin(reconciler: &'a Reconciler, mode: Mode) -> Result<Self> {
        Ok(Self {
            reconciler,
            reader: reconciler.ledgers.reader().await?,
            mode,
            report: Reconciliation::default(),
            has_found_damage: false,
        })
    }

    /// Compares the ids after `after`, up to `end`.
    pub(super) async fn compare(&mut self, mut after: i64, end: i64) -> Result<()> {
        while after < end {
            after = self.compare_page(after, end).await?;
        }
        Ok(())
    }

    /// Returns the last id that is done.
    pub(super) async fn compare_page(&mut self, after: i64, end: i64) -> Result<i64> {
        let (begun, mut finished) = (Instant::now(), Vec::new());
        let (records, page_end) = self.read_page(after, end).await?;
        for (id, (mut order, mut entries)) in records {
            if !self.reconciler.book.shards.is_available(Bucket::of_id(id)) {
                continue;
            }

            // The order may have been stored, or have moved, after its shard was read.
            if order.is_none() && entries.hold_stock_or_money() {
                order = self.reconciler.book.get(id).await?;
                if order.is_some() {
                    entries = self.reader.entries(id).await?;
                }
            }

            match order {
                Some(order) => {
                    let agrees = self.compare_one(&order, &entries).await?;
                    if agrees && is_final(order.state()) && self.is_overdue(&order) {
                        finished.push(order);
                    }
                }
                // It is not refunded: the order service may just have been given an old backup.
                None if entries.hold_stock_or_money() => {
                    self.add(&format!("order {id} does not exist, but {entries}"), None);
                }
                None => {}
            }
        }

        for order in self.reader.without_notification(finished).await {
            self.change(&order, &|_| Action::Step).await?;
            let (id, state) = (order.id, order.state().as_str_name());
            let finding = format!("order {id} is {state}; its notification is missing");
            self.add(&finding, Some("notify its user"));
        }

        // The scheduled run works a fifth of the time, so that new orders do not wait for it.
        if page_end < end && self.mode.is_scheduled() {
            sleep(begun.elapsed() * 4).await;
        }
        Ok(page_end)
    }

    /// Reads the next records, and the id up to which they are complete. Orders are read first: when
    /// an order is final, its reservation and its charge are final too.
    async fn read_page(&self, after: i64, mut end: i64) -> Result<(Records, i64)> {
        let page = format!("id > ? AND id <= ? ORDER BY id LIMIT {PAGE}");
        let book = &self.reconciler.book;
        let orders = book.read_available(&page, values![after, end]).await?;
        end = orders.get(PAGE - 1).map_or(end, |order| order.id);

        let mut records: Records = orders
            .into_iter()
            .map(|order| (order.id, (Some(order), Entries::default())))
            .collect();

        for index in 0..2 {
            let listed = self.reader.list(index, after, PAGE).await?;
            end = end.min(listed.get(PAGE - 1).map_or(end, |entry| entry.order_id));
            for entry in listed {
                let (_, Entries(entries)) = records.entry(entry.order_id).or_default();
                entries[index] = Some(entry);
            }
        }
        records.retain(|id, _| *id <= end);
        Ok((records, end))
    }

    /// Returns whether the order needs nothing.
    async fn compare_one(&mut self, order: &Order, entries: &Entries) -> Result<bool> {
        self.report.compared_orders += 1;
        let repair = match order.state() {
            State::Confirmed if !order.is_backed_by(entries) => {
                self.change(order, &|order| order.on_mismatch(entries, now_ms()))
                    .await?;
                (order.state_after_mismatch(entries) != State::Manual)
                    .then_some("repeat its lost steps")
            }
            State::Cancelled | State::Rejected if entries.hold_stock_or_money() => {
                self.change(order, &|_| Action::Repair).await?;
                Some("return its stock and money")
            }
            State::Manual => None,
            // Between the runs that a person starts, `OverdueSteps` repeats steps.
            state if !is_final(state) && self.is_overdue(order) && !self.mode.is_scheduled() => {
                self.change(order, &|_| Action::Step).await?;
                Some("repeat its step")
            }
            _ => return Ok(true),
        };

        self.has_found_damage |= is_final(order.state());
        let (id, state) = (order.id, order.state().as_str_name());
        self.add(&format!("order {id} is {state}; {entries}"), repair);
        Ok(false)
    }

    /// Whether the messages of its state should have arrived.
    fn is_overdue(&self, order: &Order) -> bool {
        now_ms() - order.since() > millis(self.reconciler.book.timeouts.step)
    }

    async fn change(
        &self,
        order: &Order,
        change: &(dyn Fn(&mut Order) -> Action + Sync),
    ) -> Result<()> {
        if self.mode.is_dry() {
            return Ok(());
        }
        let book = &self.reconciler.book;
        book.change_if_unchanged(order, change).await
    }

    /// Adds a finding if a shard is blocked or missing.
    pub(super) fn report_skipped(&mut self) {
        let count = self.reconciler.book.shards.unavailable_buckets();
        if count > 0 {
            self.add(&format!("the orders of {count} buckets were not compared, because their shard is unavailable"), None);
        }
    }

    /// Adds up all stock and money, which reads whole tables.
    pub(super) async fn audit(&mut self) -> Result<()> {
        for finding in self.reader.audit().await? {
            self.add(&finding, None);
        }
        Ok(())
    }

    /// Without a repair, a finding needs a person.
    fn add(&mut self, finding: &str, repair: Option<&str>) {
        let (outcome, label) = match (repair, self.mode.is_dry()) {
            (Some(repair), true) => (format!("would {repair}"), "repaired"),
            (Some(repair), false) => (format!("sent messages to {repair}"), "repaired"),
            (None, _) => ("needs a person".to_owned(), "unresolved"),
        };
        self.report.unresolved += i64::from(repair.is_none());
        if !self.mode.is_dry() {
            self.reconciler.findings.with_label_values(&[label]).inc();
        }
        if self.report.findings.len() < FINDINGS_MAX {
            self.report.findings.push(format!("{finding}: {outcome}"));
        }
    }
}
