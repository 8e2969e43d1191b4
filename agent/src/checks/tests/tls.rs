//! HTTP, gRPC and TCP checks against TLS servers with certificates that the tests issue.

use std::convert::Infallible;
use std::fs;

use ::http::{HeaderMap, Request, Response};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rcgen::{BasicConstraints, Certificate, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tempfile::{NamedTempFile, TempPath};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::checks::tls::provider;

/// A certificate authority, with its certificate in a file that is removed on drop.
struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: Certificate,
    file: TempPath,
}

impl Authority {
    /// It is also a self-signed certificate for `pay.example`, which expires in this year.
    fn until(year: i32) -> Self {
        let file = NamedTempFile::new().unwrap().into_temp_path();
        let (mut params, key) = (params("pay.example", year), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, file.display().to_string());
        let certificate = params.self_signed(&key).unwrap();
        fs::write(&file, certificate.pem()).unwrap();
        Self { issuer: Issuer::new(params, key), certificate, file }
    }

    /// Starts a server with a certificate for `name`, and returns its address.
    async fn server(&self, name: &str, year: i32) -> String {
        let key = KeyPair::generate().unwrap();
        serve(&params(name, year).signed_by(&key, &self.issuer).unwrap(), &key).await
    }

    /// The keys of a check that trusts this authority.
    fn trusted(&self, more: &str) -> String {
        format!("tls: {{ca_file: '{}', {more}}}", self.file.display())
    }
}

fn params(name: &str, year: i32) -> CertificateParams {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.not_after = date_time_ymd(year, 1, 1);
    params
}

/// Serves HTTP/2 if the client offers it, or else HTTP/1.1.
async fn serve(certificate: &Certificate, key: &KeyPair) -> String {
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let (acceptor, listener) = (TlsAcceptor::from(Arc::new(config)), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        loop {
            let Ok(stream) = acceptor.accept(listener.accept().await.unwrap().0).await else { continue };
            let session = stream.get_ref().1;
            let (is_http2, sni) = (session.alpn_protocol() == Some(b"h2"), session.server_name().map(str::to_owned));
            let (stream, service) = (TokioIo::new(stream), service_fn(move |request| respond(request, sni.clone())));
            if is_http2 {
                tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(stream, service));
            } else {
                tokio::spawn(http1::Builder::new().serve_connection(stream, service));
            }
        }
    });
    address
}

/// Answers `SERVING`. It answers 421 unless `x-seen` describes the request, and takes its `grpc-status` from
/// `x-status` and the length of a further field from `x-padding`.
async fn respond(
    request: Request<Incoming>,
    sni: Option<String>,
) -> Result<Response<impl hyper::body::Body<Data = Bytes, Error = Infallible>>, Infallible> {
    let header = |name| request.headers().get(name).map(|value| value.to_str().unwrap());
    let seen = format!("{} {} {}", sni.as_deref().unwrap_or("-"), header("host").unwrap_or("-"), request.uri());
    let status = if header("x-seen").is_none_or(|expected| expected == seen) { 200 } else { 421 };
    let trailers =
        HeaderMap::from_iter([("grpc-status".parse().unwrap(), header("x-status").unwrap_or("0").parse().unwrap())]);
    let mut message = vec![0x08, 0x01];
    prost::encoding::bytes::encode(2, &vec![0_u8; header("x-padding").map_or(0, |n| n.parse().unwrap())], &mut message);
    let body = [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), &message].concat();
    let body = Full::new(Bytes::from(body)).with_trailers(std::future::ready(Some(Ok(trailers))));
    Ok(Response::builder().status(status).body(body).unwrap())
}

fn all_kinds(address: &str) -> [String; 3] {
    [format!("http: 'https://{address}/'"), format!("grpc: '{address}'"), format!("tcp: '{address}'")]
}

const VALID: i32 = 4000;
const EXPIRED: i32 = 2000;

#[tokio::test]
async fn a_certificate_passes_only_with_a_trusted_issuer_the_right_name_and_time_left() {
    let (authority, other) = (Authority::until(VALID), Authority::until(VALID));
    let (by_address, by_name) = (authority.trusted(""), authority.trusted("server_name: pay.example"));
    for check in all_kinds(&authority.server("pay.example", VALID).await) {
        result(&format!("{check}, {by_name}")).await.unwrap();
        assert_fails(&format!("{check}, {by_address}"), "not valid for name").await;
        assert_fails(&format!("{check}, {}", other.trusted("server_name: pay.example")), "not trusted").await;
    }
    for check in all_kinds(&authority.server("127.0.0.1", VALID).await) {
        result(&format!("{check}, {by_address}")).await.unwrap();
    }
    for check in all_kinds(&authority.server("pay.example", EXPIRED).await) {
        assert_fails(&format!("{check}, {by_name}"), "expired").await;
    }
    let plain = server("HTTP/1.1 400 Bad Request\r\n\r\n").await;
    assert_fails(&format!("http: 'https://{plain}/', {by_name}"), "does not use TLS").await;
}

#[tokio::test]
async fn a_self_signed_certificate_passes_if_it_is_the_ca_file() {
    let (own, expired) = (Authority::until(VALID), Authority::until(EXPIRED));
    let check = async |server: &Authority, trusted: &Authority, name: &str| {
        let address = serve(&server.certificate, server.issuer.key()).await;
        format!("http: 'https://{address}/', {}", trusted.trusted(&format!("server_name: {name}")))
    };
    result(&check(&own, &own, "pay.example").await).await.unwrap();
    assert_fails(&check(&own, &own, "cart.example").await, "not valid for name").await;
    assert_fails(&check(&own, &expired, "pay.example").await, "self-signed").await;
    assert_fails(&check(&expired, &expired, "pay.example").await, "expired").await;
}

#[tokio::test]
async fn the_server_sees_the_configured_name_and_headers() {
    let authority = Authority::until(VALID);
    let address = authority.server("pay.example", VALID).await;
    let (http, grpc) = (format!("http: 'https://{address}/up?a=1'"), format!("grpc: '{address}'"));
    let check = |kind: &str, host: &str, name: &str, seen: &str| {
        format!("{kind}, headers: {{Host: {host}, X-Seen: '{seen}'}}, {}", authority.trusted(name))
    };
    result(&check(&http, "pay.example", "", "pay.example pay.example /up?a=1")).await.unwrap();
    result(&check(&http, "site", "server_name: pay.example", "pay.example site /up?a=1")).await.unwrap();
    let seen = "pay.example - https://pay.example/grpc.health.v1.Health/Check";
    result(&check(&grpc, "pay.example", "", seen)).await.unwrap();
    assert_fails(&check(&http, "pay.example", "", "other"), "HTTP 421").await;
    assert_fails(&check(&grpc, "pay.example", "", "other"), "HTTP 421").await;
}

#[tokio::test]
async fn a_grpc_response_fails_by_its_trailers_or_its_size() {
    let authority = Authority::until(VALID);
    let check = format!("grpc: '{}', {}", authority.server("127.0.0.1", VALID).await, authority.trusted(""));
    assert_fails(&format!("{check}, headers: {{x-status: 14}}"), "gRPC status 14").await;
    // The prefix, the status and the field's head take 11 bytes.
    result(&format!("{check}, headers: {{x-padding: {}}}", 65_536 - 11)).await.unwrap();
    assert_fails(&format!("{check}, headers: {{x-padding: {}}}", 65_536 - 10), "too large").await;
}

#[tokio::test]
async fn an_unusable_ca_file_is_no_failure_and_a_repaired_one_is_read_again() {
    let authority = Authority::until(VALID);
    let kind = format!("tcp: '{}'", authority.server("127.0.0.1", VALID).await);
    assert_cannot_start(&format!("{kind}, tls: {{ca_file: /no/such/file}}"), "/no/such/file: No such file").await;
    assert_cannot_start(&format!("{kind}, tls: {{ca_file: /dev/zero}}"), "not a regular file").await;

    let (pinger, request) =
        (over_the_network().unwrap(), request(&format!("{kind}, {}, timeout: 20s", authority.trusted(""))));
    fs::write(&authority.file, "").unwrap();
    let empty = pinger(request.clone()).await;
    assert!(matches!(&empty, Err(PingError::CannotStart(why)) if why.contains("no valid certificate")), "{empty:?}");
    fs::write(&authority.file, authority.certificate.pem()).unwrap();
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(1)).await;
    tokio::time::resume();
    pinger(request).await.unwrap();
}
