//! `breakerctl members`: the agents of the cluster.
//!
//! The member list has no health. A host reports that it is unhealthy or isolated in its failure digests, so that comes
//! from the status.

use breaker_client::Client;
use breaker_client::wire::{Member, Presence, Reason, StatusPage, WithPeers};
use serde::Serialize;

use super::exit::{CliError, Exit};
use super::output::Output;
use super::screen::{Ink, Screen};
use super::table::{Cell, Column, Table};
use super::text::{brief, count};

/// A member with its health. The flags have the names that they have in a status.
#[derive(Debug, Serialize)]
struct Row<'a> {
    #[serde(flatten)]
    member: &'a Member,
    sick: bool,
    deaf: bool,
}

pub(crate) async fn members(client: &Client, output: &Output) -> Result<Exit, CliError> {
    let members = client.members().await?;
    let notices = client.queries().notices().await?;
    let status = client.status(WithPeers::Yes).await?;
    let rows: Vec<Row<'_>> = members.iter().map(|member| Row::of(member, &status)).collect();
    output.answer(|screen| render(&rows, &notices, screen), &rows)?;
    Ok(Exit::Ok)
}

impl<'a> Row<'a> {
    fn of(member: &'a Member, status: &StatusPage) -> Self {
        if member.presence == Presence::Myself {
            return Self { member, sick: status.agent.sick, deaf: status.agent.deaf };
        }
        let digests = status.services.iter().flat_map(|service| &service.peers);
        let newest = digests.filter(|digest| digest.node == member.node).min_by_key(|digest| digest.age_ms);
        let flags = newest.map(|digest| digest.flags).unwrap_or_default();
        Self { member, sick: flags.sick, deaf: flags.deaf }
    }

    fn presence(&self) -> Cell {
        let (presence, ink) = match self.member.presence {
            Presence::Myself => ("self", Ink::Good),
            Presence::Live => ("live", Ink::Good),
            Presence::Silent => ("silent", Ink::Bad),
            Presence::Left => ("left", Ink::Special),
        };
        match (self.sick, self.deaf) {
            (true, _) => Cell::inked(&format!("{presence}, UNHEALTHY"), Ink::Bad),
            (false, true) => Cell::inked(&format!("{presence}, ISOLATED"), Ink::Bad),
            (false, false) => Cell::inked(presence, ink),
        }
    }
}

fn render(rows: &[Row<'_>], notices: &[Reason], screen: Screen) -> String {
    if rows.is_empty() {
        return screen.sentence("This agent is not in a cluster: gossip is off.");
    }
    let columns = vec![
        Column::left("NODE", 24),
        Column::left("ZONE", 12),
        Column::whole("STATUS"),
        Column::right("SEEN"),
        Column::right("DIGESTS"),
    ];
    let mut table = Table::new(columns, "ADDRESS");
    for row @ Row { member, .. } in rows {
        table.push(vec![
            member.node.as_str().into(),
            member.zone.as_deref().unwrap_or("-").into(),
            row.presence(),
            member.heard_ms.map_or("-".to_owned(), brief).into(),
            count(member.digests).into(),
            member.address.as_str().into(),
        ]);
    }
    let notices = notices.iter().map(|notice| screen.inked(&notice.text, Ink::Warning));
    std::iter::once(table.render(screen)).chain(notices).collect()
}

#[cfg(test)]
mod tests {
    use breaker_client::wire::{DigestFlags, ServiceStatus};
    use proptest::prelude::*;

    use super::*;
    use crate::status::tests::{PLAIN, page, peer};
    use crate::text::width;

    fn member(node: &str, presence: Presence) -> Member {
        let address = "127.0.0.1:7946".into();
        Member { node: node.into(), zone: None, address, incarnation: 1, presence, heard_ms: Some(420), digests: 2 }
    }

    #[test]
    fn table_marks_unhealthy_and_isolated_hosts() {
        let peers = vec![peer("web-3", DigestFlags { sick: true, ..DigestFlags::default() })];
        let mut status = page(vec![ServiceStatus { peers, ..ServiceStatus::uncalled("pay") }]).status.page;
        status.agent.deaf = true;
        let this = Member { heard_ms: None, zone: Some("eu-1a".into()), ..member("web-1", Presence::Myself) };
        let members = [this, member("web-2", Presence::Silent), member("web-3", Presence::Live)];
        let rows: Vec<_> = members.iter().map(|member| Row::of(member, &status)).collect();
        let expected = "\
NODE   ZONE   STATUS            SEEN  DIGESTS  ADDRESS
web-1  eu-1a  self, ISOLATED       -        2  127.0.0.1:7946
web-2  -      silent           420ms        2  127.0.0.1:7946
web-3  -      live, UNHEALTHY  420ms        2  127.0.0.1:7946
";
        assert_eq!(render(&rows, &[], PLAIN), expected);
        let document = serde_json::to_value(&rows).unwrap();
        assert_eq!((&document[2]["node"], &document[2]["sick"]), (&"web-3".into(), &true.into()));
        assert_eq!(render(&[], &[], PLAIN), "This agent is not in a cluster: gossip is off.\n");
    }

    proptest! {
        #[test]
        fn no_line_is_wider_than_the_terminal((node, zone, address, n) in any::<(String, Option<String>, String, u64)>()) {
            let member = Member { zone, address, heard_ms: Some(n), digests: n, ..member(&node, Presence::Silent) };
            for columns in [20, 40, 80, 200] {
                let rows = [Row { member: &member, sick: true, deaf: true }];
                for line in render(&rows, &[], Screen { width: Some(columns), ..PLAIN }).lines() {
                    prop_assert!(width(line) <= columns, "{columns} columns: {line}");
                }
            }
        }
    }
}
