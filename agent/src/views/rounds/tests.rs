//! The traffic of views, against a driver that answers for its peers.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use breaker_client::wire::{Presence, to_bytes};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::interval;

use super::*;
use crate::core::name::HostId;
use crate::history::host_report::{Cursor, HostFacts, ReportPage, ReportPeer};
use crate::mail::{Mail, RosterHost, ViewMail};

#[derive(Default)]
struct Sent {
    questions: AtomicUsize,
    bytes: AtomicUsize,
}

fn roster(peers: u16) -> Roster {
    let peer = |port| RosterHost {
        last_contact: None,
        id: HostId::new(&format!("h{port}")),
        node: format!("h{port}"),
        zone: None,
        presence: Presence::Live,
        address: Some(ReportPeer::at(SocketAddr::from(([127, 0, 0, 1], port)))),
    };
    Roster { hosts: (1..=peers).map(peer).collect(), unix_ms: 0 }
}

/// Answers each question with `page`, except that every `lost`th one is ignored.
fn peers(page: ReportPage, lost: usize) -> (mpsc::Sender<Mail>, Arc<Sent>) {
    let (mailbox, mut mail) = mpsc::channel(64);
    let sent = Arc::new(Sent::default());
    let counted = Arc::clone(&sent);
    tokio::spawn(async move {
        let (bytes, mut ignored) = (to_bytes(&page).unwrap().len(), Vec::new());
        while let Some(Mail::View(ViewMail::Page { answer, .. })) = mail.recv().await {
            if (counted.questions.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(lost) {
                ignored.push(answer);
            } else {
                counted.bytes.fetch_add(bytes, Ordering::Relaxed);
                answer.send(page.clone()).ok();
            }
        }
    });
    (mailbox, sent)
}

/// Lets `pages` pages poll four times a second for a minute.
async fn poll(mailbox: &mpsc::Sender<Mail>, roster: &Roster, pages: usize, scope: fn(usize) -> Scope) {
    let (rounds, began, mut tasks) = (Arc::new(Rounds::default()), Instant::now(), JoinSet::new());
    for page in 0..pages {
        let (rounds, surveyor, roster) = (Arc::clone(&rounds), Surveyor::new(mailbox), roster.clone());
        tasks.spawn(async move {
            let mut ticks = interval(Duration::from_millis(250));
            while began.elapsed() < Duration::from_secs(60) {
                ticks.tick().await;
                rounds.latest(&surveyor, &scope(page), &roster).await;
            }
        });
    }
    tasks.join_all().await;
}

#[tokio::test(start_paused = true)]
async fn fifty_pages_of_one_view_ask_no_more_than_one() {
    let mut asked = Vec::new();
    for pages in [1, 50] {
        let (mailbox, sent) = peers(ReportPage::default(), usize::MAX);
        poll(&mailbox, &roster(3), pages, |_| Scope::Services).await;
        asked.push(sent.questions.load(Ordering::Relaxed));
    }
    assert_eq!(asked, [3 * 61, 3 * 61]);
}

#[tokio::test(start_paused = true)]
async fn pages_of_different_services_share_five_rounds_a_second() {
    let (mailbox, sent) = peers(ReportPage::default(), usize::MAX);
    poll(&mailbox, &roster(3), 50, |page| Scope::Service(format!("s{page}"))).await;
    let rounds = sent.questions.load(Ordering::Relaxed) / 3;
    assert!((250..=5 * 65 + 11).contains(&rounds), "{rounds}");
}

#[tokio::test(start_paused = true)]
async fn endless_reports_are_cut_short_and_stay_within_the_budget() {
    let host = Some(HostFacts { version: "x".repeat(12_000), ..HostFacts::default() });
    let (mailbox, sent) =
        peers(ReportPage { host, next: Some(Cursor::default()), ..ReportPage::default() }, usize::MAX);
    let round = Arc::new(Rounds::default()).latest(&Surveyor::new(&mailbox), &Scope::Services, &roster(100)).await;
    assert!(round.reports.len() == 100 && round.reports.values().all(|report| !report.is_complete));
    sent.bytes.store(0, Ordering::Relaxed);
    poll(&mailbox, &roster(100), 5, |_| Scope::Services).await;
    let bytes = sent.bytes.load(Ordering::Relaxed);
    assert!(bytes <= 62 * BYTES_PER_SECOND as usize + round.bytes, "{bytes}");
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_misses_one_round_keeps_its_report() {
    let rounds = Arc::new(Rounds::default());
    for (lost, answered) in [(5, 8), (1, 8), (1, 0)] {
        let (mailbox, _) = peers(ReportPage::default(), lost);
        assert_eq!(rounds.latest(&Surveyor::new(&mailbox), &Scope::Services, &roster(8)).await.reports.len(), answered);
        sleep(Duration::from_secs(2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn lost_questions_are_retried_and_dead_peers_cost_under_a_second() {
    for (lost, answered) in [(5, 8), (1, 0)] {
        let ((mailbox, _), began) = (peers(ReportPage::default(), lost), Instant::now());
        let round = Arc::new(Rounds::default()).latest(&Surveyor::new(&mailbox), &Scope::Services, &roster(8)).await;
        assert_eq!(round.reports.len(), answered);
        assert!(began.elapsed() < Duration::from_secs(1));
    }
}
