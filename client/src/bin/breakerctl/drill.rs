//! `breakerctl drill` and `drills`: fail calls on purpose, follow the breakers, and report whether they reacted
//! correctly.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use breaker_client::Client;
use breaker_client::summary::drill_faults;
use breaker_client::wire::{DrillHost, DrillReport, DrillState};
use tokio::time::sleep;

use super::args::Drill;
use super::exit::{CliError, Exit};
use super::output::Output;
use super::screen::Screen;
use super::signals::{Signals, asks_to_end};
use super::table::{Cell, Column, Table};
use super::text::{brief, count, time_ago};

/// Starts a drill and follows it to its end. Interrupting the program ends the drill.
pub(crate) async fn drill(client: &Client, wanted: &Drill, output: &Output) -> Result<Exit, CliError> {
    let Some(service) = &wanted.service else {
        client.end_drill().await?;
        output.note("no drill is running now");
        return Ok(Exit::Ok);
    };
    let started = client.drill(service, wanted.faults()).await?;
    let mut report = started.into_iter().next().ok_or_else(gone)?;
    let number = report.number;
    output.note(&format!("{}; press Ctrl-C to stop", what(&report)));
    let listening = |error| CliError::new(Exit::Other, format!("cannot listen for signals: {error}"));
    let mut signals = Signals::listen().map_err(listening)?;
    let (mut told, mut left) = (BTreeSet::new(), LATE_LOOKS);
    while left > 0 {
        tokio::select! {
            signal = signals.next() => if asks_to_end(signal) {
                client.end_drill().await?;
                left = 1;
            },
            () = sleep(LOOK_EVERY) => {}
        }
        let drills = client.drills().await?;
        report = drills.into_iter().find(|drill| drill.number == number).ok_or_else(gone)?;
        for news in report.hosts.iter().flat_map(news) {
            if told.insert(news.clone()) {
                output.note(&news);
            }
        }
        // The other hosts' results arrive a moment later.
        left -= u32::from(matches!(report.state, DrillState::Over | DrillState::Broken { .. }));
        if report.has_passed() == Some(true) && report.drilled == drilled(&report).count() as u64 {
            break;
        }
    }
    output
        .answer(|screen| table(std::slice::from_ref(&report), screen) + &screen.sentence(&verdict(&report)), &report)?;
    Ok(if report.has_passed() == Some(true) { Exit::Ok } else { Exit::Other })
}

/// The last drills.
pub(crate) async fn drills(client: &Client, output: &Output) -> Result<Exit, CliError> {
    let drills = client.drills().await?;
    let text = |screen: Screen| {
        let none = "No drills recorded on this host. Start one with `breakerctl drill SERVICE`.";
        if drills.is_empty() { screen.sentence(none) } else { table(&drills, screen) }
    };
    output.answer(text, &drills)?;
    Ok(Exit::Ok)
}

fn gone() -> CliError {
    CliError::new(Exit::Other, "the drill was lost because the agent restarted")
}

/// What a drill does.
fn what(report: &DrillReport) -> String {
    format!("{}: {}", report.service, drill_faults(report))
}

fn news(host: &DrillHost) -> impl Iterator<Item = String> {
    let DrillHost { node, is_drilled, opened_ms, back_ms, .. } = host;
    let would = if *is_drilled { "started rejecting calls" } else { "would have rejected calls" };
    let opened = opened_ms.map(|after| format!("{node} {would} after {}", brief(after)));
    let back = back_ms.map(|after| format!("{node} recovered {} after the faults ended", brief(after)));
    opened.into_iter().chain(back)
}

fn drilled(report: &DrillReport) -> impl Iterator<Item = &DrillHost> {
    report.hosts.iter().filter(|host| host.is_drilled)
}

/// Returns the result as a sentence.
fn verdict(report: &DrillReport) -> String {
    let (service, is_unaffected) = (&report.service, drilled(report).all(|host| host.opened_ms.is_none()));
    match (&report.state, report.has_passed()) {
        (DrillState::Broken { why }, _) => format!("Ended early: {why}."),
        (DrillState::Failing | DrillState::Recovering, _) => "The drill is still running.".to_owned(),
        (DrillState::Over, Some(true)) if report.faults.delay_ms > 0 => {
            "Passed: the breakers or limits rejected calls, and traffic returned.".to_owned()
        }
        (DrillState::Over, Some(true)) => "Passed: the breakers opened and recovered.".to_owned(),
        (DrillState::Over, None) => "Inconclusive: the participating hosts did not call the service.".to_owned(),
        (DrillState::Over, Some(false)) if is_unaffected && report.faults.fail_ppm == 0 => {
            "Failed: no call was rejected, because the delay stayed within the callers' pools and the policy's limits."
                .to_owned()
        }
        (DrillState::Over, Some(false)) if is_unaffected => {
            format!("Failed: no breaker opened. `breakerctl advise {service}` suggests better thresholds.")
        }
        (DrillState::Over, Some(false)) => {
            "Failed: on at least one host the breaker did not open, or did not recover.".to_owned()
        }
    }
}

fn table(drills: &[DrillReport], screen: Screen) -> String {
    let columns = vec![
        Column::left("WHEN", 20),
        Column::left("HOST", 7),
        Column::right("CALLS"),
        Column::right("FAILED"),
        Column::right("REJECTED"),
        Column::right("OPENED"),
        Column::right("RECOVERED"),
    ];
    let mut table = Table::new(columns, "DRILL");
    drills.iter().flat_map(rows).for_each(|row| table.push(row));
    table.render(screen)
}

/// Returns one row per host, or a single row if no host reported.
fn rows(report: &DrillReport) -> Vec<Vec<Cell>> {
    let at = time_ago(SystemTime::now(), report.ago_ms);
    let nobody = [DrillHost { node: "-".to_owned(), is_drilled: true, ..DrillHost::default() }];
    let hosts = if report.hosts.is_empty() { &nobody[..] } else { &report.hosts };
    let row = |host: &DrillHost| {
        let time = |ms: Option<u64>| ms.map_or("-".to_owned(), brief);
        let what = match &report.state {
            DrillState::Broken { why } => format!("{}; ended early: {why}", what(report)),
            _ if host.is_drilled => what(report),
            _ => format!("{}: would also have rejected calls", report.service),
        };
        vec![
            at.as_str().into(),
            host.node.as_str().into(),
            count(host.calls).into(),
            count(host.failed).into(),
            count(host.refused).into(),
            time(host.opened_ms).into(),
            time(host.back_ms).into(),
            what.into(),
        ]
    };
    hosts.iter().map(row).collect()
}

/// How often the drill is polled.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Polls after the drill's end: agents exchange results within a second or two.
const LATE_LOOKS: u32 = 12;

#[cfg(test)]
mod tests {
    use breaker_client::wire::Faults;

    use super::*;

    fn report(state: DrillState, hosts: Vec<DrillHost>) -> DrillReport {
        DrillReport {
            number: 1,
            service: "cart".into(),
            started_on: "web-1".into(),
            uid: Some(0),
            faults: Faults { fail_ppm: 300_000, delay_ms: 2_000, hosts_ppm: 100_000, for_ms: 60_000 },
            ago_ms: 0,
            state,
            drilled: 1,
            hosts,
        }
    }

    #[test]
    fn a_verdict_says_what_was_learned() {
        let host = |opened_ms, back_ms| DrillHost {
            node: "web-2".into(),
            is_drilled: true,
            calls: 40,
            opened_ms,
            back_ms,
            ..DrillHost::default()
        };
        let over = |hosts| verdict(&report(DrillState::Over, hosts));
        assert!(over(vec![host(Some(1), Some(2))]).starts_with("Passed"));
        assert!(over(vec![host(None, None)]).starts_with("Failed: no breaker opened"));
        assert!(over(vec![host(Some(1), None)]).starts_with("Failed: on at least one host"));
        assert!(over(vec![DrillHost { calls: 0, ..host(None, None) }]).starts_with("Inconclusive"));
        let broken = DrillState::Broken { why: "web-3 is not heard any more".into() };
        assert_eq!(verdict(&report(broken, vec![])), "Ended early: web-3 is not heard any more.");
    }

    #[test]
    fn a_drill_is_told_in_words() {
        let told = what(&report(DrillState::Failing, vec![]));
        assert_eq!(told, "cart: 30% of calls fail and calls are delayed by 2s on 1 host for 60s");
    }
}
