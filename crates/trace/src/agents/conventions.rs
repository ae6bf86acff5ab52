//! Converts a span to an act, by the attribute conventions of OpenTelemetry GenAI, OpenLLMetry,
//! OpenInference, LangSmith, the Vercel AI SDK, or the task spans of hustings.

mod keys;
mod kinds;
mod status;

use self::keys::first;
use super::act::Relation;
use super::error_types::is_cancellation;
use super::workflows::Workflow;
use super::{Act, Kind, Link};
use crate::name::{Name, Names};
use crate::span::{self, Attributes, Span};
use crate::value::Fields;

/// Each link type, and the span attribute that repeats the target's trace id. The attribute
/// identifies a link that has no type of its own.
const RELATIONS: [(Relation, &str); 4] = [
    (Relation::TriggeredBy, "agent.link.triggered_by"),
    (Relation::ResumedFrom, "agent.link.resumed_from"),
    (Relation::DelegatedBy, "agent.link.delegated_by"),
    (Relation::AuthorizedBy, "raft.link.authorized_by"),
];

/// Returns `None` for a span that is not an agent's operation. `fields` is the span's raw JSON,
/// which has its status and links.
pub(super) fn act(span: &Span<'_>, fields: &Fields<'_>, names: &mut Names) -> Option<Act> {
    let (first_word, _) = kinds::split_name(span);
    let mut act = act_of_kind(kinds::kind(span, first_word)?, span, fields, names);

    // A retrieval's name includes its operation, so that no agent, tool or model has the same.
    if let Some(operation) = kinds::retrieval(span, first_word) {
        act.is_retrieval = true;
        act.about = Some(match first(&span.attributes, keys::DATA_SOURCE) {
            Some(source) => names.get(&format!("{operation} {source}")),
            None => names.get(span.name),
        });
    }

    if span.name == "task.step"
        && let Some(error) = &act.error
        && let Some(message) = status::message(span, fields)
        && error != message
        && !message.is_empty()
    {
        act.labels_mut().error_message = Some(message.into());
    }
    Some(act)
}

/// Converts a workflow or a chain, for which `act` has returned `None`. It has no usage, because
/// that would be the sum of its calls.
pub(super) fn workflow(
    span: &Span<'_>,
    fields: &Fields<'_>,
    names: &mut Names,
) -> Option<Workflow> {
    let is_chain = kinds::is_chain(span);
    if !is_chain && !kinds::is_workflow(span) {
        return None;
    }

    let work = act_of_kind(Kind::Worked, span, fields, names);
    let mut act = Act { by: None, tokens: [0, 0], cost: None, ..work };
    if is_chain {
        act.about = Some(names.get(span.name));
    }
    Some(Workflow { act, is_chain })
}

/// Converts a cancelled span of a leader's work, or a failed attempt of a job, to a `Worked` act
/// with an error. Returns `None` for any other span.
pub(super) fn unfinished(span: &Span<'_>, fields: &Fields<'_>, names: &mut Names) -> Option<Act> {
    let text = |key| span.attributes.text(key);
    let election = text("raft.election.id")?;
    let is_job = span.name == "raft.job";

    let failure = status::failure(span, fields);
    let errors = [text("raft.job.outcome"), text("error.type"), failure];
    let error = match errors.into_iter().flatten().find(|error| is_cancellation(error)) {
        Some(cancellation) => cancellation,
        None if is_job => failure?,
        None => return None,
    };

    let leader = text("raft.node.id").map(|leader| names.get(leader));
    let name = if is_job { text("raft.job.name").unwrap_or(span.name) } else { span.name };
    Some(Act {
        by: leader.clone(),
        about: leader,
        detail: Some(names.get(name)),
        error: Some(names.get(error)),
        election: Some(names.get(election)),
        ..Act::new(Kind::Worked, span)
    })
}

fn act_of_kind(kind: Kind, span: &Span<'_>, fields: &Fields<'_>, names: &mut Names) -> Act {
    let attributes = &span.attributes;
    let mut act = Act::new(kind, span);

    act.task = first(attributes, &["agent.task.id"]).map(|id| names.get(id));
    act.election = first(attributes, &["raft.election.id"]).map(|id| names.get(id));
    act.about = subject(kind, span, names);
    act.by = match kind {
        Kind::Worked => act.about.clone(),
        _ => performer(kind, span).map(|name| names.get(name)),
    };
    act.detail = detail(kind, span).map(|detail| names.get(detail));

    let error_type = first(attributes, &["error.type", "gen_ai.tool.error.type"]);
    act.error = error_type.or_else(|| status::failure(span, fields)).map(|error| names.get(error));

    act.tokens = tokens(&act, attributes).unwrap_or_default();
    act.cost = cost(&act, attributes).map(|(amount, currency)| (amount, names.get(currency)));
    act.links = span::links(fields).filter_map(|to| link(&to, attributes, names)).collect();
    act
}

/// Returns the value of [`Act::about`].
fn subject(kind: Kind, span: &Span<'_>, names: &mut Names) -> Option<Name> {
    let text = |keys: &[&str]| first(&span.attributes, keys);
    let (operation, in_name) = kinds::split_name(span);

    let subject = match kind {
        Kind::Announced | Kind::Resumed => text(&["agent.task.id"])?,
        Kind::Awarded => text(&["agent.task.worker"])?,
        Kind::Waited => text(&["agent.wait.for"])?,
        Kind::Reported => text(&["agent.task.outcome"])?,
        Kind::Worked | Kind::Asked if operation == "task.step" => text(&["agent.task.worker"])?,
        Kind::Worked | Kind::Asked => text(keys::AGENT).unwrap_or(in_name),
        Kind::Tool => text(keys::TOOL).unwrap_or(in_name),
        Kind::Model => match requested_model(&span.attributes, names) {
            Some(model) => return Some(model),
            None => text(keys::RESPONSE_MODEL).or_else(|| text(keys::PROVIDER)).unwrap_or(in_name),
        },
    };
    Some(names.get(subject))
}

fn requested_model(attributes: &Attributes<'_>, names: &mut Names) -> Option<Name> {
    if let Some(model) = first(attributes, keys::REQUEST_MODEL) {
        return Some(names.get(model));
    }

    // OpenInference has the requested model only among the parameters.
    let json = first(attributes, &["llm.invocation_parameters"])?;
    let parameters: Fields<'_> = serde_json::from_str(json).ok()?;
    parameters.text("model").map(|model| names.get(model))
}

/// Returns the value of [`Act::by`], for an act that is not an agent's own work.
fn performer<'a>(kind: Kind, span: &Span<'a>) -> Option<&'a str> {
    let (operation, _) = kinds::split_name(span);
    let keys: &[&str] = match kind {
        Kind::Asked if operation == "task.step" => &["raft.node.id"],
        // Unknown from this span: it is the agent of an ancestor span, or else the leader.
        Kind::Asked => return None,
        // The task waited as a whole. A leader's name on the span only says who recorded that.
        Kind::Waited if operation == "task.wait" => &["gen_ai.agent.name"],
        Kind::Model | Kind::Tool => &["gen_ai.agent.name"],
        _ => &["gen_ai.agent.name", "raft.node.id"],
    };
    first(&span.attributes, keys)
}

/// Returns the value of [`Act::detail`].
fn detail<'a>(kind: Kind, span: &Span<'a>) -> Option<&'a str> {
    match first(&span.attributes, &["agent.task.step", "agent.task.resumed_from"]) {
        None if kind == Kind::Model => Some(span.name),
        detail => detail,
    }
}

fn tokens(act: &Act, attributes: &Attributes<'_>) -> Option<[u64; 2]> {
    // Only hustings writes task spans, so they need only its own keys.
    if !act.is_work() {
        return keys::tokens(attributes, &keys::TOKENS[..1]);
    }

    match keys::tokens(attributes, &keys::TOKENS) {
        None if act.kind == Kind::Model => keys::tokens(attributes, &keys::VERCEL_TOKENS),
        tokens => tokens,
    }
}

/// Returns the amount and the currency.
fn cost<'a>(act: &Act, attributes: &Attributes<'a>) -> Option<(f64, &'a str)> {
    if let Some(amount) = attributes.float("agent.cost.amount")
        && let Some(currency) = attributes.text("agent.cost.currency")
    {
        return Some((amount, currency));
    }

    // Only hustings writes task spans, so they need only its own keys.
    if !act.is_work() {
        return None;
    }
    let dollars = keys::COST_USD.iter().find_map(|key| attributes.float(key))?;
    Some((dollars, "USD"))
}

fn link(to: &span::SpanLink<'_>, attributes: &Attributes<'_>, names: &mut Names) -> Option<Link> {
    let link_type = first(&to.attributes, &["agent.link.type", "raft.link.type"]);
    let (relation, _) = RELATIONS.iter().find(|(relation, mirror)| match link_type {
        Some(link_type) => relation.code() == link_type,
        None => attributes.has_text(mirror, &format!("{:032x}", to.trace)),
    })?;
    Some(Link { relation: names.get(relation.code()), trace: to.trace, id: to.id })
}
