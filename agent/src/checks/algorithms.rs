//! Recognizes TLS handshakes that fail because the agent lacks an algorithm. The service's own clients may have it.

use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;
use rustls::{AlertDescription, CertificateError, Error};

/// Returns what the agent lacks, if that is the cause of the error.
pub(super) fn unsupported(error: &Error) -> Option<&'static str> {
    use AlertDescription::{HandshakeFailure, InsufficientSecurity, ProtocolVersion};
    match error {
        Error::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => Some("a signature algorithm or key size in the server's certificate chain is not supported"),
        Error::PeerIncompatible(_)
        | Error::AlertReceived(HandshakeFailure | InsufficientSecurity | ProtocolVersion) => {
            Some("the server accepts none of the agent's TLS versions or algorithms, or requires a client certificate")
        }
        _ => None,
    }
}

/// Corrects the error for an RSA key outside 2,048 to 8,192 bits, which ring reports as a bad signature.
pub(super) fn with_key_sizes<'c>(error: Error, signers: impl IntoIterator<Item = &'c CertificateDer<'c>>) -> Error {
    if error != CertificateError::BadSignature.into() || !signers.into_iter().any(has_unsupported_rsa_key) {
        return error;
    }
    let (signature_algorithm_id, supported_algorithms) = (RSA.to_vec(), Vec::new());
    CertificateError::UnsupportedSignatureAlgorithmContext { signature_algorithm_id, supported_algorithms }.into()
}

fn has_unsupported_rsa_key(certificate: &CertificateDer<'_>) -> bool {
    ParsedCertificate::try_from(certificate).is_ok_and(|parsed| {
        let key = parsed.subject_public_key_info();
        key.windows(RSA.len()).any(|bytes| bytes == RSA) && !RSA_KEY_BYTES.contains(&key.len())
    })
}

/// The object identifier `rsaEncryption` in DER.
const RSA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01";

/// The encoded lengths of the supported keys: the modulus, and 36 to 40 more bytes.
const RSA_KEY_BYTES: std::ops::RangeInclusive<usize> = 256 + 36..=1_024 + 40;
