//! Fetches the reports of this host and its peers, page by page.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use breaker_client::wire::to_bytes;
use futures_util::{StreamExt, stream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::{Instant, timeout};

use crate::core::name::HostId;
use crate::history::host_report::{Cursor, Question, ReportPage, Scope};
use crate::mail::{Mail, ViewMail};

/// The way to the driver. It does not keep the driver running at shutdown.
#[derive(Clone, Debug)]
pub(super) struct Surveyor(mpsc::WeakSender<Mail>);

/// The reports of the peers that answered one round of questions.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) reports: BTreeMap<HostId, Report>,
    /// The traffic that it caused.
    pub(super) bytes: usize,
}

/// The pages of one host, each with the time of its arrival.
#[derive(Debug, Default)]
pub(super) struct Report {
    pages: Vec<(Instant, ReportPage)>,
    pub(super) is_complete: bool,
    bytes: usize,
}

impl Report {
    /// The pages, each after its age in milliseconds.
    pub(super) fn aged(&self, now: Instant) -> Vec<(u64, &ReportPage)> {
        let age = |at| u64::try_from(now.duration_since(at).as_millis()).unwrap_or(u64::MAX);
        self.pages.iter().map(|(at, page)| (age(*at), page)).collect()
    }
}

impl Surveyor {
    pub(super) fn new(mailbox: &mpsc::Sender<Mail>) -> Self {
        Self(mailbox.downgrade())
    }

    /// Returns `None` if the agent is stopping.
    pub(super) async fn ask<T>(&self, mail: impl FnOnce(oneshot::Sender<T>) -> ViewMail) -> Option<T> {
        // The runtime polls the sockets before it resumes this task, so calls come first.
        yield_now().await;
        let (answer, answered) = oneshot::channel();
        self.0.upgrade()?.send(Mail::View(mail(answer))).await.ok()?;
        answered.await.ok()
    }

    /// This host's whole report.
    pub(super) async fn own(&self, scope: &Scope) -> Option<Report> {
        let (mut pages, mut next) = (Vec::new(), Some(Cursor::default()));
        while let Some(cursor) = next {
            let page = self.page(None, Question { scope: scope.clone(), cursor }).await?;
            next = page.next.clone();
            pages.push((Instant::now(), page));
        }
        Some(Report { pages, is_complete: true, bytes: 0 })
    }

    /// Asks the peers a few at a time, so that their answers do not overflow the socket's buffer.
    pub(super) async fn round(self, scope: Scope, peers: Vec<(HostId, SocketAddr)>) -> Round {
        let (share, until) = (ROUND_BYTES / peers.len().max(1), Instant::now() + ROUND_TIME);
        let (this, scope) = (&self, &scope);
        let fetch = |(host, address)| async move { (host, this.of_peer(address, scope, share, until).await) };
        let mut reports: BTreeMap<HostId, Report> =
            stream::iter(peers).map(fetch).buffer_unordered(AT_ONCE).collect().await;
        let bytes = reports.values().map(|report| report.bytes).sum();
        reports.retain(|_, report| !report.pages.is_empty());
        Round { reports, bytes }
    }

    /// Fetches pages until the last, or until they have used `share` bytes or the round is over.
    async fn of_peer(&self, peer: SocketAddr, scope: &Scope, share: usize, until: Instant) -> Report {
        let (mut report, mut cursor, mut lost) = (Report::default(), Cursor::default(), 0);
        while report.bytes < share && lost < ATTEMPTS && Instant::now() < until {
            report.bytes += OVERHEAD;
            let question = Question { scope: scope.clone(), cursor: cursor.clone() };
            let Ok(Some(page)) = timeout(ANSWER_TIME, self.page(Some(peer), question)).await else {
                lost += 1;
                continue;
            };
            lost = 0;
            report.bytes += to_bytes(&page).map_or(0, |bytes| bytes.len());
            let next = page.next.clone();
            report.pages.push((Instant::now(), page));
            let Some(next) = next else { return Report { is_complete: true, ..report } };
            cursor = next;
        }
        report
    }

    async fn page(&self, peer: Option<SocketAddr>, question: Question) -> Option<ReportPage> {
        self.ask(|answer| ViewMail::Page { peer, question, answer }).await
    }
}

/// Peers that are asked at once. Their pages fit in the smallest receive buffer that Linux grants.
const AT_ONCE: usize = 16;

/// How long to wait for a page. The first message to a peer takes three trips.
const ANSWER_TIME: Duration = Duration::from_millis(400);

const ATTEMPTS: u32 = 2;

/// No question is sent later in a round.
const ROUND_TIME: Duration = Duration::from_secs(2);

/// The peers share this. Each may exceed its share by one page.
const ROUND_BYTES: usize = 4 << 20;

/// A question, and the headers of both datagrams.
const OVERHEAD: usize = 300;
