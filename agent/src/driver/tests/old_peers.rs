//! The notice for peers that are too old.

use super::*;
use crate::core::digest::Liveness;
use crate::core::members::{AgentInfo, MemberView};
use crate::history::host_report::{HostFacts, ReportMessage, ReportPage};
use crate::mail::GossipNews;

/// A live peer whose port is its index among the hosts `a` to `z`.
fn peer(port: u8, incarnation: u64, may_be_too_old: bool) -> MemberView {
    MemberView {
        node: HostId::new(&char::from(b'a' + port).to_string()),
        zone: None,
        address: ([127, 0, 0, 1], port.into()).into(),
        incarnation,
        liveness: Liveness::Live,
        last_contact: Duration::ZERO,
        digests: 0,
        agent: Some(AgentInfo { may_be_too_old, ..AgentInfo::default() }),
    }
}

/// Lets ten seconds pass, in which each peer answers with its version, if it has one. Returns the ports that were asked.
fn answer(fixture: &mut Fixture, versions: &[Option<&str>]) -> Vec<u16> {
    let mut asked = Vec::new();
    for _ in 0..10 {
        fixture.pass(SECOND);
        while let Ok(sent) = fixture.to_peers.try_recv() {
            let ToPeers::Report { to, message } = sent else { continue };
            let ReportMessage::Question { number, .. } = *message else { panic!("{message:?}") };
            asked.push(to.address.port());
            let Some(version) = versions[usize::from(to.address.port())] else { continue };
            let host = Some(HostFacts { version: version.to_owned(), ..HostFacts::default() });
            let page = Box::new(ReportPage { host, ..ReportPage::default() });
            fixture
                .receive(GossipNews::HostReport { from: to, message: ReportMessage::Answer { number, page }.into() });
        }
    }
    asked
}

fn texts(fixture: &Fixture) -> Vec<String> {
    let notices = fixture.driver.engine.notices.list().into_iter();
    notices.filter(|notice| notice.code == "versions_differ").map(|notice| notice.text).collect()
}

#[test]
fn an_old_peer_is_named_until_it_is_upgraded() {
    let mut fixture = Fixture::start("", GossipHealth::Running);
    fixture.receive(GossipNews::Members(vec![peer(0, 1, true), peer(1, 1, true), peer(2, 1, false), peer(3, 1, true)]));
    assert_eq!(answer(&mut fixture, &[Some("0.2.5"), Some("0.2.4"), None, Some("0.1.1")]), [0, 1, 3]);
    let text = "b runs 0.2.4, which is too old and can miss overrides: upgrade it to 0.2.5 or later";
    assert_eq!(texts(&fixture), [format!("{text} (other agents that are too old: 1)")]);

    fixture.receive(GossipNews::Members(vec![
        peer(0, 1, true),
        peer(1, 2, true),
        peer(2, 1, false),
        peer(3, 2, false),
    ]));
    assert_eq!(answer(&mut fixture, &[None, Some("0.2.5")]), [1]);
    assert!(texts(&fixture).is_empty());
}

#[test]
fn a_peer_that_does_not_answer_hides_no_other() {
    let mut fixture = Fixture::start("", GossipHealth::Running);
    fixture.receive(GossipNews::Members(vec![peer(0, 1, true), peer(1, 1, true)]));
    assert_eq!(answer(&mut fixture, &[None, Some("0.2.0")]), [0, 1, 0, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(texts(&fixture).len(), 1);
}
