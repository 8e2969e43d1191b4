//! Reads the directive that sends a location's requests upstream.

use super::tree::{Block, Entry};

/// A `proxy_pass`, or its equivalent for another protocol.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pass<'a> {
    pub(super) entry: &'a Entry<'a>,
    pub(super) protocol: &'static str,
    /// `http://`, for example. Empty if there is none.
    pub(super) scheme: &'a str,
    /// The name of an upstream, an address, or a variable.
    pub(super) upstream: &'a str,
    /// The rest of the URL.
    pub(super) uri: &'a str,
}

impl<'a> Pass<'a> {
    pub(super) fn of(block: Block<'a>) -> Option<Self> {
        let (protocol, entry) =
            PROTOCOLS.iter().find_map(|(protocol, name)| Some((*protocol, block.own(name).first()?)))?;
        let url = entry.first();
        let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + "://".len()));
        let (upstream, uri) = if let Some(path) = rest.strip_prefix("unix:") {
            path.split_once(':').map_or((rest, ""), |(path, uri)| (&rest[.."unix:".len() + path.len()], uri))
        } else {
            let starts = ["/", "$request_uri", "${request_uri}", "$uri", "${uri}"];
            rest.split_at(starts.iter().filter_map(|start| rest.find(start)).min().unwrap_or(rest.len()))
        };
        Some(Self { entry, protocol, scheme, upstream, uri })
    }

    /// The name of one of the protocol's directives, such as `proxy_cache` for `cache`.
    pub(super) fn directive(&self, suffix: &str) -> String {
        format!("{}_{suffix}", self.protocol)
    }

    /// The upstream's name or address, or the file name of its socket.
    pub(super) fn default_service(&self) -> &'a str {
        self.upstream.strip_prefix("unix:").and_then(|path| path.rsplit('/').next()).unwrap_or(self.upstream)
    }
}

const PROTOCOLS: [(&str, &str); 5] = [
    ("proxy", "proxy_pass"),
    ("grpc", "grpc_pass"),
    ("fastcgi", "fastcgi_pass"),
    ("uwsgi", "uwsgi_pass"),
    ("scgi", "scgi_pass"),
];
