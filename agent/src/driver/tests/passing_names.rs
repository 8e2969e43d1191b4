//! Names that are called once and never again fill the table of services, and push out no history.

use super::*;

#[test]
fn incidents_and_totals_survive_floods_before_and_after_a_restart() {
    let start = || Fixture::with("circuit_breaker: {failure_threshold: 1}");
    let mut fixture = start();
    let mut root = fixture.connect(Some(0));
    // Only its incident sets this service apart from the flood.
    let entries = vec![entry(S, CallReport::failure("connect"), 1), entry("quiet", CallReport::success(), 3)];
    fixture.ask(&mut root, Request::ReportBatch { entries });
    fixture.ask(&mut root, operate(S, WireAction::ForceClose));
    for flood in ["users", "visits"] {
        let calls =
            Vec::from_iter((0..10_500).map(|number| entry(&format!("{flood}/{number}"), CallReport::success(), 1)));
        for entries in calls.chunks(200) {
            fixture.ask(&mut root, Request::ReportBatch { entries: entries.to_vec() });
        }
        let saved = fixture.saved();
        fixture = start();
        fixture.driver = fixture.driver.restored(saved, SECOND);
        root = fixture.connect(Some(0));

        let incidents = fixture.ask(&mut root, Request::Incidents { service: Some(S.into()), cluster: false });
        assert!(matches!(&incidents, Response::Incidents(page) if page.incidents.len() == 1), "{incidents:?}");
        let Response::Past(history) =
            fixture.ask(&mut root, Request::Past { service: Some("quiet".into()), cluster: false })
        else {
            panic!("no history")
        };
        assert!(history.stretches.iter().any(|stretch| stretch.figures.calls == 3), "{history:?}");
        // A parent without calls or children is not saved.
        assert!((9_999..=10_000).contains(&fixture.page(&mut root, None, 1, WithPeers::No).agent.services));
    }
}
