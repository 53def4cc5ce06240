//! Changes without a plan of their own. A dry run is the same request, which the server only checks.

use super::{Change, Consent, Review};
use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document};

/// A change of one request. The request knows whether it is a dry run.
pub(crate) fn send<T>(request: api::Request<T>) -> Single<T> {
    Single { request, consent: Consent::default(), review: Review::Proceed, notice: None }
}

/// See [`send`].
#[derive(Debug)]
#[must_use = "nothing is sent before `show` or `then`"]
pub(crate) struct Single<T> {
    request: api::Request<T>,
    consent: Consent,
    review: Review,
    notice: Option<&'static str>,
}

impl<T: Clone> Single<T> {
    /// Asks first, unless it is a dry run.
    pub(crate) fn confirm(self, consent: Consent, question: impl Into<String>) -> Self {
        Self { consent, review: Review::Confirm(question.into()), ..self }
    }

    /// Says what a slow request waits for, when it is sent.
    pub(crate) fn announce(self, notice: &'static str) -> Self {
        Self { notice: Some(notice), ..self }
    }

    /// Sends it and prints the response.
    pub(crate) async fn show(self, columns: &[Column<T>], global: &Global) -> Result<Exit, Failed> {
        self.then(global, async |response| output::show(&response, columns, global)).await
    }

    /// Sends it and passes the response to `follow`.
    pub(crate) async fn then(
        self,
        global: &Global,
        follow: impl AsyncFn(Document<T>) -> Result<Exit, Failed>,
    ) -> Result<Exit, Failed> {
        let Self { request, consent, review, notice } = self;
        let apply = async || {
            notice.inspect(|it| global.hint(it));
            follow(Client::of(global).send(request.clone()).await?).await
        };
        super::run(&Unplanned { review, apply }, request.is_dry_run, consent, global).await
    }
}

/// A change of several requests that has no dry run.
pub(crate) async fn confirm_and(
    consent: Consent,
    question: impl Into<String>,
    global: &Global,
    apply: impl AsyncFn() -> Result<Exit, Failed>,
) -> Result<Exit, Failed> {
    super::run(&Unplanned { review: Review::Confirm(question.into()), apply }, false, consent, global).await
}

struct Unplanned<F> {
    review: Review,
    /// Sends the requests and prints their outcome.
    apply: F,
}

impl<F: AsyncFn() -> Result<Exit, Failed>> Change for Unplanned<F> {
    type Plan = ();
    type Started = Exit;

    async fn plan(&self, _: &Global) -> Result<(), Failed> {
        Ok(())
    }

    async fn report(&self, (): (), _: &Global) -> Result<Exit, Failed> {
        (self.apply)().await
    }

    fn review(&self, (): &(), _: &Global) -> Result<Review, Failed> {
        Ok(self.review.clone())
    }

    async fn apply(&self, (): (), _: &Global) -> Result<Exit, Failed> {
        (self.apply)().await
    }

    async fn follow(&self, exit: Exit, _: &Global) -> Result<Exit, Failed> {
        Ok(exit)
    }
}
