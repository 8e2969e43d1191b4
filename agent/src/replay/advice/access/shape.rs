//! What the value of a variable looks like in a line of text.
//!
//! Shapes tell formats apart, and find the end of a value that contains its own delimiter.

use std::net::IpAddr;

use super::field::Role;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// Anything. A quote after a backslash does not end it.
    Text,
    /// Anything, from a program that does not escape quotes.
    Unescaped,
    Word,
    /// nginx's list of words, one for each attempt.
    Words,
    Integer,
    Status,
    /// nginx's list of numbers, one for each attempt.
    Numbers,
    /// Envoy's flags, or HAProxy's termination state.
    Letters,
    Time,
    /// A host name with an optional port, but no bare IP address.
    VirtualHost,
    IpAddress,
}

impl Shape {
    pub(super) fn of(role: Role) -> Self {
        match role {
            Role::Start | Role::End => Self::Time,
            Role::Status | Role::AlbStatus | Role::TraefikStatus => Self::Status,
            Role::Flags | Role::Termination => Self::Letters,
            Role::Request | Role::ContentType => Self::Text,
            Role::RequestBytes | Role::RequestTime => Self::Integer,
            Role::Grpc | Role::ServerName | Role::Upstream | Role::Router | Role::Host => Self::Word,
            Role::Instance => Self::Words,
            Role::UpstreamStatus | Role::HeaderTime | Role::ConnectTime | Role::UpstreamTime | Role::Total => {
                Self::Numbers
            }
        }
    }

    /// Whether a value can begin like this.
    pub(super) fn may_begin(self, value: &str) -> bool {
        let all = |is_allowed: fn(&u8) -> bool| value.as_bytes().iter().all(is_allowed);
        match self {
            Self::Text | Self::Unescaped => true,
            Self::Word | Self::VirtualHost | Self::IpAddress => !value.contains(' '),
            Self::Words => is_list(value),
            Self::Integer => all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'+')),
            Self::Status => value.len() <= 3 && Self::Integer.may_begin(value),
            Self::Numbers => {
                all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b',' | b':' | b' ')) && is_list(value)
            }
            Self::Letters => all(|byte| byte.is_ascii_alphabetic() || matches!(byte, b'-' | b',')),
            Self::Time => value.len() <= TIME_BYTES_MAX && !value.contains(['[', ']', '"']),
        }
    }

    /// Whether a value that [may begin](Self::may_begin) like this can also end here, before `rest`.
    pub(super) fn may_end(self, value: &str, rest: &str) -> bool {
        match self {
            Self::Text => {
                !rest.starts_with('"') || (value.len() - value.trim_end_matches('\\').len()).is_multiple_of(2)
            }
            Self::Unescaped | Self::Word | Self::Integer | Self::Letters => true,
            Self::Words | Self::Numbers => !value.ends_with([',', ':', ' ']) && !rest.starts_with(" : "),
            Self::Status => !value.is_empty(),
            Self::Time => {
                let is_before_zone = matches!(rest.as_bytes(), [b' ', b'+' | b'-', b'0'..=b'9', b'0'..=b'9', ..]);
                let is_whole = value.contains(':') || value.parse::<f64>().is_ok();
                value.len() >= TIME_BYTES_MIN
                    && value.starts_with(|c: char| c.is_ascii_digit())
                    && is_whole
                    && !is_before_zone
            }
            Self::VirtualHost => match value.split_once(':') {
                Some((_, port)) => port.parse::<u16>().is_ok(),
                None => value.contains(char::is_alphabetic) && !value.contains(['[', '"', ',', '=']),
            },
            Self::IpAddress => value.parse::<IpAddr>().is_ok(),
        }
    }
}

/// Whether every space belongs to a separator of nginx's lists: `, ` or ` : `.
fn is_list(value: &str) -> bool {
    let words = value.split(' ');
    words.clone().zip(words.skip(1)).all(|(word, next)| word.ends_with(',') || word == ":" || next == ":")
}

/// The length of seconds since 1970. It keeps a process id in brackets from passing for a time.
const TIME_BYTES_MIN: usize = 10;

/// A little more than RFC 3339 with nanoseconds and a zone.
const TIME_BYTES_MAX: usize = 40;
