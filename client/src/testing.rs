//! A test double for applications: breakers that a test controls, without an agent.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")] async fn main() {
//! use breaker_client::Outcome;
//! use breaker_client::testing::FakeAgent;
//!
//! let agent = FakeAgent::new();
//! let client = agent.client();
//! agent.open_after("payments", 1);
//! client.acquire("payments").await.unwrap().failure("connect");
//! assert!(client.acquire("payments").await.is_err());
//! assert_eq!(agent.outcomes("payments")[0].outcome, Outcome::Failure);
//! # }
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::{SinkExt, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio_util::codec::{Decoder, FramedRead, FramedWrite};

use crate::wire::waiting::{self, WaitMessage};
use crate::wire::workers::{self, Mixed, MixedDecoder, PoolReport};
use crate::wire::{
    AgentCodec, CallReport, Evidence, Failure, FailureCode, FallbackRule, Greeting, HELLO_LEN, Outcome, Permit, Reason,
    Receipt, Rejection, Request, RequestFrame, Response, ResponseFrame, Retry, Standing, State, VERSIONS, Verdict,
    WireError,
};
use crate::{Client, Connector, Options, blocking};

/// A fake agent that runs inside the test's process. Every change applies to the very next call. Clones share their
/// breakers, which are all closed at first.
///
/// Like the agent, it does not guard a service with an invalid name: the permit is [`crate::Standing::Unguarded`], and
/// says why. Its own methods panic on such a name.
///
/// A call that chooses an instance is guarded and recorded under the name `service/instance`.
#[derive(Clone, Debug, Default)]
pub struct FakeAgent(Arc<Mutex<Breakers>>);

#[derive(Debug, Default)]
struct Breakers {
    services: BTreeMap<String, Breaker>,
    /// The service of each permit, by its ID.
    permits: Vec<String>,
}

#[derive(Debug, Default)]
struct Breaker {
    is_open: bool,
    threshold: Option<u32>,
    failures: u32,
    rejections: u64,
    outcomes: Vec<CallReport>,
}

impl FakeAgent {
    /// Creates a fake whose breakers are all closed.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a client of this fake.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    #[must_use]
    pub fn client(&self) -> Client {
        Client::connect_with(self.connector(), &Options::with_deadline(DEADLINE))
    }

    /// Returns a blocking client of this fake.
    ///
    /// # Errors
    /// If its background thread cannot be started.
    pub fn blocking_client(&self) -> std::io::Result<blocking::Client> {
        blocking::Client::connect_with(self.connector(), &Options::with_deadline(DEADLINE))
    }

    /// Rejects all calls to a service and its endpoints, with a `retry_after` of 30 seconds.
    pub fn open_breaker(&self, service: &str) {
        self.breakers().of(service).is_open = true;
    }

    /// Allows the calls to a service again.
    pub fn close_breaker(&self, service: &str) {
        let mut breakers = self.breakers();
        let breaker = breakers.of(service);
        (breaker.is_open, breaker.failures) = (false, 0);
    }

    /// Opens a service's breaker after this many failures or timeouts in a row.
    pub fn open_after(&self, service: &str, failures: u32) {
        self.breakers().of(service).threshold = Some(failures);
    }

    /// Returns the outcomes of the calls to a service, in order. Call the client's `flush` first, because it reports in
    /// the background. A refused connection has the plain kind `connect`, as in the agent's views.
    #[must_use]
    pub fn outcomes(&self, service: &str) -> Vec<CallReport> {
        self.breakers().of(service).outcomes.clone()
    }

    /// Returns how many calls to a service were rejected.
    #[must_use]
    pub fn rejections(&self, service: &str) -> u64 {
        self.breakers().of(service).rejections
    }

    fn breakers(&self) -> MutexGuard<'_, Breakers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn connector(&self) -> Connector {
        let fake = self.clone();
        Connector::new(move || {
            let fake = fake.clone();
            async move {
                let (theirs, ours) = duplex(BUFFER_BYTES);
                tokio::spawn(fake.serve(ours));
                Ok(theirs)
            }
        })
        .for_fake()
    }

    /// It ends with the client.
    async fn serve(self, mut stream: DuplexStream) -> Option<()> {
        stream.read_exact(&mut [0; HELLO_LEN]).await.ok()?;
        stream.write_all(&Greeting::Welcome { version: VERSIONS.max }.to_hello()).await.ok()?;
        let (reader, writer) = tokio::io::split(stream);
        let mut requests = FramedRead::new(reader, RequestDecoder::default());
        let mut responses = FramedWrite::new(writer, AgentCodec::default());
        loop {
            if let Mixed::Frame(RequestFrame { id, request }) = requests.next().await?.ok()? {
                let response = self.breakers().answer(request);
                responses.send(&ResponseFrame { id, response }).await.ok()?;
            }
        }
    }
}

/// Reads a client's requests and its reports on pools, and skips its other notes.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct RequestDecoder(MixedDecoder<RequestFrame, PoolReport>);

impl Decoder for RequestDecoder {
    type Item = Mixed<RequestFrame, PoolReport>;
    type Error = WireError;

    fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<Self::Item>, WireError> {
        while waiting::is_next(buffer) {
            let Some(message) = workers::decode(buffer)? else { return Ok(None) };
            if let WaitMessage::Attempt { frame, .. }
            | WaitMessage::Inner { frame, .. }
            | WaitMessage::Continued { frame, .. } = message
            {
                return Ok(Some(Mixed::Frame(frame)));
            }
        }
        self.0.decode(buffer)
    }
}

impl Breakers {
    fn of(&mut self, service: &str) -> &mut Breaker {
        if let Some(failure) = invalid_name(service) {
            panic!("{}", failure.text);
        }
        self.services.entry(service.to_owned()).or_default()
    }

    fn answer(&mut self, request: Request) -> Response {
        let invalid = match &request {
            Request::Acquire { service, .. } | Request::Query { service } | Request::Fallback { service } => {
                invalid_name(service)
            }
            Request::ReportBatch { entries } => entries.iter().find_map(|entry| invalid_name(&entry.service)),
            _ => None,
        };
        if let Some(failure) = invalid {
            return Response::Failed(failure);
        }
        match request {
            Request::Acquire { service, timeout_us, .. } => self.acquire(service, timeout_us),
            Request::Report { permit, call } => {
                let service = usize::try_from(permit).ok().and_then(|id| self.permits.get(id)).cloned();
                service.into_iter().for_each(|service| self.of(&service).record(&call));
                Response::Reported(Receipt { counted: 1, ..Receipt::default() })
            }
            Request::ReportBatch { entries } => {
                for entry in &entries {
                    (0..entry.repeat).for_each(|_| self.of(&entry.service).record(&entry.call));
                }
                let counted = entries.iter().map(|entry| u64::from(entry.repeat)).sum();
                Response::Reported(Receipt { counted, ..Receipt::default() })
            }
            Request::Cancel { .. } => Response::Reported(Receipt::default()),
            Request::Query { service } => Response::Verdict(
                self.rejection(&service).map_or(Verdict::Allowed(Standing::Allowed), Verdict::Refused),
            ),
            Request::Fallback { .. } => Response::Fallback(FallbackRule::Off),
            Request::Introduce { .. }
            | Request::TellUsed { .. }
            | Request::TellWaiting { .. }
            | Request::TellFallbacks { .. } => Response::Done,
            _ => Response::Failed(Failure {
                code: FailureCode::NotPermitted,
                text: "the fake agent only guards calls".to_owned(),
            }),
        }
    }

    fn acquire(&mut self, service: String, timeout_us: Option<u64>) -> Response {
        if let Some(rejection) = self.rejection(&service) {
            self.of(&service).rejections += 1;
            return Response::Rejected(rejection);
        }
        let id = Some(self.permits.len() as u64);
        self.permits.push(service);
        let lease_ms = 3_600_000;
        Response::Granted(Permit {
            id,
            standing: Standing::Allowed,
            lease_ms,
            timeout_us,
            slow_us: None,
            retry: Retry::Yes,
        })
    }

    fn rejection(&self, service: &str) -> Option<Rejection> {
        let covers =
            |name: &str| service.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let (open, _) = self.services.iter().find(|(name, breaker)| breaker.is_open && covers(name))?;
        Some(Rejection {
            service: open.clone(),
            state: State::Open,
            reason: Reason { code: "test".to_owned(), text: "opened by the test".to_owned() },
            evidence: Evidence::Own,
            retry_after_ms: Some(30_000),
            number: None,
            judged: None,
        })
    }
}

impl Breaker {
    fn record(&mut self, call: &CallReport) {
        match call.outcome {
            Outcome::Cancelled => return,
            Outcome::Success => self.failures = 0,
            Outcome::Failure | Outcome::Timeout => {
                self.failures += 1;
                self.is_open |= Some(self.failures) == self.threshold;
            }
            Outcome::Throttled | Outcome::Ignored | Outcome::Abandoned => {}
        }
        let mut call = call.clone();
        call.drop_class();
        self.outcomes.push(call);
    }
}

fn invalid_name(service: &str) -> Option<Failure> {
    let text = format!("{service:?} is not a valid service name: {}", crate::name::fault(service)?);
    Some(Failure { code: FailureCode::InvalidName, text })
}

/// No call of a test goes unguarded because the machine is busy.
const DEADLINE: Duration = Duration::from_secs(60);

const BUFFER_BYTES: usize = 1 << 20;
