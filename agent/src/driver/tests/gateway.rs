//! What a gateway publishes to the other gateways.

use super::*;
use crate::core::name::HostId;
use crate::mail::GossipNews;

#[test]
fn summaries_follow_an_incarnation_that_gossip_has_raised() {
    let (published, summaries) = watch::channel(Published::default());
    let (node, questions) = (HostId::new("eu:a"), mpsc::channel(1).0);
    let outlets = GatewayOutlets { pool: "eu".into(), node, published, questions, notices: Arc::default() };
    let mut fixture = Fixture::start("", GossipHealth::Running);
    fixture.driver = fixture.driver.with_gateway(Some(outlets));
    let incarnation = fixture.driver.engine.identity.incarnation + 3_600_000;
    fixture.driver.apply(fixture.now, Mail::Fleet(GossipNews::Health { health: GossipHealth::Running, incarnation }));
    fixture.pass(SECOND);
    assert_eq!(summaries.borrow().pool.as_ref().unwrap().version.0, incarnation);
}
