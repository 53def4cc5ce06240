//! Sign-in through an OIDC provider.
//!
//! A short-lived cookie holds the state, the PKCE verifier and the page to return to. It ties the provider's
//! response to the browser that started the sign-in.

use http::HeaderMap;

use crate::Host;
use crate::client::problem;
use crate::params::Params;
use crate::routes::Reply;
use crate::session::{self, ATTRIBUTES};

const COOKIE: &str = "__Secure-outlast-sign-in";
/// A longer address might not fit into the cookie.
const NEXT_BYTES_MAX: usize = 1_024;

pub(crate) async fn start(host: &dyn Host, query: &Params) -> Reply {
    let (state, verifier) = (host.fresh_id(), format!("{}{}", host.fresh_id(), host.fresh_id()));
    let next = Some(query.get("next")).filter(|next| next.len() <= NEXT_BYTES_MAX).unwrap_or_default();
    let attempt = format!("state={state}&verifier={verifier}&next={}", api::percent_encode(next));
    match host.authorization_url(&state, &verifier).await {
        Ok(to) => Reply::SetCookie { cookie: format!("{COOKIE}={attempt}; Max-Age=600; {ATTRIBUTES}"), to },
        Err(why) => failed(host, next, why),
    }
}

pub(crate) async fn finish(host: &dyn Host, query: &Params, headers: &HeaderMap) -> Reply {
    let attempt = Params::parse(session::cookie(headers, COOKIE).unwrap_or_default().as_bytes());
    let next = attempt.get("next");
    if !attempt.has("state") || attempt.get("state") != query.get("state") {
        return failed(
            host,
            next,
            "this sign-in has expired, or began in another browser or at another address".to_owned(),
        );
    }
    if !query.has("code") {
        let (error, description) = (query.get("error"), query.get("error_description"));
        return failed(host, next, format!("the provider answered {error:.100}: {description:.500}"));
    }
    match host.redeem_code(query.get("code"), attempt.get("verifier")).await {
        Ok(token) => session::sign_in(host, &token, next).await,
        Err(why) => failed(host, next, why),
    }
}

fn failed(host: &dyn Host, next: &str, why: String) -> Reply {
    let refusal = problem(401, "single sign-on failed", why, "Try again, or sign in with a token.");
    session::page(host, next, Some(&*refusal)).into()
}
