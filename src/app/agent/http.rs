//! A `tower` layer for an HTTP service that obeys the newest leader only. Each request carries its
//! sender's fencing token.

mod body;
mod completion;
mod store;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use http::{HeaderValue, Request, Response, StatusCode, header};
use tokio_util::sync::CancellationToken;
use tower_layer::Layer;
use tower_service::Service;

use crate::host::debug::debug_in_one_line;
use crate::host::heap::boxed;
use crate::member::elector::gate::admission::Admission;
use crate::member::elector::{
    BoxError, CarrierError, FENCE_WAIT_MAX, Fence, FenceRefusal, OutdatedFence,
};
use completion::Completion;
use store::Store;

/// The header by which a refused leader learns of the newer fence.
const NEWEST_FENCE_HEADER: &str = "raft-fence";

/// A `tower` layer that admits only requests with the fencing token of a group's newest leader
/// ([`Leadership::inject`](crate::elector::Leadership::inject)). It fits an axum router, or any
/// service whose response body implements `From<String>`.
///
/// ```
/// use axum::{Extension, Router, routing::post};
/// use hustings::agent::FenceLayer;
/// use hustings::elector::Fence;
///
/// async fn ship(Extension(fence): Extension<Fence>) -> String {
///     format!("shipped, as leader {fence} says")
/// }
/// # async fn save_durably(_: u64) -> Result<(), hustings::BoxError> { Ok(()) }
/// # let saved = 0;
/// let layer = FenceLayer::stored(saved, "planner", "main", |fence| save_durably(fence.get()));
/// let orders: Router = Router::new().route("/ship", post(ship)).layer(layer);
/// ```
///
/// | a request | is answered |
/// |---|---|
/// | of the newest leader | by the service, which finds the [`Fence`] and [`Superseded`] among the request's extensions |
/// | of an older one | 409, with the newest fence in the header `raft-fence` |
/// | without a fence | 428: only a leader may ask for this |
/// | with one that is malformed, [implausible](crate::elector::FENCE_JUMP_MAX), or of another group | 400 |
/// | of the newest leader, while a handler for an older one still runs after [`wait_max`](FenceLayer::wait_max) | 503, with `Retry-After` |
///
/// # When the leader changes
/// A newer leader's requests wait until the handlers for the former one have returned.
///
/// - Those handlers get an error if they are still reading a request body, so a frozen sender
///   delays nobody. This needs axum's `Body`; with another body type the newer leader gets 503.
/// - A handler runs to its end even if its client disconnects or an outer layer times out, because
///   dropping it might not stop its write. A slow handler should watch [`Superseded`]: one that
///   never returns blocks all later leaders.
/// - Put timeout layers outside this one. A timeout inside it drops the handler, whose write may
///   then take effect after those of the newer leader.
///
/// The layer does not cover writes after the handler has returned, or fences that another replica
/// has seen: for that, keep the fence with the data ([`crate::FencedResource`]).
///
/// Any client can forge a fence, so authenticate requests before they reach this layer.
#[derive(Clone)]
pub struct FenceLayer {
    cluster: Arc<str>,
    group: Arc<str>,
    admission: Arc<Admission>,
    wait_max: Duration,
    store: Option<Arc<Store>>,
}

debug_in_one_line!(FenceLayer, |it| cluster: it.cluster, group: it.group);

/// A service behind a [`FenceLayer`].
#[derive(Clone)]
pub struct Fenced<S> {
    inner: S,
    layer: FenceLayer,
}

debug_in_one_line!([S] Fenced<S>, |it| layer: it.layer);

/// Tells a handler behind a [`FenceLayer`] that a newer leader is waiting for it to return.
///
/// ```
/// use axum::{Extension, http::StatusCode};
/// use hustings::agent::Superseded;
///
/// # async fn ask_the_model() -> String { String::new() }
/// # async fn save(_: String) {}
/// async fn plan(Extension(superseded): Extension<Superseded>) -> StatusCode {
///     let plan = tokio::select! {
///         plan = ask_the_model() => plan,
///         () = superseded.wait() => return StatusCode::CONFLICT,
///     };
///     save(plan).await; // Outside the `select!`: a write that has started must be awaited.
///     StatusCode::OK
/// }
/// ```
#[derive(Debug, Clone)]
pub struct Superseded(CancellationToken);

impl FenceLayer {
    /// Creates a layer that admits only requests from the newest leader of `group` in `cluster`,
    /// also after a restart.
    ///
    /// `newest` is the number that `store` saved last, or 0 at the first start. The layer calls
    /// `store` with each new fence, and handles no request with that fence until the call has
    /// succeeded. Calls never overlap and are never cancelled. If one fails, the error is logged,
    /// the request gets 503, and the next request calls it again.
    pub fn stored<F>(
        newest: u64,
        cluster: impl Into<String>,
        group: impl Into<String>,
        store: impl Fn(Fence) -> F + Send + Sync + 'static,
    ) -> FenceLayer
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        FenceLayer {
            admission: Admission::after(newest),
            store: Some(Arc::new(Store::new(store))),
            ..FenceLayer::volatile(cluster, group)
        }
    }

    /// Use this instead of [`stored`](FenceLayer::stored) only if a restart also loses all that the
    /// handlers have written. The layer forgets the newest fence then, and admits a former leader.
    pub fn volatile(cluster: impl Into<String>, group: impl Into<String>) -> FenceLayer {
        FenceLayer {
            cluster: cluster.into().into(),
            group: group.into().into(),
            admission: Admission::after(0),
            wait_max: FENCE_WAIT_MAX,
            store: None,
        }
    }

    /// Sets how long a request waits for the handlers of an older leader, and for the store, before
    /// it gets 503. Default [`FENCE_WAIT_MAX`], 2 s.
    #[must_use]
    pub fn wait_max(self, wait_max: Duration) -> FenceLayer {
        FenceLayer { wait_max, ..self }
    }

    /// Replaces the newest fence in this layer and its clones, after too high a fence has locked
    /// the real leader out. First stop its sender, then pass the current leader's fence: a lower
    /// one admits former leaders. The store gets the fence of the next admitted request.
    pub fn reset(&self, newest: u64) {
        self.admission.reset(newest);
    }

    /// Admits the request by its fence, stores a new fence, and runs the handler to its end.
    async fn handle<S, B, A>(
        self,
        mut inner: S,
        mut request: Request<B>,
    ) -> Result<Response<A>, S::Error>
    where
        S: Service<Request<B>, Response = Response<A>> + 'static,
        S::Future: Send,
        B: 'static,
        A: From<String>,
    {
        let fence = match Fence::from_carrier(&self.cluster, &self.group, request.headers()) {
            Ok(fence) => fence,
            Err(error) => return Ok(unfenced(&error)),
        };

        // While the pass is held, the requests of a newer leader wait.
        let arrived = Instant::now();
        let pass = match self.admission.admit(fence, self.wait_max).await {
            Ok(pass) => pass,
            Err(error) => return Ok(refused(error)),
        };
        if let Some(store) = &self.store
            && !store.ensure(fence, self.wait_max.saturating_sub(arrived.elapsed())).await
        {
            return Ok(unavailable(format!("the fencing token {fence} is not stored yet: retry")));
        }

        request.extensions_mut().insert(fence);
        request.extensions_mut().insert(Superseded(pass.superseded.clone()));
        // The body also fails when the client is gone, so that a truncated one never looks complete.
        let cancel_body = pass.superseded.child_token();
        let body_has_failed = body::fail_on(&cancel_body, request.body_mut());
        let handler = boxed(|| inner.call(request));
        let holding_the_pass = async move {
            let _pass = pass;
            handler.await
        };
        let response = Completion::of(holding_the_pass, cancel_body).await?;

        // A handler that failed because a newer leader cut off its body is answered with 409.
        let error = OutdatedFence { fence: fence.get(), newest: self.admission.newest() };
        let was_cut_off = body_has_failed.load(Ordering::Relaxed)
            && error.kind() == FenceRefusal::Outdated
            && !response.status().is_success();
        Ok(if was_cut_off { refused(error) } else { response })
    }
}

impl Superseded {
    /// Returns once this request's fencing token is no longer the newest that the layer has seen.
    ///
    /// # Cancel safety
    /// Cancel safe: it only waits.
    pub async fn wait(&self) {
        self.0.cancelled().await;
    }
}

impl<S> Layer<S> for FenceLayer {
    type Service = Fenced<S>;

    fn layer(&self, inner: S) -> Fenced<S> {
        Fenced { inner, layer: self.clone() }
    }
}

impl<S, B, A> Service<Request<B>> for Fenced<S>
where
    S: Service<Request<B>, Response = Response<A>> + Clone + Send + 'static,
    S::Future: Send,
    B: Send + 'static,
    A: From<String>,
{
    type Response = Response<A>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<A>, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        // Use the service that was polled ready, and keep the clone.
        let next = self.inner.clone();
        let inner = std::mem::replace(&mut self.inner, next);
        let layer = self.layer.clone();
        Box::pin(async move { layer.handle(inner, request).await })
    }
}

fn unfenced<A: From<String>>(error: &CarrierError) -> Response<A> {
    let status = match error {
        CarrierError::Missing { .. } => StatusCode::PRECONDITION_REQUIRED,
        _ => StatusCode::BAD_REQUEST,
    };
    text_response(status, error.to_string())
}

fn refused<A: From<String>>(error: OutdatedFence) -> Response<A> {
    let text = error.to_string();
    match error.kind() {
        FenceRefusal::Outdated => {
            let mut response = text_response(StatusCode::CONFLICT, text);
            response.headers_mut().insert(NEWEST_FENCE_HEADER, error.newest.into());
            response
        }
        FenceRefusal::Busy => unavailable(text),
        _ => text_response(StatusCode::BAD_REQUEST, text),
    }
}

fn unavailable<A: From<String>>(text: String) -> Response<A> {
    let mut response = text_response(StatusCode::SERVICE_UNAVAILABLE, text);
    response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    response
}

fn text_response<A: From<String>>(status: StatusCode, text: String) -> Response<A> {
    let mut response = Response::new(A::from(text + "\n"));
    *response.status_mut() = status;
    let text = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, text);
    response
}
