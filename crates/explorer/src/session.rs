//! Sign-in with an API token.
//!
//! The cookie holds the token itself, so sign-in needs no quorum and revoking the credential ends the session.
//! It has no `Path`: the browser then limits it to the explorer's directory, under any prefix.

use api::ProblemBody;
use http::{HeaderMap, HeaderValue, header};
use maud::html;

use crate::Host;
use crate::client::{Client, invalid};
use crate::params::{Params, url};
use crate::routes::Reply;
use crate::view::{self, Page};

const COOKIE: &str = "__Secure-outlast-token";
/// Listeners beyond loopback authenticate only over TLS. `Lax` lets links from other sites open; GET changes nothing.
pub(crate) const ATTRIBUTES: &str = "HttpOnly; Secure; SameSite=Lax";
/// Browsers silently drop a cookie of more than 4,096 bytes.
const TOKEN_BYTES_MAX: usize = 4_000;

pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Another application's cookie on the same host need not be ASCII.
    let lines = headers.get_all(header::COOKIE).into_iter();
    let mut pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.find_map(|pair| str::from_utf8(pair).ok()?.trim().strip_prefix(name)?.strip_prefix('='))
}

/// The token from the cookie, or else the header that a proxy has added.
pub(crate) fn authorization(headers: &HeaderMap) -> Option<HeaderValue> {
    cookie(headers, COOKIE).map(bearer).or_else(|| headers.get(header::AUTHORIZATION).cloned())
}

fn bearer(token: &str) -> HeaderValue {
    HeaderValue::try_from(format!("Bearer {token}")).unwrap_or(HeaderValue::from_static("Bearer"))
}

pub(crate) async fn sign_in(host: &dyn Host, token: &str, next: &str) -> Reply {
    // Encoding leaves a real token unchanged, and keeps other text from adding cookie attributes.
    let token = api::percent_encode(token.trim());
    if token.len() > TOKEN_BYTES_MAX {
        let detail =
            format!("the token exceeds {TOKEN_BYTES_MAX} bytes; have its provider send fewer claims");
        return page(host, next, Some(&*invalid(detail))).into();
    }
    let client = Client { host, authorization: Some(bearer(&token)) };
    if let Err(problem) = client.call(api::show_session()).await {
        return page(host, next, Some(&problem)).into();
    }
    let (page, query) = next.split_once('?').unwrap_or((next, ""));
    let to = Params::parse(query.as_bytes()).url(page);
    Reply::SetCookie { cookie: format!("{COOKIE}={token}; {ATTRIBUTES}"), to }
}

pub(crate) fn sign_out() -> Reply {
    Reply::SetCookie { cookie: format!("{COOKIE}=; Max-Age=0; {ATTRIBUTES}"), to: "./".to_owned() }
}

/// The sign-in form, which continues to `next`.
pub(crate) fn page(host: &dyn Host, next: &str, refusal: Option<&ProblemBody>) -> Page {
    let body = html! {
        @if let Some(refusal) = refusal { (view::problem(refusal)) }
        @if host.offers_single_sign_on() {
            // A link, because the content security policy keeps a form from redirecting to the provider.
            p { a.button.accent href=(url("sso", &[("next", next)])) { "Use single sign-on" } }
        }
        form.stack method="post" action="./sign-in" {
            input type="hidden" name="next" value=(next);
            label {
                "Token" input type="password" name="token" autocomplete="current-password" required autofocus;
            }
            button.button.accent { "Sign in" }
        }
        // A browser sends the cookie to every port of a host, including a loopback listener that needs no token.
        @if refusal.is_some() {
            form method="post" action="./sign-out" { button.quiet { "Forget the saved token" } }
        }
        p.muted { "A security admin can create a token:" }
        (view::command("outlast credential create NAME --role viewer"))
    };
    Page { status: 401, ..Page::fixed("Sign in", body) }
}
