//! The TLS client of health checks.
//!
//! Trusted certificates are read on another thread, once for all pings that need them, and again when they are stale.
//! So a replaced CA file takes effect without a reload. Sessions are not resumed, so each ping verifies the certificate.
//! It offers HTTP/1.1 for `http` and HTTP/2 for `grpc`. A certificate's common name is ignored.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::algorithms::{unsupported, with_key_sizes};
use super::roots::Roots;
use crate::config::Tls;
use crate::mail::PingError;

/// A client configuration for each CA file in use, and under `None` for the system's roots.
#[derive(Default)]
pub(super) struct TlsClients(Mutex<BTreeMap<Option<PathBuf>, Loading>>);

/// The client for one connection.
pub(super) struct TlsClient {
    connector: TlsConnector,
    server_name: ServerName<'static>,
}

/// The protocol that is offered by ALPN.
#[derive(Clone, Copy)]
pub(super) enum Protocol {
    Http1,
    Http2,
}

type Loading = Shared<BoxFuture<'static, Loaded>>;

#[derive(Clone)]
struct Loaded {
    config: Result<Arc<ClientConfig>, String>,
    stale_at: Instant,
}

/// Standard verification, which also accepts a server certificate that is itself listed in the CA file.
///
/// `openssl req -x509` marks a self-signed certificate as a CA. OpenSSL and Go accept that from a server; webpki does not.
#[derive(Debug)]
struct Verifier {
    standard: Arc<WebPkiServerVerifier>,
    listed: Vec<CertificateDer<'static>>,
}

impl TlsClients {
    /// Returns a client, or why this host has no trusted certificates for it.
    pub(super) async fn client(&self, tls: &Tls, protocol: Option<Protocol>) -> Result<TlsClient, String> {
        let mut config = Arc::unwrap_or_clone(self.loading(&tls.ca_file).await.config?);
        config.alpn_protocols = protocol.map(|protocol| protocol.id().to_vec()).into_iter().collect();
        Ok(TlsClient { connector: Arc::new(config).into(), server_name: tls.server_name.clone() })
    }

    fn loading(&self, ca_file: &Option<PathBuf>) -> Loading {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        // An unfinished read is kept, so a hung file system costs one thread for each file.
        all.retain(|_, loading| loading.peek().is_none_or(|loaded| now < loaded.stale_at));
        all.entry(ca_file.clone()).or_insert_with(|| load(ca_file.clone()).boxed().shared()).clone()
    }
}

impl TlsClient {
    pub(super) async fn handshake(self, stream: TcpStream) -> Result<TlsStream<TcpStream>, PingError> {
        let connected = self.connector.connect(self.server_name, stream).await;
        connected.map_err(|error| match error.get_ref().and_then(|inner| unsupported(inner.downcast_ref()?)) {
            Some(why) => PingError::CannotStart(format!("{why}; use a command check")),
            None => PingError::Failed(format!("TLS handshake failed: {}", explain(&error))),
        })
    }
}

impl Protocol {
    fn id(self) -> &'static [u8] {
        match self {
            Self::Http1 => b"http/1.1",
            Self::Http2 => b"h2",
        }
    }
}

async fn load(ca_file: Option<PathBuf>) -> Loaded {
    let is_system = ca_file.is_none();
    let config = spawn_blocking(move || client_config(ca_file.as_deref())).await;
    let config = config.unwrap_or_else(|died| Err(died.to_string()));
    let kept_for = if is_system && config.is_ok() { SYSTEM_ROOTS_KEPT } else { OTHERS_KEPT };
    Loaded { config, stale_at: Instant::now() + kept_for }
}

fn client_config(ca_file: Option<&Path>) -> Result<Arc<ClientConfig>, String> {
    let Roots { store, listed } = ca_file.map_or_else(Roots::of_system, Roots::of_file)?;
    let provider = provider();
    let standard = WebPkiServerVerifier::builder_with_provider(Arc::new(store), Arc::clone(&provider)).build();
    let verifier = Verifier { standard: standard.expect("there is at least one root"), listed };
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

#[expect(deprecated, reason = "ring lacks post-quantum key exchange, but the alternative is a much larger C build")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Rewords the common errors that rustls names only by an identifier.
fn explain(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "the certificate's issuer is not trusted; check tls.ca_file and the server's chain".to_owned()
        }
        Some(Error::InvalidCertificate(CertificateError::Other(why))) => {
            format!("invalid certificate ({why}); it needs an alternative name, and tls.ca_file if it is self-signed")
        }
        Some(Error::InvalidMessage(_)) => "the server does not use TLS on this port".to_owned(),
        _ => error.to_string(),
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let error = match self.standard.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            Ok(verified) => return Ok(verified),
            Err(error) => with_key_sizes(error, intermediates.iter().chain(&self.listed)),
        };
        // webpki checks the validity period first, and reports that by other variants.
        let is_untrusted =
            matches!(error, Error::InvalidCertificate(CertificateError::Other(_) | CertificateError::UnknownIssuer));
        let is_listed = self.listed.iter().any(|listed| listed == certificate);
        if is_listed && is_untrusted || unsupported(&error).is_some() {
            verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
            if is_listed {
                return Ok(ServerCertVerified::assertion());
            }
        }
        Err(error)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard
            .verify_tls12_signature(message, certificate, signature)
            .map_err(|error| with_key_sizes(error, [certificate]))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard
            .verify_tls13_signature(message, certificate, signature)
            .map_err(|error| with_key_sizes(error, [certificate]))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}

/// The system's roots are hundreds of files, and rarely change.
const SYSTEM_ROOTS_KEPT: Duration = Duration::from_secs(60);

/// How long a CA file or an error is kept: long enough for concurrent pings to share one read.
const OTHERS_KEPT: Duration = Duration::from_secs(1);
