//! Reads the spans of LLM agents and their tasks, each as an `Act`, from files and trace backends.

use hustings_trace::agents::Act;
use hustings_trace::internal::agents::Notes;
use hustings_trace::internal::explain::Moment;
use hustings_trace::{Each, Flaw, Reader, Record};

use super::scan::{Flaws, Scan};
use super::{Input, TRACE_MARGIN, files, parse_trace_id, warn};
use crate::evidence::store::{Client, Range};

/// Names the supported span conventions in errors.
pub(crate) const CONVENTIONS: &str = "hustings reads OpenTelemetry's GenAI conventions (gen_ai.*), \
    OpenLLMetry (traceloop.*, llm.*), OpenInference, the Vercel AI SDK and its own agent spans";

impl Input {
    /// Returns the spans of agents and tasks, and notes on work that was killed or cancelled.
    /// Fails like [`Input::records`], or if there are no such spans.
    pub(crate) fn acts(&self) -> Result<(Vec<Act>, Notes), String> {
        self.read_agents(Reader::new().with_acts(), None)
    }

    /// Like [`acts`](Input::acts), with plans and events. If a trace is given, it must be among them.
    pub(crate) fn acts_and_notes(&self, trace: Option<u128>) -> Result<(Vec<Act>, Notes), String> {
        self.read_agents(Notes::reader(), trace)
    }

    /// Starts a scan whose `reader` applies the window to agent spans while it reads them.
    pub(super) fn scan_agents(
        &self,
        reader: Reader,
        trace: Option<u128>,
    ) -> Result<Scan<'_>, String> {
        let mut scan = Scan::new(self, reader)?;
        let window = self.window_of_acts(trace)?;
        Notes::set_window(&mut scan.reader, window.since, window.until);
        Ok(scan)
    }

    /// Reads all sources, applies the filters, and explains an empty result.
    fn read_agents(
        &self,
        reader: Reader,
        trace: Option<u128>,
    ) -> Result<(Vec<Act>, Notes), String> {
        if let Some(address) = self.addresses().first() {
            return Err(format!(
                "{address} is not a file, and members serve no agent spans: pass exported spans, \
                 --jaeger or --tempo"
            ));
        }

        // Election records are dropped. The reader keeps the agent spans until they are taken.
        let mut scan = self.scan_agents(reader, trace)?;
        let mut flaws = Flaws::default();
        let mut on_read =
            |read: Result<Record, Flaw>| read.map_or_else(|flaw| flaws.add(flaw), drop);
        let Scan { reader, visited, selection, .. } = &mut scan;
        *visited = files::read(&self.files, reader, &mut on_read);
        match trace {
            Some(id) => self.read_trace_and_later_ones(id, reader, &mut on_read)?,
            None => self.stores.read_acts(self.range()?, reader, &mut on_read)?,
        }
        let (mut acts, mut notes) = Notes::take_with_acts(reader);
        let had_acts = !acts.is_empty();

        // `selection` remembers what it rejects, and the error then blames the filters. So give it
        // nothing to reject if the wanted trace is absent anyway.
        if !has_wanted_act(&acts, trace) {
            acts.clear();
        }
        selection.window = self.window_of_acts(trace)?;
        selection.retain(&mut acts);
        selection.add_rejected(&notes);
        selection.retain_notes(&mut notes);

        let not_found = if has_wanted_act(&acts, trace) {
            None
        } else if let Some(note) = notes.left_out_note().filter(|_| notes.is_truncated()) {
            Some(format!("the newest agent spans have no match, and {note}"))
        } else if had_acts && let Some(id) = trace {
            let others = match notes.outside_window() {
                Some(_) => "it has other traces in this time; widen --since and --until",
                None => "it has other traces",
            };
            Some(scan.not_found_error(&format!("trace {id:032x}"), others))
        } else if notes.sampled.is_empty() {
            Some(no_agent_spans_error(&scan))
        } else {
            let error = no_agent_spans_error(&scan);
            Some(format!("{error}. The traces are sampled, which may have dropped every call"))
        };

        // Prints the flaws as warnings, and fails with `not_found` if that is set.
        scan.finish(flaws, not_found)?;
        Ok((acts, notes))
    }

    /// Fetches a trace, and the traces that it may have triggered: a backend cannot search by link.
    fn read_trace_and_later_ones(
        &self,
        id: u128,
        reader: &mut Reader,
        each: Each<'_>,
    ) -> Result<(), String> {
        // `reader` may hold spans from files too, so a second one finds the times of this trace.
        let mut trace_reader = Reader::new().with_acts();
        for store in self.stores.given_stores() {
            let answer = store.trace(&Client::new(&self.stores.header)?, id)?;
            reader.read(store.url(), &answer[..], each);
            trace_reader.read(store.url(), &answer[..], &mut drop);
        }

        let acts = trace_reader.take_acts();
        let start = acts.iter().map(|act| act.start).min();
        let end = acts.iter().map(|act| act.end).max();
        let Some((start, end)) = start.zip(end) else { return Ok(()) };

        let range = Range { from: Moment(start), until: Moment(end).after(TRACE_MARGIN) };
        if let Err(error) = self.stores.read_acts(range, reader, each) {
            warn(&format!("work that this request triggered may be missing: {error}"));
        }
        Ok(())
    }
}

/// Whether there is an act of `trace`, or without a trace any act.
fn has_wanted_act(acts: &[Act], trace: Option<u128>) -> bool {
    match trace {
        Some(id) => acts.iter().any(|act| matches_trace_id(act, id)),
        None => !acts.is_empty(),
    }
}

fn no_agent_spans_error(scan: &Scan<'_>) -> String {
    let others = format!("{} other spans or events", scan.reader.recognised());
    format!("{}; {CONVENTIONS}", scan.not_found_error("agent spans", &others))
}

/// Whether the act is in trace `id`, or its task's name parses as `id`. A `same_call` link counts
/// too: it names a span of another trace that recorded the same call, and was merged into the act.
pub(crate) fn matches_trace_id(act: &Act, id: u128) -> bool {
    act.trace == id
        || act.links.iter().any(|link| link.trace == id && link.relation == "same_call")
        || act.task.as_deref().and_then(parse_trace_id) == Some(id)
}
