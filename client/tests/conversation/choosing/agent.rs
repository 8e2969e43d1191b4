//! A fake agent that pushes a test's weights, and records what it hears. An instance without weight rejects its calls.

use std::sync::{Arc, Mutex};

use breaker_client::wire::instances::{self, InstanceWeight, Weights};
use breaker_client::wire::waiting::{self, WaitMessage};
use breaker_client::wire::workers::{self, Mixed, MixedDecoder, PoolReport};
use breaker_client::wire::{AgentCodec, Greeting, HELLO_LEN, Request, RequestFrame, Response, ResponseFrame, VERSIONS};
use breaker_client::{Client, Connector, Options, Service};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::watch;
use tokio_util::bytes::BytesMut;
use tokio_util::codec::{Decoder, Encoder};

use crate::fake::{granted, rejected};

#[derive(Clone, Default)]
pub(super) struct WeighingAgent {
    pub(super) weights: watch::Sender<Weights>,
    heard: Arc<Mutex<Vec<String>>>,
}

impl WeighingAgent {
    pub(super) fn start(percentages: &[(&str, u32)]) -> (Self, Service) {
        let (agent, (ours, theirs)) = (Self::default(), duplex(1 << 20));
        agent.weigh(percentages);
        tokio::spawn(agent.clone().serve(theirs));
        (agent, Client::connect_with(Connector::once(ours), &Options { seed: 1, ..Options::default() }).service("pay"))
    }

    /// An instance is failing below 20 %.
    pub(super) fn weigh(&self, percentages: &[(&str, u32)]) {
        let instances = percentages.iter().map(|&(instance, percent)| InstanceWeight {
            instance: instance.into(),
            weight_ppm: percent * 10_000,
            is_failing: percent < 20,
            is_guarded: percent == 0,
        });
        let (service, instances) = ("pay".into(), instances.collect());
        self.weights.send_replace(Weights { service, slow_after_us: 200_000, instances, ..Weights::default() });
    }

    /// Takes the offers and reports so far.
    pub(super) fn heard(&self) -> Vec<String> {
        std::mem::take(&mut self.heard.lock().expect("no test panics with it"))
    }

    async fn serve(self, mut stream: DuplexStream) -> Option<()> {
        stream.read_exact(&mut [0; HELLO_LEN]).await.ok()?;
        stream.write_all(&Greeting::Welcome { version: VERSIONS.max }.to_hello()).await.ok()?;
        let (mut incoming, mut out, mut weights) = (BytesMut::new(), BytesMut::new(), self.weights.subscribe());
        loop {
            tokio::select! {
                read = stream.read_buf(&mut incoming) => { read.ok().filter(|bytes| *bytes > 0)?; }
                _ = weights.changed() => self.push(&mut out),
            }
            while self.read(&mut incoming, &mut out).is_some() {}
            stream.write_all_buf(&mut out).await.ok()?;
        }
    }

    fn push(&self, out: &mut BytesMut) {
        instances::encode(self.weights.borrow().clone(), out).expect("they fit");
    }

    fn read(&self, incoming: &mut BytesMut, out: &mut BytesMut) -> Option<()> {
        if !waiting::is_next(incoming) {
            if let Mixed::Frame(frame) =
                MixedDecoder::<_, PoolReport>::default().decode(incoming).expect("it is valid")?
            {
                self.answer(frame, out);
            }
            return Some(());
        }
        match workers::decode(incoming).expect("it is valid")? {
            WaitMessage::Choice(report) => {
                if report.offered > 0 {
                    self.hear(format!("offered {}", report.offered));
                    self.push(out);
                }
                for of in report.calls {
                    let end = of
                        .end
                        .map(|end| format!("{:?} {}ms", end.outcome, end.duration_us.expect("it is timed") / 1_000));
                    let late = if of.was_overdue { " late" } else { "" };
                    self.hear(format!("{} {} {}{late}", of.instance, of.calls, end.as_deref().unwrap_or("overdue")));
                }
            }
            WaitMessage::Attempt { frame, .. }
            | WaitMessage::Inner { frame, .. }
            | WaitMessage::Continued { frame, .. } => self.answer(frame, out),
            WaitMessage::Testing { instance, .. } => self.hear(format!("testing {instance}")),
            WaitMessage::Report(_)
            | WaitMessage::Lookup(_)
            | WaitMessage::Lag { .. }
            | WaitMessage::Hold { .. }
            | WaitMessage::Release { .. }
            | WaitMessage::SecondAttempt(_)
            | WaitMessage::Serves { .. } => {}
        }
        Some(())
    }

    fn answer(&self, RequestFrame { id, request }: RequestFrame, out: &mut BytesMut) {
        let response = match request {
            Request::Acquire { service, .. } if service == "pay" => granted(7),
            Request::Acquire { service, .. } => rejected(&service),
            Request::Report { call, .. } if call.kind.is_some() => {
                self.hear(format!("pay {:?}", call.outcome));
                Response::Done
            }
            _ => Response::Done,
        };
        AgentCodec::default().encode(&ResponseFrame { id, response }, out).expect("it fits");
    }

    fn hear(&self, line: String) {
        self.heard.lock().expect("no test panics with it").push(line);
    }
}
