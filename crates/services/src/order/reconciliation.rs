//! [`Reconciler`]: chooses the orders that a run compares, and records the runs.
//!
//! A run that a person starts compares all orders. The cost of a scheduled run does not grow with
//! their number. It compares three ranges:
//!
//! 1. The new orders, and one page before them. A restored database differs in these orders first.
//! 2. Further pages before them, for as long as each page has such a difference.
//! 3. The next pages of a sweep, which goes through all older orders again and again.

use std::time::Duration;

use catena_api::order::{Reconciliation, reconciliations};
use catena_data::{FromRow, Ids, millis, now_ms, row, values};
use catena_middleware::Result;
use catena_queue::{Job, Progress};
use catena_telemetry::metrics::prometheus::IntCounterVec;
use tokio::time::Instant;

use super::{
    book::OrderBook,
    comparison::{Comparison, PAGE},
    ledgers::Ledgers,
};

/// The pages of the sweep in one run. At the default interval, these are 5 million orders a day.
const SWEEP_PAGES: usize = 4;

/// How often the scheduled run adds up all stock and money.
const AUDIT_INTERVAL: Duration = Duration::from_secs(3600);

/// How long the records of runs are kept.
const RECORD_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Clone)]
pub(super) struct Reconciler {
    pub(super) book: OrderBook,
    pub(super) ledgers: Ledgers,
    /// Counts findings by whether they were repaired.
    pub(super) findings: IntCounterVec,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Scheduled { audits: bool },
    All { is_dry_run: bool },
}

impl Mode {
    pub(super) fn is_scheduled(self) -> bool {
        matches!(self, Self::Scheduled { .. })
    }

    pub(super) fn is_dry(self) -> bool {
        self == Self::All { is_dry_run: true }
    }
}

row! { struct RunRow { created_ms: i64, compared: i64, findings: String } }

row! {
    /// Where the next scheduled run continues.
    #[derive(Clone, Default)]
    struct Position {
        /// The record that has this position.
        id: i64,
        /// Greater ids are new.
        last_id: i64,
        /// The sweep continues after this id.
        swept_id: i64,
        /// The findings of that record.
        findings: String,
    }
}

impl Reconciler {
    pub(super) async fn reconcile(&self, mode: Mode) -> Result<Reconciliation> {
        // Runs from before the clock went back do not count.
        let last = "FROM order_reconciliations WHERE last_id <= ? ORDER BY id DESC LIMIT 1";
        let rows = self.book.shards.databases()[0]
            .query(&Position::select(last), values![Ids::first_at(now_ms())])
            .await?;
        let recorded = Position::first(&rows)?.unwrap_or_default();
        let mut position = recorded.clone();
        self.book.shards.refresh().await;

        let mut comparison = Comparison::begin(self, mode).await?;
        match mode {
            Mode::Scheduled { .. } => self.advance(&mut comparison, &mut position).await?,
            Mode::All { .. } => comparison.compare(0, i64::MAX).await?,
        }

        comparison.report_skipped();
        if mode != (Mode::Scheduled { audits: false }) {
            comparison.audit().await?;
        } else if comparison.report.findings.is_empty()
            && self.is_current(&recorded, &position).await?
        {
            return Ok(comparison.report);
        }

        if !mode.is_dry() {
            self.record(&comparison.report, &position).await?;
        }
        Ok(comparison.report)
    }

    /// Whether a run without findings would add nothing to the last record. An idle shop then writes
    /// only with each audit.
    async fn is_current(&self, recorded: &Position, now: &Position) -> Result<bool> {
        if !recorded.findings.is_empty() || recorded.swept_id != now.swept_id {
            return Ok(false);
        }
        let newer = values![recorded.last_id];
        let orders = self.book.read_available("id > ? LIMIT 1", newer).await?;
        Ok(orders.is_empty())
    }

    async fn advance(&self, comparison: &mut Comparison<'_>, at: &mut Position) -> Result<()> {
        let mut begin = self.page_before(at.last_id).await?;
        // Most younger orders are still open.
        at.last_id = Ids::first_at(now_ms() - millis(self.book.timeouts.step));
        comparison.compare(begin, at.last_id).await?;

        while std::mem::take(&mut comparison.has_found_damage) && begin > 0 {
            let end = begin;
            begin = self.page_before(end).await?;
            comparison.compare(begin, end).await?;
        }

        for _ in 0..SWEEP_PAGES {
            if at.swept_id < begin {
                at.swept_id = comparison.compare_page(at.swept_id, begin).await?;
            }
        }

        if at.swept_id >= begin {
            at.swept_id = 0;
        }
        Ok(())
    }

    /// The id after which the page begins that ends with `end`.
    async fn page_before(&self, end: i64) -> Result<i64> {
        let page = format!("id <= ? ORDER BY id DESC LIMIT {PAGE}");
        let orders = self.book.read_available(&page, values![end]).await?;
        let before = orders.iter().rev().nth(PAGE - 1);
        Ok(before.map_or(0, |order| order.id))
    }

    /// A run replaces the previous one if it has the same findings, which would fill the table.
    async fn record(&self, report: &Reconciliation, position: &Position) -> Result<()> {
        let (database, now) = (&self.book.shards.databases()[0], now_ms());
        let (compared, findings) = (report.compared_orders, report.findings.join("\n"));
        let mut tx = database.begin().await?;
        let insert = "INSERT INTO order_reconciliations (created_ms, last_id, swept_id, compared, findings) VALUES (?, ?, ?, ?, ?)";
        let row = values![
            now,
            position.last_id,
            position.swept_id,
            compared,
            &findings
        ];
        tx.execute(insert, row).await?;

        if !findings.is_empty() {
            let same = "DELETE FROM order_reconciliations WHERE id = ? AND findings = ?";
            tx.execute(same, values![position.id, findings]).await?;
        }
        tx.commit().await?;

        let (all, before) = (("1 = 1", values![]), now - millis(RECORD_RETENTION));
        let deleted = database.delete_older("order_reconciliations", all, before);
        deleted.await.map(drop)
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

/// The run on the elected instance.
pub(super) struct ScheduledRun {
    pub(super) reconciler: Reconciler,
    /// `None` before the first call, at which the other services may still be starting.
    pub(super) next_audit: Option<Instant>,
    /// The findings of the previous run, which are not logged again.
    pub(super) known: Vec<String>,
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

        let run = self.reconciler.reconcile(Mode::Scheduled { audits });
        let findings = run.await?.findings;
        for finding in findings.iter().filter(|new| !self.known.contains(new)) {
            tracing::warn!(finding, "the reconciliation has found a difference");
        }
        self.known = findings;
        Ok(Progress::Done)
    }
}
