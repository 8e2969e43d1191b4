//! The named log formats, and the one that the user gives with `--log-format`.
//!
//! A call's duration is `$upstream_response_time` in ingress-nginx, and `target_processing_time` in ALB. In HAProxy it
//! is `%Tr` or else `%Ta`, and for TCP `%Tc` or else `%Tt`. In Envoy and Istio it is the upstream service time, or else
//! `%DURATION%`. Traefik and Caddy log the whole call.

use super::extra::{Doubt, ExtraFields};
use super::field::{Field, Record, Role, Topic, Unit};
use super::json::{self, Keys, Object, Program};
use super::pasted;
use super::template::{Syntax, Template};
use crate::config::yaml::tree::quoted;

/// The formats that a line may have. The default is all named formats.
#[derive(Clone, Debug)]
pub struct AccessFormat {
    /// Tried in order, so a format comes before those that it extends.
    texts: Vec<TextFormat>,
    objects: Vec<JsonFormat>,
    extra: ExtraFields,
    /// The JSON keys that the user assigned.
    pub(super) assigned: Vec<Field>,
}

#[derive(Clone, Debug)]
struct TextFormat {
    title: &'static str,
    template: Template,
    /// Whether people append fields of their own to it.
    is_extended: bool,
}

#[derive(Clone, Debug)]
struct JsonFormat {
    title: &'static str,
    /// `None` if it applies to every object.
    program: Option<Program>,
    keys: Keys,
}

/// A line that has a format.
#[derive(Debug)]
pub(super) struct Matched<'a> {
    pub(super) title: &'static str,
    pub(super) record: Record<'a>,
    pub(super) doubt: Option<Doubt>,
    /// The JSON key of the duration, if only convention says that it is in seconds.
    pub(super) usually_seconds: Option<&'a Field>,
    /// Whether the format is one that also matches the beginning of other formats' lines.
    pub(super) is_generic: bool,
}

/// Why the value of `--log-format` is invalid.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// It is no name, and has neither variables nor assignments.
    #[error(
        "expected one of {}; a format string in single quotes, so that the shell keeps its variables; \
         or JSON keys, such as time=ts,status=code",
        NAMES.join(", ")
    )]
    Unknown,
    /// A word in a list of JSON keys is no assignment.
    #[error(
        "expected time=KEY, start=KEY, status=KEY, service=KEY, instance=KEY or duration_s=KEY (also _ms, _us, _ns), got {}",
        quoted(.0)
    )]
    NoAssignment(String),
    /// The format string has no variable for the time.
    #[error("the format has no time, such as $time_local, $time_iso8601 or $msec")]
    NoTime,
    /// The format string has no variable for the status.
    #[error("the format has no status, such as $status")]
    NoStatus,
    /// It exceeds a limit.
    #[error("a format has at most {FORMAT_BYTES_MAX} bytes")]
    TooLong,
}

impl Default for AccessFormat {
    fn default() -> Self {
        Self::named(|_names| true)
    }
}

impl AccessFormat {
    /// Parses the name of a format, a format string, or a list of JSON keys.
    pub fn parse(text: &str) -> Result<Self, FormatError> {
        if text.len() > FORMAT_BYTES_MAX {
            return Err(FormatError::TooLong);
        }
        let name = text.trim().to_lowercase();
        if NAMES.iter().chain(&ALIASES).any(|known| *known == name) {
            return Ok(Self::named(|names| names.contains(&name.as_str())));
        }
        let format = pasted::format_string(text);
        match Syntax::of(&format) {
            Some(syntax) => Self::of_template(Template::new(syntax, &format)),
            None if format.contains('=') => {
                let assigned = json::assignments(&format).map_err(|word| FormatError::NoAssignment(word.to_owned()))?;
                Ok(Self::of_assigned(assigned))
            }
            None => Err(FormatError::Unknown),
        }
    }

    pub(super) fn read_text<'a>(&'a self, line: &'a str) -> Option<Matched<'a>> {
        self.texts.iter().find_map(|format| {
            let (mut record, rest) = format.template.read(line)?;
            let doubt = if format.is_extended { self.extra.read(rest, &mut record) } else { None };
            Some(Matched { title: format.title, record, doubt, usually_seconds: None, is_generic: format.is_extended })
        })
    }

    /// Returns `None` unless the object has a time and a status.
    pub(super) fn read_object<'a>(&'a self, object: &'a Object) -> Option<Matched<'a>> {
        let program = Program::of(object)?;
        let format = self.objects.iter().find(|format| format.program.is_none_or(|own| own == program))?;
        let record = format.keys.read(object);
        check(record.fields()).ok()?;
        let durations = [Role::HeaderTime, Role::UpstreamTime, Role::Total].into_iter();
        let duration = durations.filter(|role| record.value(*role).is_some()).find_map(|role| record.field(role));
        let is_stated =
            |field: &Field| format.program.is_none() || field.name == "duration_s" || self.assigned.contains(field);
        let usually_seconds = duration.filter(|field| field.unit == Unit::Seconds && !is_stated(field));
        Some(Matched { title: format.title, record, doubt: None, usually_seconds, is_generic: false })
    }

    fn named(is_wanted: impl Fn(&[&str]) -> bool) -> Self {
        let texts = TEXTS.iter().filter(|(names, ..)| is_wanted(names)).flat_map(|(names, title, syntax, formats)| {
            let is_extended = *names == WEB_SERVERS;
            formats.iter().map(move |format| TextFormat {
                title,
                template: Template::new(*syntax, format),
                is_extended,
            })
        });
        let objects = OBJECTS.iter().filter(|(names, ..)| is_wanted(names));
        let objects =
            objects.map(|(_, title, program)| JsonFormat { title, program: Some(*program), keys: program.keys() });
        Self { texts: texts.collect(), objects: objects.collect(), extra: ExtraFields::new(), assigned: Vec::new() }
    }

    fn of_template(template: Template) -> Result<Self, FormatError> {
        if let Some(keys) = Keys::of_template(&template) {
            check(keys.fields.iter())?;
            return Ok(Self::of_keys(keys));
        }
        check(template.fields())?;
        let texts = vec![TextFormat { title: "as given by --log-format", template, is_extended: false }];
        Ok(Self { texts, objects: Vec::new(), extra: ExtraFields::new(), assigned: Vec::new() })
    }

    fn of_keys(keys: Keys) -> Self {
        let objects = vec![JsonFormat { title: GIVEN_JSON, program: None, keys }];
        Self { texts: Vec::new(), objects, extra: ExtraFields::new(), assigned: Vec::new() }
    }

    fn of_assigned(assigned: Vec<Field>) -> Self {
        let format = |program: Program| JsonFormat {
            title: GIVEN_JSON,
            program: Some(program),
            keys: program.keys().with(&assigned),
        };
        let objects = OBJECTS.iter().map(|(.., program)| format(*program)).collect();
        Self { texts: Vec::new(), objects, extra: ExtraFields::new(), assigned }
    }
}

/// Checks that the fields suffice for a call.
fn check<'a>(fields: impl Iterator<Item = &'a Field>) -> Result<(), FormatError> {
    let (mut has_time, mut has_status) = (false, false);
    for Field { role, .. } in fields {
        has_time |= role.topic() == Some(Topic::Time);
        has_status |= role.topic() == Some(Topic::Status) && !matches!(role, Role::Grpc | Role::Flags);
    }
    match (has_time, has_status) {
        (false, _) => Err(FormatError::NoTime),
        (_, false) => Err(FormatError::NoStatus),
        (true, true) => Ok(()),
    }
}

/// The names that `--log-format` takes.
pub(super) const NAMES: [&str; 12] = [
    "nginx",
    "ingress-nginx",
    "apache",
    "haproxy",
    "haproxy-http",
    "haproxy-tcp",
    "envoy",
    "istio",
    "traefik",
    "caddy",
    "alb",
    "json",
];

/// Other names that people know these formats by.
const ALIASES: [&str; 4] = ["common", "combined", "vhost_combined", "aws-alb"];

const GIVEN_JSON: &str = "JSON, as given by --log-format";

const WEB_SERVERS: &[&str] = &["nginx", "apache", "common", "combined", "vhost_combined"];

/// The text formats: the names that select each, its title, and its format strings from the newest to the oldest
/// release. They stop after the last field that is needed. A leading variable also takes an unknown prefix.
const TEXTS: [(&[&str], &str, Syntax, &[&str]); 10] = [
    (
        &["istio", "envoy"],
        "Istio",
        Syntax::Envoy,
        &[
            concat!(
                r#"%PREFIX%[%START_TIME%] "%REQUEST_LINE%" %RESPONSE_CODE% %RESPONSE_FLAGS% %DETAILS% "%FAILURE_REASON%" "#,
                r#"%BYTES_RECEIVED% %BYTES_SENT% %DURATION% %RESP(X-ENVOY-UPSTREAM-SERVICE-TIME)% "%FORWARDED_FOR%" "#,
                r#""%USER_AGENT%" "%REQUEST_ID%" "%REQ(:AUTHORITY)%" "%UPSTREAM_HOST%" %UPSTREAM_CLUSTER%"#,
                " %ADDRESS% %ADDRESS% %ADDRESS% %REQUESTED_SERVER_NAME%",
            ),
            concat!(
                r#"%PREFIX%[%START_TIME%] "%REQUEST_LINE%" %RESPONSE_CODE% %RESPONSE_FLAGS% %DETAILS% "%FAILURE_REASON%" "#,
                r#"%BYTES_RECEIVED% %BYTES_SENT% %DURATION% %RESP(X-ENVOY-UPSTREAM-SERVICE-TIME)% "%FORWARDED_FOR%" "#,
                r#""%USER_AGENT%" "%REQUEST_ID%" "%REQ(:AUTHORITY)%" "%UPSTREAM_HOST%" %UPSTREAM_CLUSTER%"#,
            ),
        ],
    ),
    (
        &["envoy"],
        "Envoy",
        Syntax::Envoy,
        &[
            concat!(
                r#"%PREFIX%[%START_TIME%] "%REQUEST_LINE%" %RESPONSE_CODE% %RESPONSE_FLAGS% %BYTES_RECEIVED% "#,
                r#"%BYTES_SENT% %DURATION% %RESP(X-ENVOY-UPSTREAM-SERVICE-TIME)% "%FORWARDED_FOR%" "%USER_AGENT%" "#,
                r#""%REQUEST_ID%" "%REQ(:AUTHORITY)%" "%UPSTREAM_HOST%""#,
            ),
            r#"[%START_TIME%] "%REQUEST_LINE%" %RESPONSE_CODE% %RESPONSE_FLAGS% %BYTES_RECEIVED% %BYTES_SENT% %DURATION%"#,
        ],
    ),
    (
        &["haproxy", "haproxy-http"],
        "HAProxy HTTP",
        Syntax::HaProxy,
        &[
            r#"%ci[%tr] %ft %b/%s %TR/%Tw/%Tc/%Tr/%Ta %ST %B %CC %CS %tsc %queues"%r""#,
            "%ci[%tr] %ft %b/%s %TR/%Tw/%Tc/%Tr/%Ta %ST %B %CC %CS %tsc",
            "%ci[%tr] %ft %b/%s %TR/%Tw/%Tc/%Tr/%Ta %ST",
            r#"%ci[%trg] "%r" %ST %B "" "" %cp %ms "%ft" "%b" "%s" %TR %Tw %Tc %Tr %Ta %tsc"#,
        ],
    ),
    (&["haproxy", "haproxy-tcp"], "HAProxy TCP", Syntax::HaProxy, &["%ci[%t] %ft %b/%s %Tw/%Tc/%Tt %B %ts"]),
    (
        &["ingress-nginx"],
        "ingress-nginx",
        Syntax::Nginx,
        &[
            concat!(
                r#"$client[$time_local] "$request" $status $body_bytes_sent "$http_referer" "$http_user_agent" "#,
                "$request_length $request_time [$proxy_upstream_name] [$proxy_alternative_upstream_name] ",
                "$upstream_addr $upstream_response_length $upstream_response_time $upstream_status",
            ),
            concat!(
                r#"$client[$time_local] "$request" $status $body_bytes_sent "$http_referer" "$http_user_agent" "#,
                "$request_length $request_time [$proxy_upstream_name] ",
                "$upstream_addr $upstream_response_length $upstream_response_time $upstream_status",
            ),
            concat!(
                r#"$client - [$the_real_ip] $user[$time_local] "$request" $status $body_bytes_sent "$http_referer" "#,
                r#""$http_user_agent" $request_length $request_time [$proxy_upstream_name]"#,
            ),
        ],
    ),
    (
        &["traefik"],
        "Traefik",
        Syntax::Nginx,
        &[concat!(
            r#"$client[$StartUTC] "$request" $DownstreamStatus $body_bytes_sent "$http_referer" "$http_user_agent" "#,
            r#"$RequestCount "$RouterName" "$ServiceURL" ${DurationMillis}ms"#,
        )],
    ),
    (
        WEB_SERVERS,
        "Apache vhost_combined",
        Syntax::Nginx,
        &[concat!(
            r#"$virtual_host $client_address $user[$time_local] "$request" $status $body_bytes_sent "#,
            r#""$http_referer" "$http_user_agent""#,
        )],
    ),
    (
        WEB_SERVERS,
        "nginx or Apache combined",
        Syntax::Nginx,
        &[r#"$client[$time_local] "$request" $status $body_bytes_sent "$http_referer" "$http_user_agent""#],
    ),
    (
        WEB_SERVERS,
        "nginx or Apache common",
        Syntax::Nginx,
        &[
            r#"$virtual_host $client_address $user[$time_local] "$request" $status $body_bytes_sent"#,
            r#"$client[$time_local] "$request" $status $body_bytes_sent"#,
            r#"$client[$time_local] "$request" $status"#,
        ],
    ),
    (
        &["alb", "aws-alb"],
        "AWS ALB",
        Syntax::Nginx,
        &[
            concat!(
                "$type $time $elb $client $target_address $request_processing_time $target_processing_time ",
                "$response_processing_time $elb_status_code $target_status_code $received_bytes $bytes_sent ",
                r#""$request" "$user_agent" $ssl_cipher $ssl_protocol $target_group_arn "$trace_id" "$domain_name" "#,
                r#""$chosen_cert_arn" $matched_rule_priority $request_creation_time"#,
            ),
            concat!(
                "$type $time $elb $client $target_address $request_processing_time $target_processing_time ",
                "$response_processing_time $elb_status_code $target_status_code $received_bytes $bytes_sent ",
                r#""$request" "$user_agent" $ssl_cipher $ssl_protocol $target_group_arn "$trace_id""#,
            ),
        ],
    ),
];

/// The JSON formats: the names that select each, its title, and the program that writes it.
const OBJECTS: [(&[&str], &str, Program); 4] = [
    (&["json", "caddy"], "Caddy", Program::Caddy),
    (&["json", "traefik"], "Traefik JSON", Program::Traefik),
    (&["json", "envoy", "istio"], "Envoy or Istio JSON", Program::Envoy),
    (&["json", "nginx", "ingress-nginx", "apache", "haproxy", "envoy", "alb", "aws-alb"], "JSON", Program::Other),
];

/// Several times the longest format seen in a configuration. It also bounds the depth of a template's search.
const FORMAT_BYTES_MAX: usize = 8 * 1024;
