//! A fake agent that grants every call and records each report.
//!
//! It serves tests of single reports, including a failure's kind and origin, of which a real agent shows only sums. It
//! passes no page, so every call asks it.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::mpsc::{Receiver, Sender, channel};

use breaker_client::wire::{
    CallReport, Failure, FailureCode, Greeting, HELLO_LEN, Outcome, Permit, Receipt, Request, RequestFrame, Response,
    ResponseFrame, Retry, Standing, VERSIONS, from_bytes, to_bytes, workers,
};
use breaker_client::{Client, Connector, Options};

use super::folder::Folder;
use super::frames::framed;
use super::wait::PATIENCE;

/// The stand-in, for as long as its clients live.
#[derive(Debug)]
pub struct Ledger {
    folder: Folder,
    reports: Receiver<(String, CallReport)>,
}

impl Ledger {
    /// Opens it.
    ///
    /// # Panics
    /// If there is no place for its socket.
    pub fn open() -> Self {
        Self::granting(Retry::Yes)
    }

    /// Like [`Self::open`], but grants each call as it would a probe.
    pub fn recovering() -> Self {
        Self::granting(Retry::No)
    }

    fn granting(retry: Retry) -> Self {
        let folder = Folder::new();
        let listener = UnixListener::bind(folder.join(SOCKET)).expect("the folder is new");
        let (teller, reports) = channel();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let teller = teller.clone();
                // A client may disconnect at any time.
                std::thread::spawn(move || serve(stream, retry, &teller).ok());
            }
        });
        Self { folder, reports }
    }

    /// A client that tells it everything.
    ///
    /// # Panics
    /// Outside of a runtime of tokio. Its threads must go on while [`Ledger::next_call`] waits.
    pub fn client(&self) -> Client {
        Client::connect_with(Connector::path(&self.folder.join(SOCKET)), &Options::with_deadline(PATIENCE))
    }

    /// Returns the next reported call and its service.
    ///
    /// # Panics
    /// If nothing is told.
    pub fn next_call(&self) -> (String, CallReport) {
        self.reports.recv_timeout(PATIENCE).expect("a call is told")
    }
}

fn serve(mut stream: UnixStream, retry: Retry, teller: &Sender<(String, CallReport)>) -> std::io::Result<()> {
    stream.read_exact(&mut [0; HELLO_LEN])?;
    stream.write_all(&Greeting::Welcome { version: VERSIONS.max }.to_hello())?;
    let mut permits = BTreeMap::new();
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut body = vec![0; u32::from_le_bytes(length) as usize];
        stream.read_exact(&mut body)?;
        if workers::is_next(&framed(&body)) {
            continue;
        }
        let RequestFrame { id, request } = from_bytes(&body).map_err(std::io::Error::other)?;
        let mut end = |permit, call| {
            if let Some(service) = permits.remove(&permit) {
                // The test may have ended.
                teller.send((service, call)).ok();
            }
            Response::Reported(Receipt { counted: 1, ..Receipt::default() })
        };
        let response = match request {
            Request::Report { permit, call } => end(permit, call),
            Request::Cancel { permit } => end(permit, CallReport::of(Outcome::Cancelled)),
            Request::Acquire { service, .. } => {
                permits.insert(u64::from(id), service);
                Response::Granted(Permit { id: Some(id.into()), retry, ..ANY })
            }
            _ => Response::Failed(Failure { code: FailureCode::Busy, text: "this is no agent".to_owned() }),
        };
        let answer = to_bytes(&ResponseFrame { id, response }).map_err(std::io::Error::other)?;
        stream.write_all(&framed(&answer))?;
    }
}

const ANY: Permit = Permit {
    id: None,
    standing: Standing::Allowed,
    lease_ms: 30_000,
    timeout_us: None,
    slow_us: None,
    retry: Retry::Yes,
};

const SOCKET: &str = "ledger.sock";
