//! A client for a member's port, in either version of HTTP.

use hyper::body::Body as _;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;
use tokio::net::TcpStream;

use super::waiting::patiently;

#[derive(Debug, Clone, Copy)]
pub enum Http {
    One,
    Two,
}

#[derive(Debug)]
pub struct Answer {
    pub code: u16,
    pub headers: hyper::HeaderMap,
    pub text: String,
}

impl Answer {
    pub fn json(&self) -> Value {
        assert_eq!(self.headers["content-type"], "application/json", "{self:?}");
        serde_json::from_str(&self.text).expect("JSON")
    }
}

impl Http {
    pub const BOTH: [Http; 2] = [Http::One, Http::Two];

    pub async fn get(self, address: &str, path: &str) -> Answer {
        self.ask(address, &format!("GET {path}"), &[]).await
    }

    pub async fn ask(self, address: &str, line: &str, headers: &[(&str, &str)]) -> Answer {
        self.ask_on(TcpStream::connect(address).await.expect("it listens"), line, headers).await
    }

    /// A `POST` has an admin command as its body.
    pub async fn ask_on(self, stream: TcpStream, line: &str, headers: &[(&str, &str)]) -> Answer {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let body = if method == "POST" { "\"resign\"" } else { "" }.to_owned();
        let request = hyper::Request::builder().method(method);
        let request = headers.iter().fold(request, |it, (name, value)| it.header(*name, *value));
        let stream = TokioIo::new(stream);
        let response = match self {
            Http::One => {
                let greeted = hyper::client::conn::http1::handshake(stream).await;
                let (mut sender, connection) = greeted.expect("a connection");
                tokio::spawn(connection);
                let request = request.uri(path).body(body).expect("a request");
                patiently(sender.send_request(request)).await
            }
            Http::Two => {
                let greeted = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream);
                let (mut sender, connection) = greeted.await.expect("a connection");
                tokio::spawn(connection);
                let request = request.uri(format!("http://member{path}")).body(body);
                patiently(sender.send_request(request.expect("a request"))).await
            }
        };
        let (head, mut body) = response.expect("an answer").into_parts();
        let mut text = Vec::new();
        while let Some(frame) =
            std::future::poll_fn(|cx| std::pin::Pin::new(&mut body).poll_frame(cx)).await
        {
            text.extend(frame.expect("all of it").into_data().unwrap_or_default());
        }
        let text = String::from_utf8(text).expect("a text");
        Answer { code: head.status.as_u16(), headers: head.headers, text }
    }
}
