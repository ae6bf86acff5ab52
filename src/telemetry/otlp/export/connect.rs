//! Opens an HTTP/1.1 connection to a collector, directly or through a proxy.
//!
//! This uses hyper, and not reqwest, whose TLS features would also change the application's clients.

use bytes::Bytes;
use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{HeaderValue, Request, Response, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tonic::codegen::StdError;

use super::channel::{Stream, Tcp};
use super::tls::{self, Tls};
use crate::host::error_text::with_causes;
use crate::telemetry::otlp::settings::{InvalidSetting, Proxy, Route};

pub(super) struct Connector {
    tcp: Tcp,
    /// Set if the collector or the proxy needs it.
    tls: Option<Tls>,
    collector: Uri,
    proxy: Option<Proxy>,
}

/// An open connection.
pub(super) struct Link {
    sender: SendRequest<Full<Bytes>>,
    /// Set if a proxy reads the requests. It needs their whole URL, and its own credentials.
    reading_proxy: Option<Proxy>,
}

impl Connector {
    pub(super) fn of(route: &Route) -> Result<Connector, InvalidSetting> {
        Ok(Connector {
            tcp: Tcp::new(route),
            tls: tls::http(route)?,
            collector: route.uri.0.clone(),
            proxy: route.proxy.clone(),
        })
    }

    /// Returns `kept` if that is still open, and otherwise a new connection.
    pub(super) async fn link(&self, kept: Option<Link>) -> Result<Link, StdError> {
        if let Some(mut link) = kept
            && link.sender.ready().await.is_ok()
        {
            return Ok(link);
        }

        let (stream, reading_proxy) = match &self.proxy {
            None => (self.open(&self.collector).await?, None),
            Some(proxy) if is_secure(&self.collector) => {
                let tunnel = self.tunnel(proxy).await?;
                (self.secure(tunnel, &self.collector).await?, None)
            }
            Some(proxy) => (self.open_proxy(proxy).await?, Some(proxy.clone())),
        };
        Ok(Link { sender: handshake(stream).await?, reading_proxy })
    }

    async fn open(&self, address: &Uri) -> Result<Stream, StdError> {
        self.secure(self.tcp.connect(address).await?, address).await
    }

    /// Keeps only the error's text, so that nobody takes the proxy's TLS for the collector's.
    async fn open_proxy(&self, proxy: &Proxy) -> Result<Stream, StdError> {
        let opened = self.open(&proxy.address).await;
        opened.map_err(|error| format!("cannot reach the proxy: {}", with_causes(&*error)).into())
    }

    async fn secure(&self, stream: Stream, address: &Uri) -> Result<Stream, StdError> {
        match &self.tls {
            Some(tls) if is_secure(address) => tls.connect(address, stream).await,
            _ => Ok(stream),
        }
    }

    /// Asks the proxy for a connection to the collector.
    async fn tunnel(&self, proxy: &Proxy) -> Result<Stream, StdError> {
        let host = self.collector.host().unwrap_or_default();
        let target = format!("{host}:{}", self.collector.port_u16().unwrap_or(443));
        let mut request = Request::connect(&target).header(HOST, &target).body(Full::default())?;
        authorize(&mut request, proxy);

        let mut sender = handshake(self.open_proxy(proxy).await?).await?;
        let response = sender.send_request(request).await?;
        if !response.status().is_success() {
            return Err(format!("the proxy refuses a tunnel: {}", response.status()).into());
        }
        Ok(Box::new(TokioIo::new(hyper::upgrade::on(response).await?)))
    }
}

impl Link {
    /// Sends a request whose URL is absolute.
    pub(super) async fn send(
        &mut self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, StdError> {
        let url = request.uri().clone();
        let host = HeaderValue::from_str(url.authority().map_or("", |it| it.as_str()))?;
        request.headers_mut().entry(HOST).or_insert(host);

        match &self.reading_proxy {
            Some(proxy) => authorize(&mut request, proxy),
            None => {
                let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
                *request.uri_mut() = format!("{}{query}", url.path()).parse()?;
            }
        }
        Ok(self.sender.send_request(request).await?)
    }
}

async fn handshake(stream: Stream) -> Result<SendRequest<Full<Bytes>>, StdError> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}

fn authorize(request: &mut Request<Full<Bytes>>, proxy: &Proxy) {
    if let Some(login) = &proxy.authorization.0 {
        request.headers_mut().insert(PROXY_AUTHORIZATION, login.clone());
    }
}

fn is_secure(address: &Uri) -> bool {
    address.scheme_str() == Some("https")
}
