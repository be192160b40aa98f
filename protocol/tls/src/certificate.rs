//! Reads the fields of an X.509 certificate that monitoring and renewal need. Verifies nothing.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::collections::BTreeSet;
use std::net::IpAddr;
use yasna::{Tag, parse_der};

/// The DER encoding of the object identifier of the extension subjectAltName (RFC 5280).
const SUBJECT_ALT_NAME: [u8; 5] = [0x06, 0x03, 0x55, 0x1d, 0x11];
/// The tags of the optional fields `version` and `extensions` of a certificate.
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
/// The context tags of the kinds of alternative name.
const DNS_NAME: u64 = 2;
const IP_ADDRESS: u64 = 7;

/// Some fields of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFields {
    /// The distinguished name of the issuer, in DER.
    pub issuer: Vec<u8>,
    /// The distinguished name of the subject, in DER.
    pub subject: Vec<u8>,
    /// The SubjectPublicKeyInfo, in DER.
    pub public_key: Vec<u8>,
    /// The end of the validity period, in Unix milliseconds.
    pub expires_ms: u64,
    /// The DNS names and IP addresses among the subject alternative names.
    pub names: BTreeSet<String>,
}

impl CertificateFields {
    /// Parses the first certificate in PEM text; `None` if there is none or it is malformed.
    pub fn from_pem(pem: &str) -> Option<Self> {
        Self::from_der(&CertificateDer::from_pem_slice(pem.as_bytes()).ok()?)
    }

    /// Parses a certificate; `None` if it is malformed.
    pub(crate) fn from_der(der: &[u8]) -> Option<Self> {
        let mut fields = elements(elements(der)?.first()?)?;
        fields.retain(|field| field.first() != Some(&VERSION));
        let [_, _, issuer, validity, subject, public_key, rest @ ..] = &fields[..] else {
            return None;
        };
        let extensions = rest.iter().find(|field| field.first() == Some(&EXTENSIONS));
        Some(Self {
            issuer: issuer.clone(),
            subject: subject.clone(),
            public_key: public_key.clone(),
            expires_ms: unix_ms(elements(validity)?.get(1)?)?,
            names: extensions.and_then(|e| names(e)).unwrap_or_default(),
        })
    }
}

/// Splits a SEQUENCE into the encodings of its elements.
fn elements(der: &[u8]) -> Option<Vec<Vec<u8>>> {
    parse_der(der, |r| r.collect_sequence_of(|r| r.read_der())).ok()
}

/// Returns the tag and the contents of an element.
fn contents(der: &[u8]) -> Option<(Tag, Vec<u8>)> {
    let element = parse_der(der, |r| r.read_tagged_der()).ok()?;
    Some((element.tag(), element.value().to_vec()))
}

fn unix_ms(der: &[u8]) -> Option<u64> {
    // Years up to 2049 are UTCTime, later ones GeneralizedTime.
    let seconds = match parse_der(der, |r| r.read_utctime()) {
        Ok(time) => time.datetime().unix_timestamp(),
        Err(_) => {
            let time = parse_der(der, |r| r.read_generalized_time()).ok()?;
            time.datetime().unix_timestamp()
        }
    };
    u64::try_from(seconds).ok()?.checked_mul(1_000)
}

fn names(extensions: &[u8]) -> Option<BTreeSet<String>> {
    let extensions = elements(&contents(extensions)?.1)?;
    let mut extensions = extensions.iter().filter_map(|e| elements(e));
    let extension = extensions.find(|e| e.first().is_some_and(|id| *id == SUBJECT_ALT_NAME))?;
    let names = elements(&contents(extension.last()?)?.1)?;
    Some(names.iter().filter_map(|n| name(n)).collect())
}

fn name(der: &[u8]) -> Option<String> {
    let (tag, bytes) = contents(der)?;
    if tag == Tag::context(DNS_NAME) {
        return String::from_utf8(bytes).ok();
    }
    let v4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    let address = v4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from));
    let address = address.ok().filter(|_| tag == Tag::context(IP_ADDRESS))?;
    Some(address.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_both_kinds_of_time_are_read() {
        let names = ["*.db.example", "10.0.0.7", "::1"].map(String::from);
        let key = rcgen::KeyPair::generate().unwrap();
        for (year, seconds) in [(2030, 1_893_456_000), (2050, 2_524_608_000)] {
            let mut params = rcgen::CertificateParams::new(names.clone()).unwrap();
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            let certificate = params.self_signed(&key).unwrap();
            let fields = CertificateFields::from_pem(&certificate.pem()).unwrap();
            assert_eq!(fields.expires_ms, seconds * 1_000);
            assert_eq!(fields.names, BTreeSet::from(names.clone()));
            assert_eq!(CertificateFields::from_der(&certificate.der()[..100]), None);
        }
    }
}
