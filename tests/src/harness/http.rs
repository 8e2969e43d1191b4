//! The HTTP client of the tests. It runs in the test's process, so the tests do not need curl.

use std::io::{self, Read};
use std::path::Path;

use reqwest::Method;
use reqwest::blocking::{Client, ClientBuilder, RequestBuilder};
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use serde_json::Value;

use super::wait::PATIENCE;

/// A client for one server.
#[derive(Clone, Debug)]
pub struct HttpClient {
    client: Client,
    origin: String,
}

/// A request that has not been sent yet.
#[derive(Debug)]
pub struct HttpRequest(RequestBuilder);

/// A complete response.
#[derive(Clone, Debug)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The body, as text.
    pub body: String,
    headers: HeaderMap,
}

impl HttpClient {
    /// Connects over TCP to an origin such as `http://127.0.0.1:7374`.
    pub fn tcp(origin: &str) -> Self {
        Self::new(Client::builder(), origin)
    }

    /// Connects to a Unix socket.
    pub fn unix(socket: &Path) -> Self {
        Self::new(Client::builder().unix_socket(socket), "http://agent")
    }

    fn new(builder: ClientBuilder, origin: &str) -> Self {
        // No pooling, so that the server sees a connection only while a request is in flight.
        let builder = builder.no_proxy().pool_max_idle_per_host(0).timeout(PATIENCE);
        Self { client: builder.build().expect("the client's settings are valid"), origin: origin.to_owned() }
    }

    /// A GET request.
    pub fn get(&self, path: &str) -> HttpRequest {
        self.request(Method::GET, path)
    }

    /// A POST request with a JSON body.
    pub fn post(&self, path: &str, body: &Value) -> HttpRequest {
        HttpRequest(self.request(Method::POST, path).0.header(CONTENT_TYPE, "application/json").body(body.to_string()))
    }

    /// A POST request if there is a body, otherwise a GET request.
    pub fn get_or_post(&self, path: &str, body: Option<&Value>) -> HttpRequest {
        body.map_or_else(|| self.get(path), |body| self.post(path, body))
    }

    fn request(&self, method: Method, path: &str) -> HttpRequest {
        HttpRequest(self.client.request(method, format!("{}{path}", self.origin)))
    }
}

impl HttpRequest {
    /// Adds a header.
    pub fn header(self, name: &str, value: &str) -> Self {
        Self(self.0.header(name, value))
    }

    /// Sends the request and reads the whole response.
    ///
    /// # Panics
    /// If there is no response.
    pub fn send(self) -> HttpResponse {
        self.try_send().expect("the server responds")
    }

    /// Sends the request and reads the whole response.
    ///
    /// # Errors
    /// If the connection fails or times out.
    pub fn try_send(self) -> io::Result<HttpResponse> {
        let response = self.0.send().map_err(io::Error::other)?;
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        Ok(HttpResponse { status, headers, body: response.text().map_err(io::Error::other)? })
    }

    /// Sends the request and returns the response body as a stream.
    ///
    /// # Panics
    /// If there is no response.
    pub fn stream(self) -> Box<dyn Read + Send> {
        Box::new(self.0.send().expect("the server responds"))
    }
}

impl HttpResponse {
    /// The body as JSON, or as a JSON string if it is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| Value::from(self.body.as_str()))
    }

    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}
