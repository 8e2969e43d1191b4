//! The address or URL of a health check.
//!
//! A template is not a URI until `{instance}` is substituted, so it is only split here. The `http` crate parses each
//! part afterwards, with the rules that also apply when the request is sent.

use std::net::Ipv6Addr;

use http::uri::{Authority, PathAndQuery};

use super::{INSTANCE, SAMPLE_INSTANCE};
use crate::config::yaml::setting::{ScalarSetting, Shown, Wrong};
use crate::config::yaml::tree::{Scalar, quoted};

/// The template of an `http://` or `https://` URL.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Url {
    is_https: bool,
    address: String,
    /// Starts with a slash, and includes the query.
    path: String,
}

/// The template of `HOST:PORT`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct HostPort(pub(super) String);

/// The template of `HOST:PORT` or `HOST:PORT/SERVICE`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct GrpcTarget(pub(super) String);

/// A valid host and port.
pub(super) struct Address {
    pub(super) host: String,
    pub(super) port: u16,
    /// Both, without the scheme's default port.
    pub(super) authority: Authority,
}

impl Url {
    pub(super) fn is_https(&self) -> bool {
        self.is_https
    }

    pub(super) fn text(&self) -> String {
        format!("{}://{}{}", if self.is_https { "https" } else { "http" }, self.address, self.path)
    }

    pub(super) fn address(&self, instance: &str) -> Result<Address, String> {
        Address::parse(&self.address.replace(INSTANCE, instance), Some(if self.is_https { 443 } else { 80 }))
    }

    pub(super) fn path(&self, instance: &str) -> Result<PathAndQuery, String> {
        let path = self.path.replace(INSTANCE, &percent_encoded(instance));
        let parsed = path.parse().ok().filter(|_| path.is_ascii() && path.len() <= PATH_MAX);
        parsed.ok_or_else(|| {
            format!("the path is over {PATH_MAX} bytes, or has a character that must be percent-encoded")
        })
    }
}

impl HostPort {
    pub(super) fn address(&self, instance: &str) -> Result<Address, String> {
        Address::parse(&self.0.replace(INSTANCE, instance), None)
    }
}

impl GrpcTarget {
    pub(super) fn address(&self, instance: &str) -> Result<Address, String> {
        Address::parse(&self.parts().0.replace(INSTANCE, instance), None)
    }

    pub(super) fn service(&self, instance: &str) -> String {
        self.parts().1.replace(INSTANCE, instance)
    }

    fn parts(&self) -> (&str, &str) {
        self.0.split_once('/').unwrap_or((&self.0, ""))
    }
}

impl Address {
    fn parse(text: &str, default_port: Option<u16>) -> Result<Self, String> {
        let invalid = |why| format!("the address is {}, which {why}", quoted(text));
        let written = authority(text).ok_or_else(|| invalid("is not a valid host and port"))?;
        let port = written.port_u16().or(default_port).ok_or_else(|| invalid("has no port"))?;
        let short = written.host().parse().ok().filter(|_| Some(port) == default_port);
        Ok(Self { host: host(&written).to_owned(), port, authority: short.unwrap_or(written) })
    }
}

/// Parses a host with an optional port. `Authority` alone also accepts user names, invalid ports and invalid hosts.
pub(super) fn authority(text: &str) -> Option<Authority> {
    let authority: Authority = match text.rsplit_once(':') {
        // Instances are often named by an IPv6 address and a port without brackets.
        Some((ip, port)) if ip.parse::<Ipv6Addr>().is_ok() => format!("[{ip}]:{port}").parse().ok()?,
        _ => text.parse().ok()?,
    };
    let port = authority.as_str().strip_prefix(authority.host())?;
    let is_port_valid = port.is_empty() || port.strip_prefix(':')?.parse::<u16>().is_ok_and(|port| port > 0);
    (is_port_valid && !text.contains('@') && is_host(authority.host())).then_some(authority)
}

/// Returns the host without the brackets of an IPv6 address.
pub(super) fn host(authority: &Authority) -> &str {
    authority.host().trim_matches(['[', ']'])
}

fn is_host(host: &str) -> bool {
    if let Some(ip) = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return ip.split_once('%').map_or(ip, |(ip, _zone)| ip).parse::<Ipv6Addr>().is_ok();
    }
    let labels = || host.strip_suffix('.').unwrap_or(host).split('.');
    let is_label =
        |label: &str| !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
    if labels().all(|label| label.bytes().all(|b| b.is_ascii_digit())) {
        labels().count() <= 4 && labels().all(|label| label.parse::<u8>().is_ok())
    } else {
        host.len() <= HOST_MAX && labels().all(is_label)
    }
}

/// Escapes the characters of an instance's name that would end the path or make it invalid.
fn percent_encoded(instance: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_graphic() && !b"\"#<>?`".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    instance.bytes().map(encode).collect()
}

/// Whether a template can be a host and a port. An instance that stands alone supplies both.
fn is_host_and_port(template: &str) -> bool {
    template == INSTANCE || Address::parse(&template.replace(INSTANCE, SAMPLE_INSTANCE), None).is_ok()
}

impl ScalarSetting for HostPort {
    fn expected() -> String {
        "a host and a port such as 10.0.0.5:8080, or {instance}".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        if is_host_and_port(&scalar.text) { Ok(Self(scalar.text.clone())) } else { Err(Wrong::Else) }
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.0.clone())
    }
}

impl ScalarSetting for GrpcTarget {
    fn expected() -> String {
        "a host and a port such as 10.0.0.5:8080, or {instance}, optionally followed by /SERVICE".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        if scalar.text.contains("://") {
            return Err(Wrong::Because("omit the scheme; for TLS, add tls: on".to_owned()));
        }
        let target = Self(scalar.text.clone());
        if is_host_and_port(target.parts().0) { Ok(target) } else { Err(Wrong::Else) }
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.0.clone())
    }
}

impl ScalarSetting for Url {
    fn expected() -> String {
        "an address such as http://10.0.0.5:8080/health".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let (scheme, rest) = scalar.text.split_once("://").ok_or(Wrong::Else)?;
        let is_https = match scheme.to_ascii_lowercase().as_str() {
            "http" => false,
            "https" => true,
            _ => return Err(Wrong::Else),
        };
        let (address, path) = rest.find(['/', '?', '#']).map_or((rest, ""), |end| rest.split_at(end));
        if address.contains('@') {
            return Err(Wrong::Because("send credentials in an Authorization header, under headers".to_owned()));
        }
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
        let url = Self { is_https, address: address.to_owned(), path };
        url.address(SAMPLE_INSTANCE).or(Err(Wrong::Else))?;
        url.path(SAMPLE_INSTANCE).map_err(Wrong::Because)?;
        Ok(url)
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.text())
    }
}

/// Longest name that DNS allows, with its final dot.
const HOST_MAX: usize = 254;

/// Longest path and query, in bytes. nginx and Apache refuse longer request lines by default.
const PATH_MAX: usize = 8_192;
