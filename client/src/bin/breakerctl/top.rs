//! `top`: a live view of the services, unhealthy ones first, redrawn every two seconds. Building a frame is pure. The
//! terminal is restored on any exit.

use std::collections::BTreeMap;
use std::io::{Read, Write, stdout};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use breaker_client::Client;
use breaker_client::summary::{Health, Summary};
use breaker_client::wire::{Member, Presence, ServiceStatus, StatusPage, WithPeers};
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use super::access;
use super::details::StatusView;
use super::exit::{CliError, Exit};
use super::screen::Screen;
use super::status::why;
use super::table::{Cell, Column, Table};
use super::text::{cut, percent};

/// Calls and refusals of each service so far, and when that was.
pub(crate) struct CountSnapshot {
    at: Instant,
    counts: BTreeMap<String, (u64, u64)>,
}

/// Draws until `q` or a signal; only once if the output is not a terminal.
pub(crate) async fn top(client: &Client, screen: Screen) -> Result<Exit, CliError> {
    let failed = |error: std::io::Error| CliError::new(Exit::Other, format!("cannot draw on the terminal: {error}"));
    let (mut before, first) = (None, read(client).await?);
    if screen.width.is_none() {
        let lines = frame(&first.0, &first.1, None, screen, usize::MAX);
        stdout().write_all(lines.join("\n").as_bytes()).and_then(|()| stdout().write_all(b"\n")).ok();
        return Ok(Exit::Ok);
    }
    let _terminal = TerminalGuard::take().map_err(failed)?;
    let mut keys = keys();
    let mut ends = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()].map(signal);
    let [Ok(interrupt), Ok(terminate), Ok(hangup)] = &mut ends else {
        return Err(failed(std::io::ErrorKind::Other.into()));
    };
    let mut resized = signal(SignalKind::window_change()).map_err(failed)?;
    let mut beat = interval(EVERY);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut seen = first;
    loop {
        tokio::select! {
            _ = beat.tick() => seen = read(client).await?,
            _ = resized.recv() => {}
            key = keys.recv() => if matches!(key, Some(b'q' | b'Q' | 27)) { return Ok(Exit::Ok) },
            _ = interrupt.recv() => return Ok(Exit::Ok),
            _ = terminate.recv() => return Ok(Exit::Ok),
            _ = hangup.recv() => return Ok(Exit::Ok),
        }
        let size = tcgetwinsize(stdout()).map_err(|error| failed(error.into()))?;
        let screen = Screen { width: Some(usize::from(size.ws_col).max(20)), ..screen };
        let lines = frame(&seen.0, &seen.1, before.as_ref(), screen, usize::from(size.ws_row).max(4));
        // Each line over the one before, so that nothing flickers.
        let text: String = lines.iter().map(|line| format!("{line}\x1b[K\r\n")).collect();
        let drawn = stdout().write_all(format!("\x1b[H{}\x1b[J", text.trim_end_matches("\r\n")).as_bytes());
        if drawn.and_then(|()| stdout().flush()).is_err() {
            return Ok(Exit::Ok);
        }
        before = Some(CountSnapshot::of(&seen.0.status.page));
    }
}

async fn read(client: &Client) -> Result<(StatusView, Vec<Member>), CliError> {
    let status = client.queries().full_status(None, u32::MAX, WithPeers::Yes).await?;
    Ok((StatusView { status, passwd: access::passwd() }, client.members().await?))
}

/// The lines of one frame, at most `rows`.
pub(crate) fn frame(
    seen: &StatusView,
    members: &[Member],
    before: Option<&CountSnapshot>,
    screen: Screen,
    rows: usize,
) -> Vec<String> {
    let mut services: Vec<(Health, &ServiceStatus)> =
        seen.listed().map(|service| (health(seen, service), service)).collect();
    services.sort_by_key(|(health, service)| (*health, service.window.failed == 0, &service.service));
    let mut lines = vec![cut(&headline(seen, members), screen.room(0)), cut(&totals(&services), screen.room(0))];
    let columns = vec![
        Column::left("SERVICE", 20),
        Column::left("STATE", 12),
        Column::right("FAILED"),
        Column::right("CALLS/S"),
        Column::right("REJECTED/S"),
    ];
    let mut table = Table::new(columns, "WHY");
    for (health, service) in services.iter().take(rows) {
        let rates = before.map(|before| before.rates(service));
        let summary = seen.summary(service);
        // Why a healthy breaker closed is history, and would take the room of other services.
        let is_quiet = *health == Health::Healthy && summary.drill.is_none() && seen.refusing_above(service).is_none();
        table.push(vec![
            service.service.as_str().into(),
            Cell::of_service(&summary),
            percent(service.window.failure_rate_ppm).into(),
            rates.map_or("-".to_owned(), |(calls, _)| rate(calls)).into(),
            rates.map_or("-".to_owned(), |(_, rejections)| rate(rejections)).into(),
            if is_quiet { summary.enforcement().unwrap_or_default() } else { why(seen, service) }.into(),
        ]);
    }
    let (header, rendered) = table.render_parts(screen);
    lines.extend(header.lines().map(str::to_owned));
    let mut hidden = services.len();
    for row in rendered {
        // The last line counts the services that do not fit.
        if lines.len() + row.lines().count() >= rows {
            break;
        }
        lines.extend(row.lines().map(str::to_owned));
        hidden -= 1;
    }
    lines.extend((hidden > 0).then(|| format!("and {hidden} more")));
    lines
}

/// A service with a warning counts as degraded.
fn health(seen: &StatusView, service: &ServiceStatus) -> Health {
    match Summary::of(service).health() {
        Health::Healthy if seen.warning(&service.service).is_some() => Health::Degraded,
        health => health,
    }
}

/// This host, its problems, and how many agents it reaches.
fn headline(seen: &StatusView, members: &[Member]) -> String {
    let agent = &seen.status.page.agent;
    let with = |presence| members.iter().filter(|member| member.presence == presence).count();
    let (online, silent) = (with(Presence::Live) + 1, with(Presence::Silent));
    let alarms = [
        (agent.sick, ", HOST UNHEALTHY"),
        (agent.deaf, ", ISOLATED"),
        (!seen.status.drills.is_empty(), ", drill running"),
    ];
    let alarms: String = alarms.into_iter().filter(|(is_raised, _)| *is_raised).map(|(_, text)| text).collect();
    format!("{}: {online} of {} agents online{alarms}", agent.node, online + silent)
}

fn totals(services: &[(Health, &ServiceStatus)]) -> String {
    let with = |wanted| services.iter().filter(|(health, _)| *health == wanted).count();
    format!(
        "{} down, {} degraded, {} recovering, {} overridden, {} healthy",
        with(Health::Down) + with(Health::DownElsewhere),
        with(Health::Degraded),
        with(Health::Recovering),
        with(Health::Overridden),
        with(Health::Healthy),
    )
}

fn rate(a_second: f64) -> String {
    if a_second == 0.0 || a_second >= 10.0 { format!("{a_second:.0}") } else { format!("{a_second:.1}") }
}

impl CountSnapshot {
    fn of(page: &StatusPage) -> Self {
        let counts = page.services.iter().map(|service| (service.service.clone(), (service.granted, service.rejected)));
        Self { at: Instant::now(), counts: counts.collect() }
    }

    /// Calls and refusals a second since.
    fn rates(&self, service: &ServiceStatus) -> (f64, f64) {
        let seconds = self.at.elapsed().as_secs_f64().max(0.001);
        let (granted, rejected) =
            self.counts.get(&service.service).copied().unwrap_or((service.granted, service.rejected));
        let rate = |now: u64, then: u64| now.saturating_sub(then) as f64 / seconds;
        (rate(service.granted, granted), rate(service.rejected, rejected))
    }
}

/// Takes over the terminal and restores it on drop.
struct TerminalGuard(Option<Termios>);

impl TerminalGuard {
    fn take() -> std::io::Result<Self> {
        // The view also works without keyboard input.
        let before = tcgetattr(std::io::stdin()).ok();
        if let Some(mut modes) = before.clone() {
            modes.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
            tcsetattr(std::io::stdin().as_fd(), OptionalActions::Now, &modes)?;
        }
        stdout().write_all(b"\x1b[?1049h\x1b[?25l")?;
        Ok(Self(before))
    }
}

impl Drop for TerminalGuard {
    fn drop(&mut self) {
        // A failed write cannot be reported anywhere.
        let _ = stdout().write_all(b"\x1b[?25h\x1b[?1049l").and_then(|()| stdout().flush());
        if let Some(before) = &self.0 {
            let _ = tcsetattr(std::io::stdin().as_fd(), OptionalActions::Now, before);
        }
    }
}

/// The keys that are pressed. The thread ends with the process.
fn keys() -> mpsc::Receiver<u8> {
    let (to, from) = mpsc::channel(16);
    std::thread::spawn(move || {
        let mut key = [0];
        while std::io::stdin().read(&mut key).is_ok_and(|read| read == 1) && to.blocking_send(key[0]).is_ok() {}
    });
    from
}

/// How often it is drawn: often enough to see a service come back, seldom enough to read.
const EVERY: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use breaker_client::wire::{Recovery, State};

    use super::*;
    use crate::status::tests::{known, page};

    fn service(name: &str, state: State, recovery: Option<Recovery>) -> ServiceStatus {
        ServiceStatus { state, recovery, since_ms: 5_000, ..ServiceStatus::uncalled(name) }
    }

    #[test]
    fn the_picture_fits_and_what_is_in_trouble_comes_first() {
        let mut services: Vec<_> =
            (0..100).map(|n| service(&format!("a-service-with-a-long-name-{n}"), State::Closed, None)).collect();
        services.push(service("pay", State::Open, Some(Recovery::Waiting { ms: 12_000 })));
        services.push(service("cart", State::Ramping, Some(Recovery::Ramping { share_ppm: 250_000, next_ms: 300 })));
        for (columns, rows) in [(80, 24), (60, 10), (200, 50), (20, 4)] {
            let screen = Screen { width: Some(columns), ..Screen::PIPE };
            let lines = frame(&page(services.clone()), &[], None, screen, rows);
            assert!(lines.len() <= rows, "{columns}x{rows}: {lines:#?}");
            assert!(lines.iter().all(|line| super::super::text::width(line) <= columns), "{lines:#?}");
        }
        let lines = frame(&page(services), &[], None, Screen { width: Some(80), ..Screen::PIPE }, 24);
        assert_eq!(
            lines[..2],
            ["web-1: 1 of 1 agents online", "1 down, 0 degraded, 1 recovering, 0 overridden, 100 healthy"]
        );
        assert!(lines[3].starts_with("pay") && lines[3].contains("open"), "{lines:#?}");
        assert_eq!(lines[4], "  WHY: down for 5s; next probe in 12s");
        assert!(lines[5].starts_with("cart") && lines[23] == "and 84 more", "{lines:#?}");
    }

    #[test]
    fn shadow_mode_says_what_would_have_been_rejected() {
        let mut seen = page(vec![ServiceStatus { would_refuse: 175, ..service("pay", State::Open, None) }]);
        seen.status.details.services.push(breaker_client::wire::ServiceDetails { enforced_ppm: 0, ..known("pay") });
        let lines = frame(&seen, &[], None, Screen::PIPE, usize::MAX);
        assert!(lines[3].ends_with("shadow mode: would have rejected 175 calls; down for 5s"), "{lines:#?}");
    }
}
