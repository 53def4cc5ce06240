//! Parses certificates and private keys, and names the cause if they cannot be used. No error repeats the text.

use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

const NOT_PEM: &str = "it is not PEM, which has a line that starts with -----BEGIN; convert a DER file with \
                       `openssl x509` or `openssl pkey`, and a PKCS#12 file with `openssl pkcs12 -nodes`";
const DAMAGED: &str = "its PEM is damaged or cut off; it needs -----BEGIN and -----END lines of their own, with only \
                       Base64 between them";
const ENCRYPTED: &str =
    "the key is encrypted with a passphrase; decrypt it with `openssl pkey -in FILE -out NEW_FILE`";
const UNSUPPORTED: &str = "the key is damaged, or its algorithm, size or curve is not supported; use RSA with 2048 to \
                           4096 bits, ECDSA with P-256 or P-384, or Ed25519";

/// At least one certificate, in the file's order.
pub fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    sections(text, "certificate")
}

/// The first private key, if TLS can sign with it.
pub fn private_key(text: &str) -> Result<PrivateKeyDer<'static>, String> {
    if text.contains("-----BEGIN ENCRYPTED PRIVATE KEY-----") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(ENCRYPTED.to_owned());
    }
    let key: PrivateKeyDer<'static> = sections(text, "private key")?.swap_remove(0);
    rustls::crypto::ring::sign::any_supported_type(&key).map_err(|_| UNSUPPORTED.to_owned())?;
    Ok(key)
}

fn sections<T: PemObject>(text: &str, what: &str) -> Result<Vec<T>, String> {
    // Files that were joined keep their byte order marks, and the parser would skip a section that follows one.
    let text = text.replace('\u{feff}', "");
    match T::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<T>, Error>>() {
        Ok(found) if !found.is_empty() => Ok(found),
        Ok(_) if text.trim().is_empty() => Err("it is empty".to_owned()),
        Ok(_) if !text.contains("-----BEGIN") => Err(NOT_PEM.to_owned()),
        Ok(_) if !text.lines().any(|line| line.starts_with("-----BEGIN ")) => Err(DAMAGED.to_owned()),
        Ok(_) => Err(format!("it holds no {what}, but another kind of PEM; see its -----BEGIN line")),
        Err(_) => Err(DAMAGED.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn issue() -> (String, String) {
        let issued = rcgen::generate_simple_self_signed(["orders".to_owned()]).unwrap();
        (issued.cert.pem(), issued.signing_key.serialize_pem())
    }

    #[test]
    fn joined_files_keep_every_section() {
        let (certificate, key) = issue();
        let joined = format!("Bag Attributes\n\u{feff}{certificate}\u{feff}{key}\u{feff}{certificate}");
        assert_eq!(certificates(&joined.replace('\n', "\r\n")).unwrap().len(), 2);
        assert!(private_key(&joined).is_ok());
    }

    #[test]
    fn an_unusable_file_is_refused_with_its_cause() {
        let (certificate, key) = issue();
        let section =
            |label: &str, body: &str| format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
        for (text, cause) in [
            ("\r\n".to_owned(), "it is empty"),
            ("0\u{fffd}\u{2}".to_owned(), NOT_PEM),
            (section("ENCRYPTED PRIVATE KEY", "AAAA"), ENCRYPTED),
            (section("RSA PRIVATE KEY", "Proc-Type: 4,ENCRYPTED\n\nAAAA"), ENCRYPTED),
            (section("EC PRIVATE KEY", "AAAA"), UNSUPPORTED),
            (key.replace("-----END PRIVATE KEY-----", ""), DAMAGED),
            (key.replace('\n', " "), DAMAGED),
            (format!("  {key}"), DAMAGED),
            (certificate, "holds no private key"),
        ] {
            let error = private_key(&text).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
        assert!(certificates(&key).unwrap_err().contains("holds no certificate"));
    }
}
