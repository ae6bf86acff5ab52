//! The timeline of a group: a line (lane) for the work, each job and each member, and a column
//! per time interval.

use hustings::event::Role;
use hustings_trace::internal::printable;
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};

use super::text::ellipsize;

const WORK_LABEL: &str = "  work  ";
const JOB_NAME_MAX: usize = 20;
pub(crate) const WORK_LEGEND: &str =
    "█ runs  ▒ degraded  x failing  _ does not run  ─ waits  ? unknown";
pub(crate) const LEGEND: &str =
    "█ leader  ▒ candidate  ░ pre-candidate  ─ follower  ╌ without a leader  · down";

/// A member's state in a lane. If several fall into one column, the greatest is shown, so that
/// short elections stay visible.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mark {
    Unknown,
    Down,
    Follower,
    Leaderless,
    Leader,
    PreCandidate,
    Candidate,
}

/// The state of the work or of one job at one poll. A later variant is more important to show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Work {
    /// A job waits for its next run.
    Idle,
    Running,
    /// The member that could be running it does not answer.
    Unknown,
    /// The work runs in a degraded group, or a job is being retried or has a minor condition.
    Degraded,
    Absent,
    Failing,
}

impl Mark {
    pub(crate) fn of(role: Role, knows_leader: bool) -> Mark {
        match role {
            Role::Follower if knows_leader => Mark::Follower,
            Role::Follower => Mark::Leaderless,
            Role::PreCandidate => Mark::PreCandidate,
            Role::Candidate => Mark::Candidate,
            Role::Leader => Mark::Leader,
            Role::Stopped => Mark::Down,
        }
    }

    fn glyph(self) -> char {
        match self {
            Mark::Unknown => ' ',
            Mark::Down => '·',
            Mark::Follower => '─',
            Mark::Leaderless => '╌',
            Mark::Leader => '█',
            Mark::PreCandidate => '░',
            Mark::Candidate => '▒',
        }
    }

    /// The colour is redundant: each mark also has its own glyph.
    pub(crate) fn style(self) -> Style {
        match self {
            Mark::Unknown | Mark::Follower | Mark::Leaderless => Style::new(),
            Mark::Down => Style::new().fg(Color::Red),
            Mark::Leader => Style::new().fg(Color::Green).add_modifier(Modifier::BOLD),
            Mark::PreCandidate | Mark::Candidate => Style::new().fg(Color::Yellow),
        }
    }
}

/// The state of all members at one time.
#[derive(Debug, Clone)]
pub(crate) struct Sample {
    /// The time, in the unit given to [`Lanes::new`].
    pub(crate) at: u64,
    /// In the order of the members.
    pub(crate) marks: Vec<Mark>,
    /// The leader's index and term.
    pub(crate) leader: Option<(usize, u64)>,
    /// `None` in a simulated cluster, which has no work.
    pub(crate) work: Option<Work>,
}

#[derive(Debug)]
pub(crate) struct Lanes {
    names: Vec<String>,
    columns: Vec<Sample>,
    /// Each job's name, and its state in each column.
    pub(crate) jobs: Vec<(String, Vec<Option<Work>>)>,
}

impl Lanes {
    /// Merges `samples` into `columns` columns that end at `end`, each `unit` long. Columns start
    /// at multiples of `unit`, so that the timeline scrolls without flicker.
    pub(crate) fn new(
        names: Vec<String>,
        samples: impl Iterator<Item = Sample>,
        end: u64,
        unit: u64,
        columns: usize,
    ) -> Lanes {
        let first = (end / unit + 1).saturating_sub(columns as u64);
        let empty =
            Sample { at: 0, marks: vec![Mark::Unknown; names.len()], leader: None, work: None };
        let mut columns = vec![empty; columns];
        for sample in samples {
            let place = (sample.at / unit).checked_sub(first);
            let Some(column) =
                place.and_then(|place| columns.get_mut(usize::try_from(place).ok()?))
            else {
                continue;
            };
            for (shown, mark) in column.marks.iter_mut().zip(sample.marks) {
                *shown = mark.max(*shown);
            }
            column.leader = sample.leader.or(column.leader);

            // Like `Mark`, `Work` is ordered by how important it is to show.
            column.work = sample.work.max(column.work);
        }
        Lanes { names, columns, jobs: Vec::new() }
    }

    /// The width of the name column before the lanes.
    pub(crate) fn margin(names: &[String]) -> usize {
        names.iter().map(|name| name.chars().count()).max().unwrap_or(0) + 4
    }

    /// The width of the name column if the work and `jobs` have lanes too.
    pub(crate) fn margin_with_work<'j>(
        names: &[String],
        jobs: impl Iterator<Item = &'j String>,
    ) -> usize {
        let labels = jobs.map(|job| job_label(job).chars().count());
        labels.fold(Lanes::margin(names).max(WORK_LABEL.len()), usize::max)
    }

    fn indent(&self) -> usize {
        match self.has_work() {
            true => Lanes::margin_with_work(&self.names, self.jobs.iter().map(|(job, _)| job)),
            false => Lanes::margin(&self.names),
        }
    }

    pub(crate) fn has_work(&self) -> bool {
        self.columns.iter().any(|column| column.work.is_some())
    }

    pub(crate) fn work_line(&self) -> Line<'static> {
        let margin = self.indent();
        let mut spans = vec![Span::raw(format!("{WORK_LABEL:margin$}"))];
        spans.extend(self.columns.iter().map(|column| work_glyph(column.work)));
        Line::from(spans)
    }

    pub(crate) fn job_lines(&self) -> impl Iterator<Item = Line<'static>> {
        let margin = self.indent();
        self.jobs.iter().map(move |(job, states)| {
            let label = Span::raw(format!("{:margin$}", job_label(job)));
            [label].into_iter().chain(states.iter().copied().map(work_glyph)).collect()
        })
    }

    pub(crate) fn lines(&self) -> Vec<Line<'static>> {
        let margin = self.indent();
        let line = |(at, name): (usize, &String)| {
            let marks = self.columns.iter().filter_map(|column| column.marks.get(at));
            let mut spans = vec![Span::raw(format!("{:margin$}", format!("  {name}")))];
            spans.extend(glyphs(marks.copied()));
            Line::from(spans)
        };
        self.names.iter().enumerate().map(line).collect()
    }

    /// Returns one line that shows each leader's term, and the elections between them.
    pub(crate) fn leader_line(&self) -> Line<'static> {
        let margin = self.indent();
        let mut spans = vec![Span::raw(" ".repeat(margin))];
        for period in self.columns.chunk_by(|one, next| one.leader == next.leader) {
            let Some((leader, term)) = period.first().and_then(|column| column.leader) else {
                // Without a leader, show only whether some member campaigns.
                let busiest = |column: &Sample| column.marks.iter().max().copied();
                let is_campaigning = |mark: &Mark| *mark >= Mark::PreCandidate;
                let marks = period.iter().map(|column| busiest(column).filter(is_campaigning));
                spans.extend(glyphs(marks.map(|mark| mark.unwrap_or(Mark::Unknown))));
                continue;
            };

            // Use the longest label that fits the leader's columns.
            let name = self.names.get(leader).map_or("", String::as_str);
            let label = format!("{name} leads term {term} ");
            let fits = |text: &str| text.chars().count() <= period.len();
            let label = match name {
                _ if fits(&label) => label,
                name if fits(name) => format!("{name} "),
                _ => "╺".to_owned(),
            };
            let text: String =
                label.chars().chain(std::iter::repeat('━')).take(period.len()).collect();
            spans.push(Span::styled(text, Mark::Leader.style()));
        }
        Line::from(spans)
    }
}

/// Indents a job's name below the work's.
fn job_label(job: &str) -> String {
    format!("   {}  ", ellipsize(&printable(job), JOB_NAME_MAX))
}

fn work_glyph(work: Option<Work>) -> Span<'static> {
    let (glyph, color) = match work {
        None => (" ", Color::Reset),
        Some(Work::Running) => ("█", Color::Green),
        Some(Work::Idle) => ("─", Color::Reset),
        Some(Work::Degraded) => ("▒", Color::Yellow),
        Some(Work::Unknown) => ("?", Color::Reset),
        Some(Work::Absent) => ("_", Color::Red),
        Some(Work::Failing) => ("x", Color::Red),
    };
    Span::styled(glyph, Style::new().fg(color))
}

/// Draws the marks, with one styled span for each run of equal ones.
fn glyphs(marks: impl Iterator<Item = Mark>) -> Vec<Span<'static>> {
    let marks: Vec<Mark> = marks.collect();
    let run = |run: &[Mark]| {
        let style = run.first().map(|mark| mark.style()).unwrap_or_default();
        Span::styled(run.iter().map(|mark| mark.glyph()).collect::<String>(), style)
    };
    marks.chunk_by(|one, next| one == next).map(run).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(at: u64, marks: [Mark; 2], leader: Option<(usize, u64)>) -> Sample {
        Sample { at, marks: marks.to_vec(), leader, work: None }
    }

    fn text(line: &Line<'_>) -> String {
        line.to_string().trim_end().to_owned()
    }

    #[test]
    fn a_short_election_is_visible_in_a_wide_column() {
        let samples = [
            sample(0, [Mark::Leader, Mark::Follower], Some((0, 1))),
            sample(10, [Mark::Leader, Mark::Follower], Some((0, 1))),
            sample(20, [Mark::Down, Mark::Follower], None),
            sample(21, [Mark::Down, Mark::Candidate], None),
            sample(22, [Mark::Down, Mark::Leaderless], None),
            sample(30, [Mark::Down, Mark::Leader], Some((1, 2))),
        ];
        let names = vec!["a".to_owned(), "b".to_owned()];
        let lanes = Lanes::new(names, samples.into_iter(), 30, 10, 4);
        let lines: Vec<String> = lanes.lines().iter().map(text).collect();
        assert_eq!(lines, ["  a  ██··", "  b  ──▒█"]);
        assert_eq!(text(&lanes.leader_line()), "     a ▒b");
    }

    #[test]
    fn samples_before_the_first_column_are_dropped() {
        let samples = (0..30).map(|at| {
            let is_old = at < 15;
            sample(at, [if is_old { Mark::Leader } else { Mark::Down }, Mark::Follower], None)
        });
        let lanes = Lanes::new(vec!["a".to_owned(), "b".to_owned()], samples, 29, 5, 4);
        assert_eq!(text(&lanes.lines()[0]), "  a  █···");
    }
}
