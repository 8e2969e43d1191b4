//! Fetches the reports of this host and its peers, page by page. No other code queries peers for display.
//!
//! A round that runs out of bytes or time covers only some services, and the view says so. Hosts send unhealthy
//! services first. A service's own view has its own round, so it is still complete.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::wire::to_bytes;
use futures_util::{StreamExt, stream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use crate::core::name::HostId;
use crate::history::host_report::{Cursor, Question, ReportPage, ReportPeer, Scope};
use crate::mail::{Mail, Roster, ViewMail};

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
#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    pages: Vec<(Instant, ReportPage)>,
    pub(super) is_complete: bool,
    bytes: usize,
}

impl Round {
    /// Adds the recent reports of peers that have missed this round, so that a short pause does not change a view.
    pub(super) fn fill_from(&mut self, earlier: &Self) {
        let is_recent = |report: &Report| report.pages.first().is_some_and(|(at, _)| at.elapsed() < REUSED_FOR);
        for (host, report) in earlier.reports.iter().filter(|(_, report)| is_recent(report)) {
            self.reports.entry(host.clone()).or_insert_with(|| report.clone());
        }
    }
}

impl Report {
    /// Leaves out the incidents of other hosts.
    pub(super) fn drop_copies(&mut self) {
        self.pages.iter_mut().for_each(|(_, page)| page.copies.clear());
    }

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
        self.send(mail(answer)).await?;
        answered.await.ok()
    }

    pub(super) async fn send(&self, mail: ViewMail) -> Option<()> {
        self.0.upgrade()?.send(Mail::View(mail)).await.ok()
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
    pub(super) async fn round(&self, scope: &Scope, roster: &Roster, within: Duration) -> Round {
        let peers: Vec<_> = roster.hosts.iter().filter_map(|host| Some((host.id.clone(), host.address?))).collect();
        let (share, until) = (ROUND_BYTES / peers.len().max(1), Instant::now() + within);
        let fetch = |(host, address)| async move { (host, self.of_peer(address, scope, share, until).await) };
        let mut reports: BTreeMap<HostId, Report> =
            stream::iter(peers).map(fetch).buffer_unordered(AT_ONCE).collect().await;
        let bytes = reports.values().map(|report| report.bytes).sum();
        reports.retain(|_, report| !report.pages.is_empty());
        Round { reports, bytes }
    }

    /// Fetches pages until the last, or until they have used `share` bytes or the round is over.
    async fn of_peer(&self, peer: ReportPeer, scope: &Scope, share: usize, until: Instant) -> Report {
        let mut exchange = Exchange { surveyor: self, peer, until, bytes: 0 };
        let (mut pages, mut next) = (Vec::new(), Some(Cursor::default()));
        while let Some(cursor) = next.clone().filter(|_| exchange.bytes < share) {
            let Some(page) = exchange.page(Question { scope: scope.clone(), cursor }).await else { break };
            next.clone_from(&page.next);
            pages.push((Instant::now(), page));
        }
        Report { pages, is_complete: next.is_none(), bytes: exchange.bytes }
    }

    async fn page(&self, peer: Option<ReportPeer>, question: Question) -> Option<ReportPage> {
        self.ask(|answer| ViewMail::Page { peer, question, answer }).await
    }
}

/// The questions to one peer in a round.
struct Exchange<'a> {
    surveyor: &'a Surveyor,
    peer: ReportPeer,
    until: Instant,
    bytes: usize,
}

impl Exchange<'_> {
    async fn page(&mut self, question: Question) -> Option<ReportPage> {
        for _ in 0..ATTEMPTS {
            let now = Some(Instant::now()).filter(|now| *now < self.until)?;
            self.bytes += OVERHEAD;
            let answer = self.surveyor.page(Some(self.peer), question.clone());
            if let Ok(Some(page)) = timeout_at(self.until.min(now + ANSWER_TIME), answer).await {
                self.bytes += to_bytes(&page).map_or(0, |bytes| bytes.len());
                return Some(page);
            }
        }
        None
    }
}

/// Peers that are asked at once. Their pages fit in the smallest receive buffer that Linux grants.
const AT_ONCE: usize = 16;

/// How long to wait for a page. The first message to a peer takes three trips.
const ANSWER_TIME: Duration = Duration::from_millis(400);

/// Two refreshes of the dashboard.
const REUSED_FOR: Duration = Duration::from_secs(5);

const ATTEMPTS: u32 = 2;

/// The usual time limit of a round.
pub(super) const ROUND_TIME: Duration = Duration::from_secs(2);

/// The peers share this. Each may exceed its share by one page.
const ROUND_BYTES: usize = 4 << 20;

/// A question, and the headers of both datagrams.
const OVERHEAD: usize = 300;
