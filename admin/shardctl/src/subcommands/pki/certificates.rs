//! Issues the CA and the certificates of `shardctl pki init`, with ECDSA P-256 keys.

use super::directory::PkiDirectory;
use super::{CertificateSubject, PkiArgs};
use meta_client::clock::now_ms;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SerialNumber,
};
use std::time::Duration;
use tls::CertificateFields;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Validity of the CA certificate, in days.
const CA_DAYS: u16 = 20 * 365;

/// Creates the CA if there is none, and issues the certificates that are missing, outdated or to be renewed.
pub(super) fn issue_missing(dir: &mut PkiDirectory, args: &PkiArgs) -> Result<(), String> {
    let subjects = args.subjects.iter().map(|s| with_existing_hosts(dir, s));
    let subjects = subjects.collect::<Result<Vec<_>, _>>()?;
    let ca = match dir.read("ca.pem")? {
        Some(pem) => pem,
        None => {
            let key = read_or_create_key(dir, "ca.key")?;
            let ca = ca_params(&key)?.self_signed(&key);
            let pem = ca.map_err(|e| dir.error("ca.pem", e))?.pem();
            dir.write("ca.pem", &pem)?;
            if args.dry_run {
                let mut subjects = subjects.iter();
                return subjects.try_for_each(|s| issue(dir, s, &key, args.days));
            }
            pem
        }
    };
    let ca = CertificateFields::from_pem(&ca);
    let ca = ca.ok_or_else(|| dir.error("ca.pem", "the file contains no valid certificate"))?;
    for subject in &subjects {
        if args.renew || !is_current(dir, subject, &ca)? {
            let ca_key = ca_key(dir, &ca)?;
            issue(dir, subject, &ca_key, args.days)?;
        }
    }
    Ok(())
}

/// Keeps the hosts of the subject's existing certificate unless others were given: clients verify them.
fn with_existing_hosts(
    dir: &PkiDirectory,
    subject: &CertificateSubject,
) -> Result<CertificateSubject, String> {
    let mut subject = subject.clone();
    if !subject.has_explicit_hosts
        && let Some(pem) = dir.read(&format!("{}.pem", subject.name))?
        && let Some(existing) = CertificateFields::from_pem(&pem)
        && !existing.names.is_empty()
    {
        subject.hosts = existing.names;
    }
    Ok(subject)
}

/// True if the subject has a valid certificate from this CA, for its key and exactly its hosts.
fn is_current(
    dir: &PkiDirectory,
    subject: &CertificateSubject,
    ca: &CertificateFields,
) -> Result<bool, String> {
    let key = read_key(dir, &format!("{}.key", subject.name))?;
    let pem = dir.read(&format!("{}.pem", subject.name))?;
    let certificate = pem.and_then(|pem| CertificateFields::from_pem(&pem));
    Ok(certificate.zip(key).is_some_and(|(certificate, key)| {
        certificate.issuer == ca.subject
            && certificate.public_key == key.subject_public_key_info()
            && certificate.names == subject.hosts
            && certificate.expires_ms > now_ms()
    }))
}

/// Reads the key of the CA. Fails unless certificates that are signed with it chain to `ca`.
fn ca_key(dir: &PkiDirectory, ca: &CertificateFields) -> Result<KeyPair, String> {
    let missing = "the key of the CA is missing; restore it to issue certificates";
    let key = read_key(dir, "ca.key")?.ok_or_else(|| dir.error("ca.key", missing))?;
    let own = ca_params(&key)?.self_signed(&key).ok();
    let own = own.and_then(|own| CertificateFields::from_pem(&own.pem()));
    if own.is_some_and(|own| own.subject == ca.subject && own.public_key == ca.public_key) {
        return Ok(key);
    }
    let foreign = "this command did not create the CA from ca.key; issue certificates with the tool that \
        created it, or use an empty directory";
    Err(dir.error("ca.pem", foreign))
}

fn issue(
    dir: &mut PkiDirectory,
    subject: &CertificateSubject,
    ca_key: &KeyPair,
    days: u16,
) -> Result<(), String> {
    // The key is reused, so that a renewal replaces one file and servers never see a mismatched pair.
    let key = read_or_create_key(dir, &format!("{}.key", subject.name))?;
    let mut params = params(&subject.name, Vec::from_iter(subject.hosts.clone()), days)?;
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    let file = format!("{}.pem", subject.name);
    let signed = params.signed_by(&key, &Issuer::new(ca_params(ca_key)?, ca_key));
    let pem = signed.map_err(|e| dir.error(&file, e))?.pem();
    dir.write(&file, &pem)
}

/// The CA's name derives from its key, so that it is unique and can be rebuilt for signing.
fn ca_params(key: &KeyPair) -> Result<CertificateParams, String> {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, key.der_bytes());
    let id = hex::encode(&digest.as_ref()[..6]);
    let mut params = params(&format!("Shardwright CA {id}"), Vec::new(), CA_DAYS)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

fn params(name: &str, hosts: Vec<String>, days: u16) -> Result<CertificateParams, String> {
    let mut params = CertificateParams::new(hosts).map_err(|e| format!("{name}: {e}"))?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(now_ms() / 1_000);
    // Other hosts' clocks may be behind.
    params.not_before = now - DAY;
    params.not_after = now + DAY * u32::from(days);
    // The default derives from the key, and so would repeat after a renewal.
    let mut serial = [0; 16];
    aws_lc_rs::rand::fill(&mut serial).map_err(|_| "cannot generate random numbers")?;
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    Ok(params)
}

fn read_key(dir: &PkiDirectory, file: &str) -> Result<Option<KeyPair>, String> {
    let key = dir.read(file)?.map(|pem| KeyPair::from_pem(&pem));
    key.transpose().map_err(|e| dir.error(file, e))
}

fn read_or_create_key(dir: &mut PkiDirectory, file: &str) -> Result<KeyPair, String> {
    if let Some(key) = read_key(dir, file)? {
        return Ok(key);
    }
    let key = KeyPair::generate().map_err(|e| dir.error(file, e))?;
    dir.write(file, &key.serialize_pem())?;
    Ok(key)
}
