//! Runs the trace checker, and simulates loss, duplication and clock skew in its input.

use std::hash::{DefaultHasher, Hash, Hasher};

use hustings_trace::{Checker, Fact, Reader, Record, Report, Source};

/// The records parsed from a cluster's journals or spans.
#[derive(Debug, Clone)]
pub(crate) struct Trace {
    pub(crate) form: Form,
    pub(crate) records: Vec<Record>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    Journals,
    Spans,
}

impl Trace {
    /// Reads the file of each member.
    pub(crate) fn read(form: Form, files: impl IntoIterator<Item = (String, String)>) -> Trace {
        let mut reader = Reader::new();
        let mut records = Vec::new();
        for (member, text) in files {
            reader.read(&member, text.as_bytes(), &mut |read| match read {
                Ok(record) => records.push(record),
                Err(flaw) => panic!("{flaw}"),
            });
        }
        Trace { form, records }
    }

    fn filtered(&self, is_kept: impl Fn(&Record) -> bool) -> Trace {
        let records = self.records.iter().filter(|record| is_kept(record)).cloned().collect();
        Trace { records, ..*self }
    }

    /// Drops each journal line or span with probability `1 / one_in`.
    pub(crate) fn with_losses(&self, seed: u64, one_in: u64) -> Trace {
        self.filtered(|record| !drawn(seed, &record.source).is_multiple_of(one_in))
    }

    /// Drops all facts that match `is_lost`.
    pub(crate) fn without(&self, is_lost: fn(&Fact) -> bool) -> Trace {
        self.filtered(|record| !is_lost(&record.fact))
    }

    /// Loses everything from one member.
    pub(crate) fn without_one(&self, seed: u64) -> Trace {
        let lost = &self.records[seed as usize % self.records.len()].who.node;
        self.filtered(|record| record.who.node != *lost)
    }

    /// Duplicates all records and reverses the order of members. Spans are also shuffled, while a
    /// journal keeps its order.
    pub(crate) fn repeated(&self, seed: u64) -> Trace {
        let mut twice = self.clone();
        twice.records.sort_by(|one, other| other.who.node.cmp(&one.who.node));
        if self.form == Form::Spans {
            twice.records.sort_by_cached_key(|record| drawn(seed, &record.source));
        }
        twice.records.extend_from_within(..);
        twice
    }

    /// The wall clocks of the members are seconds apart.
    pub(crate) fn with_clocks_apart(&self) -> Trace {
        let mut apart = self.clone();
        for record in &mut apart.records {
            let ahead = u64::from(record.who.node.as_bytes()[0] - b'a') * 7_300_000_000;
            record.wall = record.wall.map(|wall| wall + ahead);
        }
        apart
    }
}

/// Returns a seeded random number that is equal for all records of one line or span.
fn drawn(seed: u64, Source { file, line, span }: &Source) -> u64 {
    let mut hasher = DefaultHasher::new();
    (seed, &**file, line, span).hash(&mut hasher);
    hasher.finish()
}

/// Runs the checker on these traces together.
pub(crate) fn judge<'t>(traces: impl IntoIterator<Item = &'t Trace>) -> Vec<Report> {
    let mut checker = Checker::new();
    let records = traces.into_iter().flat_map(|trace| &trace.records);
    records.for_each(|record| checker.add(record));
    checker.finish()
}

/// The verdict on each rule, in each group.
pub(crate) fn verdicts(reports: &[Report]) -> Vec<(&'static str, &'static str)> {
    let judgements = reports.iter().flat_map(|report| &report.judgements);
    judgements.map(|judgement| (judgement.rule, judgement.verdict.code())).collect()
}

/// The rules that were violated.
pub(crate) fn violated(reports: &[Report]) -> Vec<&'static str> {
    let violated = verdicts(reports).into_iter().filter(|(_, verdict)| *verdict == "violated");
    violated.map(|(rule, _)| rule).collect()
}
