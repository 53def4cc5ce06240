//! A provider's signing keys (JWKS), and the validation of tokens against them.

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header, Validation};
use serde::Deserialize as _;
use serde_json::Value;

use super::TokenError;
use crate::config::Oidc;

#[derive(Debug, Default)]
pub(super) struct KeySet(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    public: DecodingKey,
}

impl Key {
    fn parse(jwk: &Value) -> Option<Self> {
        let public = DecodingKey::from_jwk(&Jwk::deserialize(jwk).ok()?).ok()?;
        let algorithm = jwk["alg"].as_str().map(str::parse::<Algorithm>).transpose().ok()?;
        let id = jwk["kid"].as_str().map(str::to_owned);
        (jwk["use"] != "enc" && public.family() != AlgorithmFamily::Hmac).then_some(Self {
            id,
            algorithm,
            public,
        })
    }

    fn fits(&self, header: &Header) -> bool {
        self.public.family() == header.alg.family()
            && self.algorithm.is_none_or(|algorithm| algorithm == header.alg)
            && (header.kid.is_none() || header.kid == self.id)
    }
}

impl KeySet {
    /// Skips keys that are unsupported or not for signatures.
    pub(super) fn parse(jwks: &Value) -> Option<Self> {
        super::crypto::install();
        Some(Self(jwks["keys"].as_array()?.iter().filter_map(Key::parse).collect()))
    }

    /// Checks signature, issuer and audience, and returns the claims. Keys and URLs in the token are ignored.
    pub(super) fn verify(&self, token: &str, config: &Oidc) -> Result<Value, TokenError> {
        let header = jsonwebtoken::decode_header(token).map_err(|_| TokenError::Malformed)?;
        if header.alg.family() == AlgorithmFamily::Hmac || header.crit.is_some() {
            return Err(TokenError::Malformed);
        }
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["iss", "aud", "exp"]);
        validation.set_issuer(config.issuer.as_slice());
        validation.set_audience(&Vec::from_iter(config.audience.iter().chain(&config.client_id)));
        // The caller checks the validity period with the cluster's clock.
        validation.validate_exp = false;
        for key in self.0.iter().filter(|key| key.fits(&header)) {
            return match jsonwebtoken::decode::<Value>(token, &key.public, &validation) {
                Ok(decoded) => Ok(decoded.claims),
                Err(error) => Err(match error.kind() {
                    ErrorKind::InvalidSignature => continue,
                    ErrorKind::InvalidIssuer => TokenError::Issuer,
                    ErrorKind::InvalidAudience => TokenError::Audience,
                    ErrorKind::MissingRequiredClaim(_) => TokenError::MissingClaim,
                    _ => TokenError::Malformed,
                }),
            };
        }
        Err(TokenError::Signature)
    }
}
