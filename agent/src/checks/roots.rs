//! Reads trusted certificates from a CA file or from the system. These functions block.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::UTF_8;
use rustix::io::Errno;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls_native_certs::ErrorKind;

/// At least one trusted certificate.
pub(super) struct Roots {
    pub(super) store: RootCertStore,
    /// The certificates of a CA file, which a server may also present as its own. Empty for the system's roots.
    pub(super) listed: Vec<CertificateDer<'static>>,
}

impl Roots {
    /// Reads the system's store, or what `SSL_CERT_FILE` and `SSL_CERT_DIR` name.
    pub(super) fn of_system() -> Result<Self, String> {
        let found = rustls_native_certs::load_native_certs();
        // One unreadable file is common. A lack of descriptors leaves out roots at random, which would fail pings.
        let is_exhausted = |error: &&rustls_native_certs::Error| match &error.kind {
            ErrorKind::Io { inner, .. } => {
                matches!(Errno::from_io_error(inner), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
            }
            _ => false,
        };
        if let Some(error) = found.errors.iter().find(is_exhausted) {
            return Err(format!("cannot read the system's root certificates: {error}"));
        }
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(found.certs);
        if store.is_empty() {
            return Err("the system has no root certificates; install ca-certificates, or set tls.ca_file".to_owned());
        }
        Ok(Self { store, listed: Vec::new() })
    }

    pub(super) fn of_file(path: &Path) -> Result<Self, String> {
        let parsed = read(path).map_err(|error| error.to_string()).and_then(|bytes| Self::parse(&bytes));
        parsed.map_err(|why| format!("cannot use the CA file {}: {why}", path.display()))
    }

    /// Parses PEM, or one certificate in DER.
    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let listed = if bytes.starts_with(DER_START) {
            vec![CertificateDer::from(bytes.to_vec())]
        } else {
            pem_certificates(bytes)?
        };
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(listed.iter().cloned());
        if store.is_empty() { Err("it contains no valid certificate".to_owned()) } else { Ok(Self { store, listed }) }
    }
}

fn pem_certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    // Invalid bytes are replaced, because comments between the certificates may be in any code page.
    let (text, ..) = UTF_8.decode(bytes);
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let certificates = certificates.or(Err("a PEM section is corrupt or truncated"))?;
    // The parser takes a marker that does not begin its line for a comment, and would omit that certificate.
    let is_start = |line: &&str| line.ends_with("-----BEGIN CERTIFICATE-----") && !line.starts_with('#');
    if text.split(['\r', '\n']).map(str::trim).filter(is_start).count() > certificates.len() {
        return Err("each -----BEGIN CERTIFICATE----- must begin a line, without indentation or a byte order mark");
    }
    if certificates.is_empty() && text.contains('\0') {
        return Err("found a NUL byte, as in binary data or UTF-16 without a byte order mark; expected PEM or DER");
    }
    Ok(certificates)
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe would block until something writes to it.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > FILE_MAX {
        return Err(io::Error::other(format!("it is larger than {} MiB", FILE_MAX >> 20)));
    }
    Ok(bytes)
}

/// An ASN.1 sequence with a length of two bytes. No UTF-8 or UTF-16 text of a PEM file starts like this.
const DER_START: &[u8] = &[0x30, 0x82];

/// Largest CA file, in bytes: many times the bundle of all public roots.
const FILE_MAX: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ca_file_is_read_however_it_was_saved() {
        let certificate = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap().cert;
        let pem = certificate.pem();
        let utf16 = format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (bytes, count) in [
            (certificate.der().to_vec(), 1),
            (utf16, 1),
            (format!("\u{feff}{}", pem.replace('\n', "\r\n")).into_bytes(), 1),
            ([b"# Z\xfcrich\n", pem.as_bytes()].concat(), 1),
            (format!("# {}\n{pem}", pem.replace('\n', "\n# ")).into_bytes(), 1),
            (pem.repeat(2).into_bytes(), 2),
        ] {
            assert_eq!(Roots::parse(&bytes).unwrap().listed, vec![certificate.der().clone(); count]);
        }
        for text in ["", "not a certificate", &pem[..pem.len() / 2], &pem.replace("MII", "AAA")] {
            assert!(Roots::parse(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn no_certificate_is_omitted_silently() {
        let pem = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap().cert.pem();
        let indented = format!("{pem}  {}", pem.replace('\n', "\n  "));
        for text in [indented, format!("{pem}\u{feff}{pem}"), pem.trim().repeat(2)] {
            assert!(Roots::parse(text.as_bytes()).err().unwrap().contains("must begin a line"), "{text}");
        }
        let unmarked: Vec<u8> = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(Roots::parse(&unmarked).err().unwrap().contains("UTF-16 without a byte order mark"));
    }

    #[test]
    fn a_ca_file_is_read_up_to_its_limit() {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        let file = File::create(&path).unwrap();
        let is_read = [FILE_MAX, FILE_MAX + 1].map(|size| file.set_len(size as u64).and_then(|()| read(&path)).is_ok());
        assert_eq!(is_read, [true, false]);
    }
}
