//! What a deploy and a lost lease do to an answer that holds its guard, and the answer's span.

mod virtual_time;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use super::{Service, examples};
use crate::support::collector::{Collector, ReceivedSpan};
use crate::support::members::get;
use crate::support::process;
use crate::support::waiting::{PATIENCE, wait_for};

const SPAN: &str = "GET /answer/{words}";

/// Three processes of the service, and their collector.
struct Site {
    service: Service,
    collector: Collector,
}

impl Site {
    /// Returns `None` in a child, once the service has ended.
    fn start() -> Option<Site> {
        if process::is_child() {
            examples::redirecting::main().expect("the service succeeds");
            return None;
        }

        let collector = Collector::start();
        let service = Service::start(&[7320, 7330], |program| {
            program.env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint());
            program.env("OTEL_METRICS_EXPORTER", "none").env("OTEL_BSP_SCHEDULE_DELAY", "50");
        });
        let site = Site { service, collector };
        wait_for("all to be ready", || (0..3).all(|n| site.status(n, "/readyz") == Some(200)));
        Some(site)
    }

    fn status(&self, replica: usize, path: &str) -> Option<u16> {
        Some(get(&self.service.addresses[&(7330 + replica)], path)?.0)
    }

    /// Asks the member's own port, so that the question makes no span of an answer.
    fn leads(&self, replica: usize) -> bool {
        get(&self.service.addresses[&(7320 + replica)], "/leader").is_some_and(|it| it.0 == 200)
    }

    fn leader(&self) -> usize {
        wait_for("a leader", || (0..3).find(|replica| self.leads(*replica)))
    }

    /// Asks for an answer, and returns what follows its first word.
    fn begin_answer(&self, replica: usize, words: u32) -> BufReader<TcpStream> {
        wait_for("the answer to begin", || {
            let mut stream =
                TcpStream::connect(&self.service.addresses[&(7330 + replica)]).unwrap();
            stream.set_read_timeout(Some(PATIENCE)).unwrap();
            stream.write_all(format!("GET /answer/{words} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();

            let mut answer = BufReader::new(stream);
            let has_begun = answer.by_ref().lines().any(|line| line.unwrap() == "data: word 1");
            has_begun.then_some(answer)
        })
    }

    /// Returns the span of the first answer, and checks that it leads to the election of `leader`.
    fn span_linked_to(&self, leader: usize) -> ReceivedSpan {
        let answer = wait_for("the answer's span", || {
            let answers = self.collector.spans().into_iter().filter(|span| span.name == SPAN);
            answers.min_by_key(|span| span.start)
        });
        let id = answer.text("raft.election.id").expect("the span names its election");
        let election = wait_for("the election's span", || {
            let mut spans = self.collector.spans().into_iter();
            spans.find(|it| {
                it.name == "raft.election.won" && it.text("raft.election.id") == Some(id)
            })
        });

        assert_eq!(answer.links, [(election.trace_id.clone(), "authorized_by".to_owned())]);
        assert_eq!(answer.text("raft.node.id"), Some(&*format!("assistant-{leader}")));
        answer
    }
}

#[test]
fn an_answer_finishes_during_a_deploy_and_leads_to_its_election() {
    let Some(mut site) = Site::start() else { return };
    let leader = site.leader();
    let answer = site.begin_answer(leader, 20);

    site.service.terminate(leader);

    wait_for("the handover to begin", || !site.leads(leader));
    let rest = std::io::read_to_string(answer).unwrap();
    assert_eq!(rest.matches("data: word ").count(), 19, "{rest}");
    assert!(rest.contains("event: done"), "{rest}");
    assert!(site.service.replicas[leader].wait_for_exit().success());
    assert!(!site.span_linked_to(leader).is_error);
    wait_for("a successor to answer", || site.status(site.leader(), "/answer/0") == Some(200));
}

#[test]
fn a_lost_lease_ends_an_answer_and_fails_its_span() {
    let Some(mut site) = Site::start() else { return };
    let leader = site.leader();
    // A minute of words, which is far longer than a lease.
    let answer = site.begin_answer(leader, 300);

    for follower in (0..3).filter(|replica| *replica != leader) {
        site.service.replicas[follower].kill().unwrap();
    }

    let rest = std::io::read_to_string(answer).unwrap();
    assert!(rest.contains("event: error") && !rest.contains("event: done"), "{rest}");
    assert!(site.span_linked_to(leader).is_error);
}
