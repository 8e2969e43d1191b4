//! Supplies the material of cluster views: this host's report, and the way to its peers' reports.

mod copies;
mod digests;
mod overrides;
mod pages;
mod trouble;

use std::collections::BTreeMap;

use breaker_client::views::HostVerdict;
use breaker_client::wire::Presence;
use tokio::sync::oneshot;

pub(super) use self::copies::Copying;
use super::Driver;
use super::convert::member_list::full_name;
use crate::core::members::MemberView;
use crate::core::name::ServiceName;
use crate::core::time::{Moment, MonoTime};
use crate::encoding::{millis, millis_up};
use crate::history::host_report::{
    Cursor, Question, ReportFormat, ReportMessage, ReportPage, ReportPeer, Scope, Timestamp,
};
use crate::mail::{Roster, RosterHost, ToPeers, ViewMail};

/// The questions to peers that a view is waiting for, by number.
#[derive(Debug, Default)]
pub(super) struct AwaitedPages {
    asked: u64,
    pending: BTreeMap<u64, (ReportPeer, oneshot::Sender<ReportPage>)>,
}

impl Driver {
    pub(super) fn serve_view(&mut self, now: MonoTime, mail: ViewMail) {
        match mail {
            ViewMail::Roster { answer } => drop(answer.send(self.roster(now))),
            ViewMail::Page { peer: None, question, answer } => drop(answer.send(self.report_page(now, &question))),
            ViewMail::Page { peer: Some(to), question, answer } => {
                let AwaitedPages { asked, pending } = &mut self.awaited_pages;
                pending.retain(|_, (_, answer)| !answer.is_closed());
                *asked += 1;
                let number = *asked;
                pending.insert(number, (to, answer));
                self.send_report(to, ReportMessage::Question { number, question });
            }
            ViewMail::HandOver { answer } => self.hand_over(now, answer),
            ViewMail::Reply { connection, frame } => self.send(connection, vec![*frame]),
            ViewMail::Digests { hosts, service, answer } => {
                drop(answer.send(self.digest_reports(now, &hosts, service.as_ref())));
            }
        }
    }

    pub(super) fn receive_report(&mut self, now: MonoTime, from: ReportPeer, message: ReportMessage) {
        match message {
            ReportMessage::Question { number, question } => {
                let mut page = Box::new(self.report_page(now, &question));
                if let (ReportFormat::Positional, Scope::History { period, .. }, Some(history)) =
                    (from.format, question.scope, &mut page.history)
                {
                    history.figures.retain(|stretch| period.contains(stretch));
                }
                self.send_report(from, ReportMessage::Answer { number, page });
            }
            ReportMessage::Answer { number, page } => {
                let awaited =
                    self.awaited_pages.pending.extract_if(number..=number, |_, (peer, _)| *peer == from).next();
                if let Some((_, (_, answer))) = awaited {
                    drop(answer.send(*page));
                }
            }
        }
    }

    /// This host's verdicts of a service and its instances.
    pub(super) fn own_verdicts(&mut self, now: MonoTime, service: &str) -> Vec<HostVerdict> {
        let Ok(service) = ServiceName::parse(service) else { return Vec::new() };
        let question = Question { scope: Scope::Service(service.to_string()), cursor: Cursor::default() };
        let page = ReportPage { copies: Vec::new(), ..self.report_page(now, &question) };
        crate::views::own_verdicts(&self.roster(now), &page)
    }

    /// A message that finds the queue full is lost, and the view asks again.
    fn send_report(&self, to: ReportPeer, message: ReportMessage) {
        self.engine.outlets.questions.try_send(ToPeers::Report { to, message: Box::new(message) }).ok();
    }

    fn roster(&self, now: MonoTime) -> Roster {
        let identity = &self.engine.identity;
        let myself = RosterHost {
            id: self.engine.me(),
            node: identity.node.clone(),
            zone: identity.zone.clone(),
            presence: Presence::Myself,
            last_contact: None,
            address: None,
        };
        let peer = |member: &MemberView| RosterHost {
            id: member.node.clone(),
            node: full_name(member).unwrap_or(member.node.as_str()).to_owned(),
            zone: member.zone.as_deref().map(str::to_owned),
            presence: if member.is_live() { Presence::Live } else { Presence::Silent },
            last_contact: (!member.is_live()).then(|| self.engine.members.last_contact(now, member)),
            address: member.is_live().then_some(ReportPeer::at(member.address)),
        };
        let peers = self.engine.members.expected(now);
        Roster { hosts: std::iter::once(myself).chain(peers.map(peer)).collect(), unix_ms: self.clock(now).unix_ms }
    }

    fn clock(&self, now: MonoTime) -> ReportClock {
        // With a whole number of milliseconds, a moment has the same wall-clock time in every report.
        let now = MonoTime::from_millis(millis_up(now.since(MonoTime::START)));
        let unix_ms = self.engine.unix_ms(now).saturating_add_signed(self.clock_skew_s(now).saturating_mul(-1_000));
        ReportClock { now, unix_ms }
    }
}

/// The time of a report. Its wall clock is corrected if it is far from that of the cluster.
#[derive(Clone, Copy, Debug)]
struct ReportClock {
    now: MonoTime,
    unix_ms: u64,
}

impl ReportClock {
    fn stamp(self, moment: Moment) -> Timestamp {
        self.ago(millis(moment.age(self.now)))
    }

    fn stamp_of(self, time: MonoTime) -> Timestamp {
        self.ago(millis(self.now.since(time)))
    }

    fn ago(self, ago_ms: u64) -> Timestamp {
        Timestamp { unix_ms: self.unix_ms.saturating_sub(ago_ms), ago_ms }
    }
}
