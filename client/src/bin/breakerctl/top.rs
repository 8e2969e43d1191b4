//! `top`: a live view of the services, unhealthy ones first, redrawn every two seconds. Building a frame is pure. The
//! terminal is restored on any exit.

use std::collections::BTreeMap;
use std::io::{Read, Write, stdout};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use breaker_client::Client;
use breaker_client::wire::{Member, Presence, ServiceStatus, State, StatusPage, WithPeers};
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use super::exit::{CliError, Exit};
use super::screen::Screen;
use super::status::comeback;
use super::table::{Cell, Column, Table};
use super::text::{brief, cut, percent};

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
        before = Some(CountSnapshot::of(&seen.0));
    }
}

async fn read(client: &Client) -> Result<(StatusPage, Vec<Member>), CliError> {
    Ok((client.status(WithPeers::No).await?, client.members().await?))
}

/// The lines of one picture, as many as there is room for.
pub(crate) fn frame(
    page: &StatusPage,
    members: &[Member],
    before: Option<&CountSnapshot>,
    screen: Screen,
    rows: usize,
) -> Vec<String> {
    let live = members.iter().filter(|member| member.presence == Presence::Live).count();
    let is = |states: &[State]| page.services.iter().filter(|service| states.contains(&service.state)).count();
    let (refused, back) = (is(&[State::Open, State::HalfOpen]), is(&[State::Ramping]));
    let held = is(&[State::ForcedOpen, State::Disabled, State::MetricsOnly]);
    let alarm = match (page.agent.sick, page.agent.deaf) {
        (true, _) => ", SICK",
        (_, true) => ", DEAF",
        _ => "",
    };
    let summary = format!(
        "{} and {live} other agents{alarm}: {refused} refused, {back} coming back, {held} overridden, {} well",
        page.agent.node,
        is(&[State::Closed]),
    );
    let mut services: Vec<&ServiceStatus> = page.services.iter().collect();
    services.sort_by_key(|service| (rank(service), &service.service));
    // The summary, a line between, the titles, and how many more there are.
    let shown = rows.saturating_sub(4).min(services.len());
    let mut table = Table::new(
        vec![
            Column::left("SERVICE", 20),
            Column::left("STATE", 12),
            Column::right("FAILED", 6),
            Column::right("CALLS/S", 7),
            Column::right("REFUSED/S", 9),
        ],
        "NEXT",
    );
    for service in &services[..shown] {
        let (calls, refusals) = before.map_or((0.0, 0.0), |before| before.rates(service));
        table.push(vec![
            service.service.as_str().into(),
            Cell::of_service(service),
            percent(service.window.failure_rate_ppm).into(),
            rate(calls).into(),
            rate(refusals).into(),
            // One line for each service: what does not fit is in `explain`.
            cut(&next(service), screen.room(0).saturating_sub(68).max(10)).into(),
        ]);
    }
    let mut lines = vec![cut(&summary, screen.room(0)), String::new()];
    lines.extend(table.render(screen).lines().map(str::to_owned));
    lines.truncate(rows.saturating_sub(1));
    if shown < services.len() {
        lines.push(format!("and {} more", services.len() - shown));
    }
    lines
}

fn rank(service: &ServiceStatus) -> u8 {
    match service.state {
        State::Open | State::HalfOpen => 0,
        State::Ramping => 1,
        State::ForcedOpen | State::Disabled | State::MetricsOnly => 2,
        State::Closed if service.window.failed > 0 => 3,
        State::Closed => 4,
    }
}

fn next(service: &ServiceStatus) -> String {
    match &service.operator {
        Some(operator) => operator.ends_in_ms.map_or("by hand".to_owned(), |ms| format!("ends in {}", brief(ms))),
        None => comeback(service).unwrap_or_default(),
    }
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
    use breaker_client::wire::{AgentStatus, Authority, GossipHealth, Recovery};

    use super::*;

    fn service(name: &str, state: State, recovery: Option<Recovery>) -> ServiceStatus {
        ServiceStatus { state, recovery, ..ServiceStatus::uncalled(name) }
    }

    fn page(services: Vec<ServiceStatus>) -> StatusPage {
        let agent = AgentStatus {
            node: "web-07".into(),
            zone: None,
            version: "0".into(),
            incarnation: 1,
            up_ms: 0,
            gossip: GossipHealth::Running,
            deaf: false,
            sick: false,
            authority: Authority::Authoritative,
            services: 0,
            connections: 0,
            counters: Vec::new(),
        };
        StatusPage { agent, services, next: None }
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
        assert!(lines[0].starts_with("web-07 and 0 other agents: 1 refused, 1 coming back"), "{lines:#?}");
        assert!(lines[3].starts_with("pay") && lines[3].contains("open"), "{lines:#?}");
        assert!(lines[4].starts_with("cart") && lines[23].starts_with("and 82 more"), "{lines:#?}");
    }
}
