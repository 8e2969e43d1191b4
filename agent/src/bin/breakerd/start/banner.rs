//! The message that says where a started agent can be reached, by whom, and what to try next.

use std::io::Write;
use std::path::Path;

use breaker_agent::config::{Config, Source};
use breaker_agent::daemon::GossipSeam;
use breaker_agent::http::Doors;
use breaker_agent::socket::access::who_may_connect;

use crate::cli::LogFormat;
use crate::log::LogWriter;

pub(super) struct Banner<'a> {
    pub(super) config: &'a Config,
    /// The configuration's file.
    pub(super) file: Option<&'a Path>,
    pub(super) socket: &'a Path,
    pub(super) state: &'a Path,
    pub(super) gossip: Option<&'a GossipSeam>,
    pub(super) fleet: Option<&'a GossipSeam>,
    pub(super) http: &'a Doors,
}

impl Banner<'_> {
    pub(super) fn announce(&self, format: LogFormat, mut writer: LogWriter) {
        let node = self.config.node.id.value.as_ref().map(|id| id.as_str()).unwrap_or_default();
        let (socket, state, clients) = (self.socket.display(), self.state.display(), who_may_connect(self.socket));
        let (http, gossip, policy) = (self.http(), self.gossip(), self.policy());
        match format {
            LogFormat::Json => tracing::info!(%socket, clients, http, node, gossip, policy, %state, "ready"),
            LogFormat::Text => {
                // The hint needs no `--socket` if clients find the path by themselves.
                let is_found = matches!(self.config.socket.path.source, Source::Default | Source::Environment(_));
                let named = if is_found { String::new() } else { format!(" --socket {socket}") };
                let text = format!(
                    "breakerd {} is ready.\n  node    {node}\n  socket  {socket}\n  clients {clients}\n  http    {http}\n  \
                     gossip  {gossip}\n  policy  {policy}\n  state   {state}\n\
                     Try: breakerctl{named} status\n     breakerctl{named} run demo -- false\n",
                    env!("CARGO_PKG_VERSION"),
                );
                text.split_inclusive('\n').for_each(|line| writer.write_all(line.as_bytes()).unwrap_or_default());
            }
        }
    }

    fn http(&self) -> String {
        let address = self.http.address.as_ref().and_then(|listener| listener.local_addr().ok());
        let address = address.map(|address| format!("http://{address}/"));
        let socket = self.http.socket.as_ref().map(|socket| socket.path().display().to_string());
        let listeners: Vec<String> = address.into_iter().chain(socket).collect();
        if listeners.is_empty() { "off".to_owned() } else { listeners.join(", ") }
    }

    fn gossip(&self) -> String {
        let Some(gossip) = self.gossip else { return "off: this agent decides alone".to_owned() };
        let settings = &self.config.gossip;
        let seeds = match settings.seeds.value.len() {
            0 => "; no seeds, waiting for peers".to_owned(),
            1 => ", 1 seed".to_owned(),
            seeds => format!(", {seeds} seeds"),
        };
        let access = if gossip.keys.is_none() {
            "; no keyring, so every local user can join it and override breakers"
        } else if self.fleet.is_some_and(|fleet| fleet.keys.is_none()) {
            "; no fleet.keyring, so every local user can join the fleet as a region"
        } else {
            ""
        };
        format!("{}, cluster {}{seeds}{access}", gossip.advertise, settings.cluster.value.as_str())
    }

    fn policy(&self) -> String {
        match self.file {
            None => "built-in defaults (no --config)".to_owned(),
            Some(file) if self.config.is_salvaged() => {
                format!("built-in defaults, in shadow mode ({} is invalid)", file.display())
            }
            Some(file) => file.display().to_string(),
        }
    }
}
