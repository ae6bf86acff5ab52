//! Each call that takes a future accepts one of 256 kB, on a thread with tokio's default stack. An
//! overflow aborts the process, so each test runs in a child.

use std::convert::Infallible;
use std::hint::black_box;
use std::time::Duration;

use axum::body::Body;
use hustings::agent::{Attempt, FenceLayer, Retry, Task};
use hustings::jobs::Job;
use hustings::testing::TestCluster;
use hustings::{BoxError, FencedResource, Leadership, NodeId, Service};
use tokio::sync::mpsc;
use tower_layer::Layer;
use tower_service::Service as _;

use super::{idle, single};
use crate::support::process::passed_in_child;

const SIZE: usize = 256 * 1024;

/// Holds a read buffer while it awaits `rest`.
#[expect(clippy::large_stack_arrays, reason = "it is the subject of these tests")]
async fn large<T>(rest: impl Future<Output = T>) -> T {
    let mut buffer = [0_u8; SIZE];
    tokio::task::yield_now().await;
    let output = rest.await;
    black_box(&mut buffer);
    output
}

async fn succeed() -> Result<(), BoxError> {
    Ok(())
}

/// Runs `test` as a task of a runtime with the default stack size, with a service of one member.
fn with_service<F: Future<Output = ()> + Send + 'static>(test: fn(Service) -> F) {
    // A closure of its own, so that the parent reserves no stack for the test's future.
    let run = || {
        let data = tempfile::tempdir().unwrap();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let service = runtime.block_on(Service::start(single(data.path()))).unwrap();
        runtime.block_on(runtime.spawn(test(service))).unwrap();
    };
    if !passed_in_child() {
        run();
    }
}

#[test]
fn the_work_and_the_signal_of_a_service() {
    with_service(|service: Service| async move {
        let (ran, mut runs) = mpsc::unbounded_channel();
        let service = service.until(large(async move { runs.recv().await }));

        let work = move |lead| {
            let ran = ran.clone();
            large(async move {
                ran.send(())?;
                idle(lead).await
            })
        };
        service.run(work).await.unwrap();
    });
}

#[test]
fn scheduled_and_continuous_jobs() {
    with_service(|service: Service| async move {
        let (ran, mut runs) = mpsc::unbounded_channel();
        let report = move |job| {
            let ran = ran.clone();
            async move { Ok::<(), BoxError>(ran.send(job)?) }
        };
        let report_too = report.clone();
        let scheduled = Job::scheduled("report", "1s", move |_, _| large(report("scheduled")));
        let continuous = Job::continuous("relay", move |lead| {
            let reported = report_too("continuous");
            large(async move { reported.await.and(idle(lead).await) })
        });

        let both_ran = async move {
            let first = runs.recv().await;
            while runs.recv().await == first {}
        };
        service.until(both_ran).run_jobs([scheduled, continuous]).await.unwrap();
    });
}

#[test]
fn the_work_and_the_signal_of_an_elector() {
    with_service(|service: Service| async move {
        let elector = service.elector();
        elector.while_leader(|_| large(succeed())).await.unwrap();

        let began = &tokio::sync::Notify::new();
        let work = |lead| {
            large(async move {
                began.notify_one();
                idle(lead).await
            })
        };
        elector.while_leader_until(large(began.notified()), work).await.unwrap();
    });
}

#[test]
fn steps_and_their_saves_inside_large_work() {
    async fn steps(lead: Leadership) -> Result<(), BoxError> {
        let task = Task::announce("ticket");
        let retry = Retry::times(1);
        let save = |_| large(succeed());
        let step = |_| large(succeed());

        task.run(&lead, "a", step).await?;
        task.run_on(&lead, "b", "worker", step).await?;
        let attempts = [
            task.attempt_stored(&lead, "e", retry, save, step).await?,
            task.attempt_stored_on(&lead, "f", "worker", retry, save, step).await?,
        ];
        assert!(attempts.iter().all(|attempt| matches!(attempt, Attempt::Done(()))));
        Ok(())
    }

    with_service(|service: Service| async move {
        service.elector().while_leader(|lead| large(steps(lead))).await.unwrap();
    });
}

#[test]
fn a_fenced_statement() {
    with_service(|service: Service| async move {
        let lead = service.elector().campaign().await.unwrap();

        for resource in [FencedResource::postgres("orders"), FencedResource::sqlite("orders")] {
            let fetch = async |(): &mut (), _| large(async { Err("no database") }).await;
            let fenced = resource.fence(&lead, (), fetch);
            assert!(size_of_val(&fenced) < SIZE);

            let error = anyhow::Error::from(fenced.await.unwrap_err());
            assert!(format!("{error:#}").contains("no database"), "{error:#}");
        }
    });
}

/// An HTTP handler with a large future.
struct Handler<F>(fn() -> F);

impl<F> Clone for Handler<F> {
    fn clone(&self) -> Self {
        Handler(self.0)
    }
}

impl<F> tower_service::Service<http::Request<Body>> for Handler<F>
where
    F: Future<Output = Result<http::Response<Body>, Infallible>>,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = F;

    fn poll_ready(
        &mut self,
        _: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Result<(), Infallible>> {
        Ok(()).into()
    }

    fn call(&mut self, _: http::Request<Body>) -> F {
        self.0()
    }
}

#[test]
fn a_fenced_handler_and_its_store() {
    with_service(|service: Service| async move {
        let lead = service.elector().campaign().await.unwrap();
        let mut request = http::Request::new(Body::empty());
        lead.inject(request.headers_mut());

        let layer = FenceLayer::stored(0, "service", "main", |_| large(succeed()));
        let handler = Handler(|| large(async { Ok(http::Response::new(Body::empty())) }));
        let response = layer.layer(handler).call(request).await.unwrap();

        assert_eq!(response.status(), http::StatusCode::OK);
    });
}

#[test]
fn the_work_and_the_waits_of_a_test_cluster() {
    #[tokio::main(flavor = "current_thread", start_paused = true)]
    async fn first_leader() -> NodeId {
        let cluster = TestCluster::builder(1).start(|lead| large(idle(lead))).await.unwrap();
        cluster.within(Duration::from_mins(1), large(cluster.leader())).await
    }

    if !passed_in_child() {
        assert_eq!(first_leader().as_str(), "node-0");
    }
}
