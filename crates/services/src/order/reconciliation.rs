//! Finds and repairs what the messages have not achieved.
//!
//! [`OverdueSteps`] repeats commands that have got no reply. [`Reconciler`] reads orders, reservations
//! and charges side by side, in the order of their ids. The scheduled run continues after the last
//! order that it has compared, so its cost does not grow with the number of orders.

use std::{collections::BTreeMap, time::Duration};

use catena_api::{
    ledger::{
        AuditRequest, Entry, ListEntriesRequest, State as EntryState, ledger_client::LedgerClient,
    },
    order::{Reconciliation, State, reconciliations},
};
use catena_app::module::SharedKey;
use catena_data::{FromRow, Ids, millis, now_ms, row, values};
use catena_middleware::{Result, Transport};
use catena_queue::{Job, Progress};
use catena_telemetry::metrics::prometheus::IntCounterVec;
use tokio::time::{Instant, sleep};
use tonic::{Extensions, Request, metadata::MetadataMap};

use super::{
    book::OrderBook,
    saga::{Action, Order, RESOLVED, is_final},
};

/// The orders, reservations and charges that are read at a time.
const PAGE: usize = 500;

/// The most findings in a report.
const FINDINGS_MAX: usize = 1000;

/// How often the scheduled run adds up all stock and money, which reads whole tables.
const AUDIT_INTERVAL: Duration = Duration::from_secs(3600);

/// How long the records of runs are kept.
const RECORD_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

/// Repeats the steps of overdue orders, and finishes a move of buckets whose process has died.
pub(super) struct OverdueSteps(pub(super) OrderBook);

#[tonic::async_trait]
impl Job for OverdueSteps {
    async fn run(&mut self) -> Result<Progress> {
        let book = &self.0;
        book.shards.finish_moves().await?;
        let overdue = book
            .read_all(
                &format!("due_ms BETWEEN 1 AND ? ORDER BY due_ms LIMIT {PAGE}"),
                values![now_ms()],
            )
            .await?;
        for order in &overdue {
            repeat_step(book, order).await?;
        }
        Ok(Progress::of(overdue.len(), PAGE))
    }
}

async fn repeat_step(book: &OrderBook, seen: &Order) -> Result<()> {
    let repeat = |order: &mut Order| {
        Ok(if order == seen {
            order.on_overdue(&book.timeouts, now_ms())
        } else {
            Action::Nothing
        })
    };
    book.change(seen.id, &repeat).await.map(drop)
}

#[derive(Clone)]
pub(super) struct Reconciler {
    pub(super) book: OrderBook,
    pub(super) key: SharedKey,
    /// Inventory and payment.
    pub(super) ledgers: [LedgerClient<Transport>; 2],
    /// Counts findings by whether they were repaired.
    pub(super) findings: IntCounterVec,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// Begins after the last run, and stops at the first open order.
    Scheduled {
        audits: bool,
    },
    All {
        is_dry_run: bool,
    },
}

/// An order, its reservation and its charge. Each can be missing.
type Records = (Option<Order>, [Option<Entry>; 2]);

/// One run.
struct Run<'a> {
    reconciler: &'a Reconciler,
    mode: Mode,
    metadata: MetadataMap,
    report: Reconciliation,
}

row! { struct RunRow { created_ms: i64, compared: i64, findings: String } }

impl Reconciler {
    pub(super) async fn reconcile(&self, mode: Mode) -> Result<Reconciliation> {
        let database = &self.book.shards.databases()[0];
        // Runs from before the clock went back do not count.
        let last_run = database
            .query(
                "SELECT last_id FROM order_reconciliations WHERE last_id <= ? ORDER BY id DESC LIMIT 1",
                values![Ids::first_at(now_ms())],
            )
            .await?;
        let mut last_id = last_run.first().map_or(Ok(0), |row| row.integer(0))?;
        let mut run = Run {
            reconciler: self,
            mode,
            metadata: self.key.metadata().await?,
            report: Reconciliation::default(),
        };
        match mode {
            // An order with a smaller id may still be about to commit.
            Mode::Scheduled { .. } => {
                last_id = run
                    .compare(
                        last_id,
                        Ids::first_at(now_ms() - millis(self.book.timeouts.step)),
                    )
                    .await?
            }
            Mode::All { .. } => drop(run.compare(0, Ids::first_at(now_ms() + 1)).await?),
        }
        if mode != (Mode::Scheduled { audits: false }) {
            run.audit().await?;
        }
        if !run.is_dry() {
            let record = "INSERT INTO order_reconciliations (created_ms, last_id, compared, findings) VALUES (?, ?, ?, ?)";
            database
                .execute(
                    record,
                    values![
                        now_ms(),
                        last_id,
                        run.report.compared_orders,
                        run.report.findings.join("\n")
                    ],
                )
                .await?;
            database
                .delete_older(
                    "order_reconciliations",
                    ("1 = 1", values![]),
                    now_ms() - millis(RECORD_RETENTION),
                )
                .await?;
        }
        Ok(run.report)
    }

    /// The last run, and the last ones before it that have findings.
    pub(super) async fn last_runs(&self) -> Result<Vec<reconciliations::Run>> {
        let query = &RunRow::select("FROM order_reconciliations
            WHERE findings <> '' OR id = (SELECT MAX(id) FROM order_reconciliations) ORDER BY id DESC LIMIT 5");
        let mut runs = Vec::new();
        for row in self.book.shards.databases()[0]
            .query(query, values![])
            .await?
        {
            let row = RunRow::from_row(&row)?;
            runs.push(reconciliations::Run {
                time_ms: row.created_ms,
                compared_orders: row.compared,
                findings: row.findings.lines().map(str::to_owned).collect(),
            });
        }
        Ok(runs)
    }
}

impl Run<'_> {
    fn is_dry(&self) -> bool {
        self.mode == Mode::All { is_dry_run: true }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        Request::from_parts(self.metadata.clone(), Extensions::new(), message)
    }

    /// Compares the ids after `after`, up to `end`. Returns the last id that is done.
    async fn compare(&mut self, mut after: i64, end: i64) -> Result<i64> {
        while after < end {
            let begun = Instant::now();
            let (records, page_end) = self.read_page(after, end).await?;
            for (id, (order, entries)) in records {
                // The order may have been stored, or have moved, after its shard was read.
                let order = match order {
                    None if self.reconciler.book.get(id).await?.is_some() => continue,
                    order => order,
                };
                let is_open = order.as_ref().is_some_and(|order| {
                    !is_final(order.state()) && order.state() != State::Manual
                });
                if is_open && matches!(self.mode, Mode::Scheduled { .. }) {
                    return Ok(id - 1);
                }
                self.compare_one(id, order, entries).await?;
            }
            after = page_end;
            // The scheduled run works a fifth of the time, so that new orders do not wait for it.
            if after < end && matches!(self.mode, Mode::Scheduled { .. }) {
                sleep(begun.elapsed() * 4).await;
            }
        }
        Ok(after)
    }

    /// Reads the next records, and the id up to which they are complete. Orders are read first: when
    /// an order is final, its reservation and its charge are final too.
    async fn read_page(&self, after: i64, mut end: i64) -> Result<(BTreeMap<i64, Records>, i64)> {
        let mut records: BTreeMap<i64, Records> = BTreeMap::new();
        let orders = self
            .reconciler
            .book
            .read_all(&format!("id > ? ORDER BY id LIMIT {PAGE}"), values![after])
            .await?;
        end = end.min(orders.get(PAGE - 1).map_or(end, |order| order.id));
        records.extend(
            orders
                .into_iter()
                .map(|order| (order.id, (Some(order), [None; 2]))),
        );
        for (index, ledger) in self.reconciler.ledgers.iter().enumerate() {
            let request = self.request(ListEntriesRequest {
                after,
                limit: PAGE as i32,
            });
            let entries = ledger.clone().list(request).await?.into_inner().entries;
            end = end.min(entries.get(PAGE - 1).map_or(end, |entry| entry.order_id));
            for entry in entries {
                records.entry(entry.order_id).or_default().1[index] = Some(entry);
            }
        }
        records.retain(|id, _| *id <= end);
        Ok((records, end))
    }

    async fn compare_one(
        &mut self,
        id: i64,
        order: Option<Order>,
        entries: [Option<Entry>; 2],
    ) -> Result<()> {
        let book = &self.reconciler.book;
        let holds = entries
            .iter()
            .flatten()
            .any(|entry| matches!(entry.state(), EntryState::Held | EntryState::Taken));
        let found = || {
            let [reservation, charge] = entries.map(|entry| {
                entry.map_or("missing".to_owned(), |entry| {
                    format!("{} {}", entry.state().as_str_name(), entry.amount)
                })
            });
            format!("its reservation is {reservation}, and its charge is {charge}")
        };
        let Some(order) = order else {
            // It is not refunded: the order service may just have been given an old backup.
            if holds {
                self.add(format!("order {id} does not exist, but {}", found()), None);
            }
            return Ok(());
        };
        self.report.compared_orders += 1;
        let units = order
            .items
            .iter()
            .map(|(_, quantity, _)| i64::from(*quantity))
            .sum();
        let taken = |amount| {
            Some(Entry {
                order_id: id,
                state: EntryState::Taken as i32,
                amount,
            })
        };
        let finding = || format!("order {id} is {}; {}", order.state().as_str_name(), found());
        let since = order.history.last().map_or(0, |(_, time)| *time);
        match order.state() {
            State::Confirmed
                if order.reason == RESOLVED
                    || entries == [taken(units), taken(order.total_cents())] => {}
            State::Confirmed => {
                if !self.is_dry() {
                    book.change(id, &|now| {
                        Ok(if *now == order {
                            now.enter(State::Manual, "MISMATCH", now_ms())
                        } else {
                            Action::Nothing
                        })
                    })
                    .await?;
                }
                self.add(finding(), None);
            }
            State::Manual => self.add(finding(), None),
            State::Cancelled | State::Rejected if holds => {
                if !self.is_dry() {
                    book.change(id, &|_| Ok(Action::Repair)).await?;
                }
                self.add(finding(), Some("return its stock and money"));
            }
            state if !is_final(state) && now_ms() - since > millis(book.timeouts.step) => {
                if !self.is_dry() {
                    repeat_step(book, &order).await?;
                }
                self.add(finding(), Some("repeat its step"));
            }
            _ => {}
        }
        Ok(())
    }

    async fn audit(&mut self) -> Result<()> {
        for (ledger, name) in self
            .reconciler
            .ledgers
            .iter()
            .zip(["stock of", "balance of"])
        {
            for difference in ledger
                .clone()
                .audit(self.request(AuditRequest {}))
                .await?
                .into_inner()
                .differences
            {
                self.add(format!("{name} {difference}"), None);
            }
        }
        Ok(())
    }

    /// Without a repair, a finding needs a person.
    fn add(&mut self, finding: String, repair: Option<&str>) {
        let outcome = match (repair, self.is_dry()) {
            (Some(repair), true) => format!("would {repair}"),
            (Some(repair), false) => format!("sent messages to {repair}"),
            (None, _) => "needs a person".to_owned(),
        };
        self.report.unresolved += i64::from(repair.is_none());
        if !self.is_dry() {
            self.reconciler
                .findings
                .with_label_values(&[if repair.is_some() {
                    "repaired"
                } else {
                    "unresolved"
                }])
                .inc();
        }
        if self.report.findings.len() < FINDINGS_MAX {
            self.report.findings.push(format!("{finding}: {outcome}"));
        }
    }
}

/// The run on the elected instance.
pub(super) struct ScheduledRun {
    pub(super) reconciler: Reconciler,
    /// `None` before the first call, at which the other services may still be starting.
    pub(super) next_audit: Option<Instant>,
}

#[tonic::async_trait]
impl Job for ScheduledRun {
    async fn run(&mut self) -> Result<Progress> {
        let Some(next_audit) = &mut self.next_audit else {
            self.next_audit = Some(Instant::now());
            return Ok(Progress::Idle);
        };
        let audits = Instant::now() >= *next_audit;
        if audits {
            // An audit that fails must not keep new orders from being compared.
            *next_audit = Instant::now() + AUDIT_INTERVAL;
        }
        for finding in self
            .reconciler
            .reconcile(Mode::Scheduled { audits })
            .await?
            .findings
        {
            tracing::warn!(finding, "the reconciliation has found a difference");
        }
        Ok(Progress::Done)
    }
}
