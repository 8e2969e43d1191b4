//! The TLS settings of a health check. The CA file is read when a ping needs it, because this module reads no files.

use std::path::PathBuf;

use rustls::pki_types::ServerName;
use serde_json::json;

use super::{INSTANCE, SAMPLE_INSTANCE};
use crate::config::yaml::error::Findings;
use crate::config::yaml::section::Found;
use crate::config::yaml::setting::{FilePath, ScalarSetting, Shown, Wrong};
use crate::config::yaml::tree::{Scalar, ScalarKind, Value, quoted};

/// How a server's certificate is verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The trusted certificates; `None` for the system's roots.
    pub ca_file: Option<PathBuf>,
    /// The name that the certificate must have. It is sent as SNI unless it is an IP address.
    pub server_name: ServerName<'static>,
}

/// The settings as written.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct TlsTemplate {
    ca_file: Option<PathBuf>,
    server_name: Option<String>,
}

struct NameTemplate(String);

impl TlsTemplate {
    /// Reads `on`, `off` or a map. Returns `None` for `off`, and after reporting any other value.
    pub(super) fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        match &found.node.value {
            Value::Scalar(Scalar { kind: ScalarKind::Bool(is_on), .. }) => is_on.then(Self::default),
            Value::Map(_) => {
                let section = found.section(&["ca_file", "server_name"], findings);
                Some(Self {
                    ca_file: section.read("ca_file", findings).map(|(FilePath(path), _)| path),
                    server_name: section.read("server_name", findings).map(|(NameTemplate(name), _)| name),
                })
            }
            Value::Nothing | Value::Scalar(_) | Value::List(_) => {
                found.refuse(findings, "on, off, or a map with ca_file or server_name");
                None
            }
        }
    }

    pub(super) fn names_instance(&self) -> bool {
        self.server_name.as_ref().is_some_and(|name| name.contains(INSTANCE))
    }

    /// Returns the settings for one instance. `host` is the default server name.
    pub(super) fn of(&self, instance: &str, host: &str) -> Result<Tls, String> {
        let name = self.server_name.as_ref().map_or_else(|| host.to_owned(), |name| name.replace(INSTANCE, instance));
        match ServerName::try_from(name.as_str()) {
            Ok(name) => Ok(Tls { ca_file: self.ca_file.clone(), server_name: name.to_owned() }),
            Err(_invalid) => Err(format!("the TLS server name is {}, which is not a valid host name", quoted(&name))),
        }
    }

    pub(super) fn json(&self) -> serde_json::Value {
        let mut shown = json!({});
        if let Some(path) = &self.ca_file {
            shown["ca_file"] = json!(path.display().to_string());
        }
        if let Some(name) = &self.server_name {
            shown["server_name"] = json!(name);
        }
        if *self == Self::default() { json!(true) } else { shown }
    }
}

impl ScalarSetting for NameTemplate {
    fn expected() -> String {
        "a host name such as pay.example, without a port".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        ServerName::try_from(scalar.text.replace(INSTANCE, SAMPLE_INSTANCE)).or(Err(Wrong::Else))?;
        Ok(Self(scalar.text.clone()))
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.0.clone())
    }
}
