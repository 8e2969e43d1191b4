//! A fake agent: a closure answers each request, and every request it heard can be waited for.
//!
//! It uses the agent's side of the real codec, over an in-memory stream (for paused time) or a real socket (for real
//! processes). It has no breaker: what it says is the test's decision, one [`Reaction`] per request, and what it says
//! first on a connection is a [`Hello`]. `views` derives its views and commands from the same closure.

mod views;

use std::path::PathBuf;
use std::time::Duration;

use breaker_client::testing::RequestDecoder;
use breaker_client::wire::workers::{self, Limits, Mixed, PoolReport, ReserveMode};
use breaker_client::wire::{
    AgentCodec, DetailsPage, Evidence, Greeting, HELLO_LEN, Permit, Reason, Receipt, Rejection, Request, Response,
    ResponseFrame, Retry, Standing, State, VERSIONS, VersionRange,
};
use breaker_client::{Client, Connector, Options};
use futures_util::{SinkExt, StreamExt};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixListener;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::codec::{FramedRead, FramedWrite};

/// What the fake does with a request.
pub(crate) enum Reaction {
    Answer(Response),
    /// Sends these responses and closes.
    ManyThenHangUp(Vec<Response>),
    /// Answers after that long.
    Later(Duration, Response),
    Nothing,
    HangUp,
    Bytes(&'static [u8]),
}

/// What the fake says first on a connection.
#[derive(Clone, Copy)]
pub(crate) enum Hello {
    Greeting(Greeting),
    Bytes(&'static [u8]),
    Nothing,
}

pub(crate) const WELCOME: Hello = Hello::Greeting(Greeting::Welcome { version: VERSIONS.max });

/// Receives the requests that a fake got.
pub(crate) struct RequestLog(mpsc::UnboundedReceiver<Mixed<Request, PoolReport>>);

impl RequestLog {
    /// Takes the reports on the pool so far, and discards the requests.
    pub(crate) fn pool_reports(&mut self) -> Vec<PoolReport> {
        let report = |heard| if let Mixed::Workers(report) = heard { Some(report) } else { None };
        std::iter::from_fn(|| self.0.try_recv().ok()).filter_map(report).collect()
    }

    /// The next request, within [`PATIENCE`]; but for questions about names, which come beside others.
    pub(crate) async fn next(&mut self) -> Request {
        loop {
            let heard = timeout(PATIENCE, self.0.recv()).await;
            match heard.expect("the fake agent was asked nothing in time").expect("the fake agent has ended") {
                Mixed::Frame(Request::Details { .. }) | Mixed::Workers(_) => {}
                Mixed::Frame(other) => return other,
            }
        }
    }
}

/// A client and a fake agent joined by in-memory streams; one `Hello` and one closure for all connections.
pub(crate) fn in_memory<F>(options: &Options, hello: Hello, answer: F) -> (Client, RequestLog)
where
    F: FnMut(&Request) -> Reaction + Clone + Send + Sync + 'static,
{
    let (heard, ear) = mpsc::unbounded_channel();
    let connector = Connector::new(move || {
        let (ours, theirs) = tokio::io::duplex(256 * 1024);
        tokio::spawn(serve(theirs, hello, answer.clone(), heard.clone()));
        async { Ok(ours) }
    });
    (Client::connect_with(connector, options), RequestLog(ear))
}

/// A fake agent on a real socket.
pub(crate) struct OnSocket {
    pub(crate) path: PathBuf,
    pub(crate) ear: RequestLog,
    task: tokio::task::JoinHandle<()>,
}

impl OnSocket {
    pub(crate) fn start<F>(answer: F) -> Self
    where
        F: FnMut(&Request) -> Reaction + Clone + Send + Sync + 'static,
    {
        Self::start_at(unused_path(), WELCOME, answer)
    }

    pub(crate) fn start_at<F>(path: PathBuf, hello: Hello, answer: F) -> Self
    where
        F: FnMut(&Request) -> Reaction + Clone + Send + Sync + 'static,
    {
        let listener = UnixListener::bind(&path).expect("the path is free");
        let (heard, ear) = mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            let mut connections = tokio::task::JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, hello, answer.clone(), heard.clone()));
            }
        });
        Self { path, ear: RequestLog(ear), task }
    }

    /// Ends with all its connections.
    pub(crate) async fn die(mut self) {
        self.task.abort();
        let _ = (&mut self.task).await;
    }
}

impl Drop for OnSocket {
    fn drop(&mut self) {
        self.task.abort();
        let _ = std::fs::remove_file(&self.path);
    }
}

/// A path for a socket where nothing is.
pub(crate) fn unused_path() -> PathBuf {
    // The file is removed at once, and its random name stays unused.
    tempfile::NamedTempFile::new().expect("a temporary file can be created").path().to_owned()
}

async fn serve<S, F>(
    mut stream: S,
    hello: Hello,
    mut answer: F,
    heard: mpsc::UnboundedSender<Mixed<Request, PoolReport>>,
) where
    S: AsyncRead + AsyncWrite + Unpin,
    F: FnMut(&Request) -> Reaction + Send,
{
    let mut offered = [0; HELLO_LEN];
    if stream.read_exact(&mut offered).await.is_err() {
        return;
    }
    let offered = VersionRange::from_hello(offered).expect("the client says hello");
    if offered.min == breaker_client::views::VIEWS_VERSION {
        let ask = |request: Request| {
            let reaction = answer(&request);
            let _ = heard.send(Mixed::Frame(request));
            reaction
        };
        return views::serve(stream, ask).await;
    }
    assert_eq!(offered, VERSIONS);
    match hello {
        Hello::Nothing => std::future::pending().await,
        Hello::Bytes(bytes) => stream.write_all(bytes).await.expect("the client listens"),
        Hello::Greeting(greeting) => stream.write_all(&greeting.to_hello()).await.expect("the client listens"),
    }
    if !matches!(hello, Hello::Greeting(Greeting::Welcome { .. })) {
        return;
    }
    let (reader, writer) = tokio::io::split(stream);
    let mut incoming = FramedRead::new(reader, RequestDecoder::default());
    let mut frames = FramedWrite::new(writer, AgentCodec::default());
    while let Some(Ok(frame)) = incoming.next().await {
        let frame = match frame {
            Mixed::Frame(frame) => frame,
            Mixed::Workers(report) => {
                workers::encode(&limits(&report.service), frames.write_buffer_mut()).expect("it fits");
                let _ = frames.flush().await;
                let _ = heard.send(Mixed::Workers(report));
                continue;
            }
        };
        let deed = answer(&frame.request);
        let _ = heard.send(Mixed::Frame(frame.request));
        let response = match deed {
            Reaction::Answer(response) => response,
            Reaction::ManyThenHangUp(responses) => {
                for response in responses {
                    let _ = frames.send(&ResponseFrame { id: frame.id, response }).await;
                }
                return;
            }
            Reaction::Later(wait, response) => {
                tokio::time::sleep(wait).await;
                response
            }
            Reaction::Nothing => continue,
            Reaction::HangUp => return,
            Reaction::Bytes(bytes) => {
                let _ = frames.get_mut().write_all(bytes).await;
                continue;
            }
        };
        if frames.send(&ResponseFrame { id: frame.id, response }).await.is_err() {
            return;
        }
    }
}

/// The name of a service selects its limits.
fn limits(service: &str) -> Limits {
    let mode = if service == "shadow" { ReserveMode::Shadow } else { ReserveMode::Enforce };
    Limits { service: service.into(), mode, max_concurrent: if service == "limited" { 2 } else { 0 }, learned: None }
}

pub(crate) fn granted(id: u64) -> Response {
    Response::Granted(Permit {
        id: Some(id),
        standing: Standing::Allowed,
        lease_ms: 30_000,
        timeout_us: None,
        slow_us: None,
        retry: Retry::Yes,
    })
}

pub(crate) fn rejected(service: &str) -> Response {
    Response::Rejected(rejection(service))
}

pub(crate) fn rejection(service: &str) -> Rejection {
    Rejection {
        service: service.into(),
        state: State::Open,
        reason: Reason { code: "failure_rate".into(), text: "failure rate 60 % >= 50 % (12 of 20 calls)".into() },
        evidence: Evidence::Own,
        retry_after_ms: Some(12_500),
        number: None,
        judged: None,
    }
}

/// Grants everything with permit 7, counts every report.
pub(crate) fn friendly(request: &Request) -> Reaction {
    Reaction::Answer(match request {
        Request::Acquire { .. } => granted(7),
        Request::Details { .. } => Response::Details(DetailsPage::default()),
        _ => Response::Reported(Receipt { counted: 1, ..Receipt::default() }),
    })
}

/// Enough for the slowest machine; only a broken test waits so long.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
