//! `GET /journal`: streams the member's journal.
//!
//! Each download reads the files on its own thread. The server's thread, which may also send the
//! heartbeats, copies one chunk at a time and then yields.

use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use hyper::body::Frame;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{timeout, timeout_at};
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Response, StatusCode};

use super::response::{NO_GROUP, respond, text_response};
use super::security::Rights;
use crate::net::transport::Inbox;
use crate::observe::journal::{Snapshot, Source};

pub(super) const JOURNAL: &str = "/journal";
pub(super) const JSON_LINES: &str = "application/x-ndjson";
/// The headers of an answer. Their values are percent-encoded.
pub(super) const CLUSTER: &str = "hustings-cluster";
pub(super) const NODE: &str = "hustings-node";
pub(super) const TIME: &str = "hustings-time-unix-ms";
pub(super) const WRITE_ERROR: &str = "hustings-write-error";
const ENCODED: &AsciiSet = &CONTROLS.add(b'%');

/// The maximum number of concurrent downloads. Further ones wait.
pub(super) const DOWNLOADS_MAX: usize = 4;
/// The timeout for getting a permit and opening the files. An idle HTTP/1 connection is closed
/// after ten seconds.
const START_MAX: Duration = Duration::from_secs(5);
/// The timeouts for a download that makes no progress, and for the whole download.
const STALL_MAX: Duration = Duration::from_secs(10);
pub(super) const DURATION_MAX: Duration = Duration::from_mins(5);

/// The downloads of one connection.
#[derive(Debug)]
pub(super) struct Downloads {
    /// Shared by all connections.
    permits: Arc<Semaphore>,
    /// Notified whenever a chunk leaves, so that the server does not close the connection as idle.
    pub(super) progress: Notify,
    /// Notified when the connection must be closed: only that frees a stalled client's buffers.
    pub(super) overdue: Notify,
}

impl Downloads {
    pub(super) fn new(permits: Arc<Semaphore>) -> Downloads {
        Downloads { permits, progress: Notify::new(), overdue: Notify::new() }
    }
}

/// Answers the request, if the caller's `rights` allow reading and the member runs `group`.
pub(super) async fn answer(
    inbox: &Inbox,
    rights: &Rights,
    group: Option<&str>,
    downloads: &Arc<Downloads>,
) -> Response<Body> {
    if let Err(reason) = rights.check_journal() {
        return text_response(StatusCode::FORBIDDEN, reason);
    }

    // `leads` is `None` for an unknown group. The member need not be the leader.
    let admin_service =
        inbox.admin_service().filter(|admin_service| admin_service.leads(group).is_some());
    let (Some(admin_service), Some(identity)) =
        (admin_service, inbox.admission().default_identity())
    else {
        return text_response(StatusCode::SERVICE_UNAVAILABLE, NO_GROUP);
    };

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut response = match admin_service.journal() {
        Some(source) => {
            stream(source, downloads).await.unwrap_or_else(|error| error_response(&error))
        }
        None => text_response(StatusCode::NOT_FOUND, "it keeps no journal"),
    };

    set_header(&mut response, CLUSTER, identity.cluster.as_str());
    set_header(&mut response, NODE, identity.node.as_str());
    set_header(&mut response, TIME, &now.as_millis().to_string());
    response
}

fn error_response(error: &io::Error) -> Response<Body> {
    let code = match error.kind() {
        ErrorKind::Unsupported => StatusCode::NOT_FOUND,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    text_response(code, format!("its journal cannot be read: {error}"))
}

fn set_header(response: &mut Response<Body>, name: &'static str, text: &str) {
    if let Ok(value) = HeaderValue::try_from(utf8_percent_encode(text, ENCODED).to_string()) {
        response.headers_mut().insert(name, value);
    }
}

/// Starts a thread that reads the journal, and returns the response once it has opened the files.
async fn stream(source: Source, downloads: &Arc<Downloads>) -> io::Result<Response<Body>> {
    let deadline = tokio::time::Instant::now() + START_MAX;
    let Ok(Ok(permit)) = timeout_at(deadline, downloads.permits.clone().acquire_owned()).await
    else {
        return Err(io::Error::other("too many downloads are running"));
    };
    let permit = Arc::new(permit);

    let (opened, open_result) = oneshot::channel();
    let (sender, chunks) = mpsc::channel(1);
    let held = permit.clone();
    std::thread::Builder::new().name("hustings-download".to_owned()).spawn(move || {
        // A thread that hangs on the disk still counts as a download.
        let _held = held;
        match source.snapshot() {
            Ok(snapshot) => {
                let _ = opened.send(Ok(snapshot.write_error.clone()));
                send(snapshot, &sender);
            }
            Err(error) => drop(opened.send(Err(error))),
        }
    })?;

    let Ok(Ok(open_result)) = timeout_at(deadline, open_result).await else {
        return Err(io::Error::other("the disk does not respond"));
    };
    // The member's own failure to write its journal, if any: the download may then lack events.
    let write_error = open_result?;

    let mut response = respond(StatusCode::OK, JSON_LINES, String::new());
    *response.body_mut() = Body::new(JournalBody::new(chunks, permit, downloads.clone()));
    if let Some(error) = write_error {
        set_header(&mut response, WRITE_ERROR, &error);
    }
    Ok(response)
}

/// Sends the snapshot in chunks, and then its read error, if any. Stops if the client has gone.
fn send(snapshot: Snapshot, sender: &mpsc::Sender<io::Result<Vec<u8>>>) {
    let send = |chunk| sender.blocking_send(Ok(chunk)).map_err(|_| ErrorKind::BrokenPipe.into());
    if let Err(error) = snapshot.read(send) {
        let _ = sender.blocking_send(Err(error));
    }
}

/// The body of a download. An error aborts it, so that a client cannot take a part for the whole.
struct JournalBody {
    chunks: mpsc::Receiver<io::Result<Vec<u8>>>,
    /// Whether the next poll must yield to the thread's other tasks.
    has_sent: bool,
    progress: Arc<Notify>,
    downloads: Arc<Downloads>,
    /// Notifies `overdue` after a timeout. It is a task, since a stalled body is not polled.
    _watchdog: JoinSet<()>,
    _permit: Arc<OwnedSemaphorePermit>,
}

impl JournalBody {
    fn new(
        chunks: mpsc::Receiver<io::Result<Vec<u8>>>,
        permit: Arc<OwnedSemaphorePermit>,
        downloads: Arc<Downloads>,
    ) -> JournalBody {
        let progress = Arc::new(Notify::new());

        let mut watchdog = JoinSet::new();
        let watched = progress.clone();
        let connection = downloads.clone();
        watchdog.spawn(async move {
            let stalled = async { while timeout(STALL_MAX, watched.notified()).await.is_ok() {} };
            let _ = timeout(DURATION_MAX, stalled).await;
            connection.overdue.notify_one();
        });

        JournalBody {
            chunks,
            has_sent: false,
            progress,
            downloads,
            _watchdog: watchdog,
            _permit: permit,
        }
    }
}

impl hyper::body::Body for JournalBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if std::mem::take(&mut self.has_sent) {
            // Wakes this task after the runtime has run the others.
            let _ = pin!(tokio::task::yield_now()).poll(context);
            return Poll::Pending;
        }

        let chunk = ready!(self.chunks.poll_recv(context));
        self.has_sent = true;
        self.progress.notify_one();
        self.downloads.progress.notify_one();
        Poll::Ready(chunk.map(|chunk| chunk.map(|bytes| Frame::data(bytes.into()))))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use hyper::body::Body as _;
    use tokio::time::{Instant, sleep};

    use super::*;

    /// An endless download, and its connection.
    fn endless() -> (JournalBody, Arc<Downloads>) {
        let downloads = Arc::new(Downloads::new(Arc::new(Semaphore::new(1))));
        let permit = downloads.permits.clone().try_acquire_owned().expect("a permit");
        let (sender, chunks) = mpsc::channel(1000);
        while sender.try_send(Ok(vec![b'\n'])).is_ok() {}
        (JournalBody::new(chunks, Arc::new(permit), downloads.clone()), downloads)
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stalls_or_trickles_loses_its_connection() {
        for (pause, limit) in [(STALL_MAX * 2, STALL_MAX), (STALL_MAX * 7 / 10, DURATION_MAX)] {
            let ((mut lines, downloads), began) = (endless(), Instant::now());
            let read = async {
                while poll_fn(|context| Pin::new(&mut lines).poll_frame(context)).await.is_some() {
                    sleep(pause).await;
                }
            };
            tokio::select! {
                () = read => panic!("the download was never ended"),
                () = downloads.overdue.notified() => assert_eq!(began.elapsed(), limit),
            }
        }
    }

    #[tokio::test]
    async fn other_tasks_run_between_two_chunks() {
        let (mut lines, _) = endless();
        let mut poll =
            async || poll_fn(|cx| Poll::Ready(Pin::new(&mut lines).poll_frame(cx))).await;
        assert!(poll().await.is_ready() && poll().await.is_pending() && poll().await.is_ready());
    }
}
