//! The authorization code flow with PKCE, for the explorer.
//!
//! The browser keeps the PKCE verifier in a cookie, so any node can finish a sign-in. The nonce is derived from it.

use base64_simd::{STANDARD, URL_SAFE_NO_PAD};
use sha2::{Digest as _, Sha256};
use url::{Url, form_urlencoded};

use super::Provider;
use crate::text;

const SECRET_BYTES_MAX: u64 = 64 << 10;

fn challenge(verifier: &str) -> String {
    URL_SAFE_NO_PAD.encode_to_string(Sha256::digest(verifier))
}

impl Provider {
    /// Whether an OAuth client is configured.
    pub fn offers_sign_in(&self) -> bool {
        self.config.client_id.is_some()
    }

    fn client_id(&self) -> Result<&str, &'static str> {
        self.config.client_id.as_deref().ok_or("oidc.explorer_client_id is not set")
    }

    /// The provider's page on which the user signs in.
    pub async fn authorization_url(&self, state: &str, verifier: &str) -> Result<String, String> {
        let (client_id, challenge) = (self.client_id()?, challenge(verifier));
        let endpoint = self.client.endpoint("authorization_endpoint").await?;
        let scope = format!("openid {}", self.config.scopes.join(" "));
        let query = [
            ("response_type", "code"),
            ("client_id", client_id),
            ("redirect_uri", self.config.redirect_url.as_str()),
            ("scope", scope.trim_end()),
            ("state", state),
            ("nonce", challenge.as_str()),
            ("code_challenge", challenge.as_str()),
            ("code_challenge_method", "S256"),
        ];
        Url::parse_with_params(&endpoint, query).map(String::from).map_err(|error| error.to_string())
    }

    /// Exchanges a code for an ID token, which the API accepts as a bearer token.
    pub async fn redeem(&self, code: &str, verifier: &str) -> Result<String, String> {
        let client_id = self.client_id()?;
        let (url, mut authorization) = (self.client.endpoint("token_endpoint").await?, None);
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", self.config.redirect_url.as_str()),
            ("code_verifier", verifier),
        ];
        if let Some(path) = &self.config.secret_file {
            let secret = text::read(&*self.disk, path, SECRET_BYTES_MAX).and_then(text::Decoded::exact);
            let secret = secret.map_err(|error| format!("oidc.explorer_secret_file: {error}"))?;
            let pair = format!("{}:{}", api::percent_encode(client_id), api::percent_encode(secret.trim()));
            authorization = Some(format!("Basic {}", STANDARD.encode_to_string(pair)));
        } else {
            form.push(("client_id", client_id));
        }
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
        let response = self.client.post(&url, body, authorization).await?;
        let token = response["id_token"].as_str().ok_or("the provider returned no ID token")?;
        let verify = || self.state().keys.verify(token, &self.config);
        if verify() == Err(super::TokenError::Signature) {
            self.refresh_keys().await;
        }
        let claims = verify().map_err(|error| error.to_string())?;
        let is_ours = claims["nonce"] == challenge(verifier);
        is_ours.then(|| token.to_owned()).ok_or_else(|| "the ID token belongs to another sign-in".to_owned())
    }
}
