//! Reads the files.

use std::{
    collections::VecDeque,
    fs::File,
    io::{self, BufRead, BufReader},
};

use super::{
    files::{Files, GAP, START},
    series::Series,
};
use crate::{Gap, Query, Record, SearchResult, now};

/// A search names this many gaps of a member, and sums up the older ones.
const GAPS_MAX: usize = 3;

impl Files {
    pub(super) fn search(&self, query: &Query) -> io::Result<SearchResult> {
        let mut found = SearchResult::default();
        let mut gaps = Vec::new();
        for series in [&self.changes, &self.refusals] {
            series.check()?;
            found.merge(series.search(query)?, query.limit);
            if let Some(start) = series.complete_since()?
                && query.overlaps("", &start)
            {
                let name = series.name;
                gaps.push(format!("files with its {name} before {start} were deleted"));
            }
        }

        let runs = self.runs.records()?;
        gaps.extend(self.gaps(&runs, query));
        let member = &self.options.member;
        found.gaps = Vec::from_iter(gaps.into_iter().map(|text| Gap::new(member, text)));

        let starts = runs.into_iter().filter(|record| record.action == START);
        found.writers = starts.map(|start| start.target.into_owned()).collect();
        found.writers.dedup();
        Ok(found)
    }

    /// The gaps in the time of a query.
    fn gaps(&self, runs: &[Record<'_>], query: &Query) -> Vec<String> {
        let (failure, now) = (self.failure.lock().clone(), now());
        let recorded = runs.iter().filter(|record| record.action == GAP);
        let mut gaps = Vec::from_iter(recorded.map(|gap| (&*gap.target, &*gap.time, &*gap.detail)));
        gaps.extend(failure.iter().map(|(since, why)| (&**since, &*now, &**why)));
        if runs.is_empty() {
            gaps.push(("", &now, "files were deleted while the member was running"));
        }

        gaps.retain(|(start, end, _)| query.overlaps(start, end));
        if gaps.len() > GAPS_MAX {
            gaps.drain(..gaps.len() - GAPS_MAX);
            gaps[0] = ("", gaps[0].1, "the files `runs-*.jsonl` list several gaps");
        }

        let describe = |(start, end, reason): (&str, &str, &str)| match start {
            "" => format!("records before {end} can be missing: {reason}"),
            _ => format!("records from {start} to {end} can be missing: {reason}"),
        };
        gaps.into_iter().map(describe).collect()
    }
}

impl Series {
    fn search(&self, query: &Query) -> io::Result<SearchResult> {
        let may_select = query.line_filter();
        let mut found = SearchResult::default();
        for number in self.numbers()?.into_iter().rev() {
            let start = self.first_time(number)?;
            if !query.overlaps(&start, &now()) {
                continue;
            }

            // One more than the limit shows that there are more.
            let mut newest = VecDeque::new();
            for line in self.lines(number)? {
                let record = Some(line?).filter(|line| may_select(line)).and_then(parse);
                newest.extend(record.filter(|record| query.selects(record)));
                if newest.len() > query.limit + 1 {
                    newest.pop_front();
                }
            }

            let newer = found;
            found = SearchResult {
                records: newest.into(),
                ..SearchResult::default()
            };
            found.merge(newer, query.limit);
            if found.has_more || start < query.since {
                break;
            }
        }
        Ok(found)
    }

    /// The time from which no file is missing; `None` if the series has all its files.
    fn complete_since(&self) -> io::Result<Option<String>> {
        let numbers = self.numbers()?;
        let follows_gap = |number: &&u64| **number > 1 && !numbers.contains(&(**number - 1));
        let first = numbers.iter().rfind(follows_gap);
        first.map(|number| self.first_time(*number)).transpose()
    }

    /// The time of a file's first record; the current time if it has none.
    fn first_time(&self, number: u64) -> io::Result<String> {
        let first = self.lines(number)?.map_while(Result::ok).find_map(parse);
        Ok(first.map_or_else(now, |record| record.time.into_owned()))
    }

    pub(super) fn last_record(&self) -> io::Result<Option<Record<'static>>> {
        let lines = self.lines(self.numbers()?.pop().unwrap_or(1))?;
        let complete = lines.map_while(Result::ok).filter(|it| it.ends_with('}'));
        Ok(complete.last().and_then(parse))
    }

    /// All records of a small series.
    pub(super) fn records(&self) -> io::Result<Vec<Record<'static>>> {
        let mut records = Vec::new();
        for number in self.numbers()? {
            for line in self.lines(number)? {
                records.extend(parse(line?));
            }
        }
        Ok(records)
    }

    /// A file that was deleted meanwhile has no lines.
    fn lines(&self, number: u64) -> io::Result<impl Iterator<Item = io::Result<String>>> {
        let file = match File::open(self.path(number)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(BufReader::new(opened?)),
        };
        let lines = file.into_iter().flat_map(|file| file.split(b'\n'));
        Ok(lines.map(|line| Ok(String::from_utf8(line?).unwrap_or_default())))
    }
}

/// `None` for half a line: either it is being written, or its loss has a record in `runs`.
fn parse(line: String) -> Option<Record<'static>> {
    serde_json::from_str(&line).ok()
}
