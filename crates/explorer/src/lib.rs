//! The web explorer: HTML pages rendered from the admin API.
//!
//! The explorer has no state and no privileges. It sends every read and action to the API with the user's
//! credential, so the API's roles and audit log apply.
//!
//! All pages are in one directory, link to each other relatively and take IDs as query parameters. They therefore
//! work behind any path prefix, and a browser cannot normalise an ID such as `..`.
//!
//! To add a page, write a module in `pages`, then list it in `routes` and in `view::frame`. An action that is
//! one API call needs only an entry in `actions::catalog`.

mod actions;
mod assets;
mod client;
mod context;
mod pages;
mod params;
mod permissions;
mod routes;
mod session;
mod shell;
mod single_sign_on;
mod timeline;
mod view;

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};

pub use self::pages::drills::drill_report;

/// Largest form body. Forms are read before authentication, so the limit is small.
pub const FORM_BYTES_MAX: usize = 256 << 10;

/// A response that is being produced.
pub type PendingResponse<'a> = Pin<Box<dyn Future<Output = Response<Bytes>> + Send + 'a>>;

/// A value from the OIDC provider, or the reason why there is none.
pub type PendingText<'a> = Pin<Box<dyn Future<Output = Result<String, String>> + Send + 'a>>;

/// The services of the node that serves the explorer.
pub trait Host: Send + Sync {
    /// Calls the admin API as if the request had arrived on the browser's connection.
    fn send(&self, request: Request<String>) -> PendingResponse<'_>;
    /// Time since the Unix epoch.
    fn now(&self) -> Duration;
    /// A new random ID.
    fn fresh_id(&self) -> String;
    /// Whether the text is a time that has no zone, which the API reads as UTC.
    fn lacks_zone(&self, time: &str) -> bool;
    /// Whether users can sign in through an OIDC provider.
    fn offers_single_sign_on(&self) -> bool;
    /// The provider's sign-in page, for this OAuth state and PKCE verifier.
    fn authorization_url<'a>(&'a self, state: &'a str, verifier: &'a str) -> PendingText<'a>;
    /// Exchanges an authorization code for a bearer token.
    fn redeem_code<'a>(&'a self, code: &'a str, verifier: &'a str) -> PendingText<'a>;
}

/// Answers a request for `/ui/…`. Its body is `None` if it was too large or did not arrive.
///
/// The host must already have rejected an `Origin` other than its own.
pub fn respond(host: &dyn Host, request: Request<Option<Bytes>>) -> PendingResponse<'_> {
    let zone = session::cookie(request.headers(), view::zone::COOKIE).map(str::to_owned);
    view::zone::scope(zone.as_deref(), Box::pin(routes::respond(host, request)))
}
