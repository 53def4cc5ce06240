//! Serves a declared [`Operation`] with a handler that is a plain function of its request.
//!
//! Every request passes the same steps. `permits` authorizes it before its body is read, and `refusals` audits it if
//! it is refused. `input` reads and validates it. The change lock is checked, the handler runs, and its result is sent
//! with the declared status. Only the decoding is generic, so the rest is compiled once.

mod call;
mod input;
pub(crate) mod permits;
mod refusals;
mod success;

use std::sync::Arc;

use api::{Declaration, Operation, Policy};
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use engine::catalog::{AdminOp, Guard};
use futures_util::future::BoxFuture;

pub(crate) use self::call::{Call, FromCall};
use self::input::Input;
pub(crate) use self::success::Success;
use crate::App;
use crate::problem::Problem;
use crate::route_table::{ErasedHandler, Route};

/// The route of the operation that `handler` takes.
pub(crate) fn route<O: Operation, X>(handler: impl Handler<O, X>) -> Route {
    let start = move |app: App, input: Input| {
        let operation: O = input.decode()?;
        let (is_dry_run, policy) = (operation.is_dry_run(), O::DECLARATION.policy);
        let success = handler.start(operation, Call { app, head: input.head, policy, is_dry_run })?;
        let response = Box::pin(async { Ok(success.await?.into().into_response(&O::DECLARATION)) });
        Ok(Started { is_dry_run, response })
    };
    Route {
        #[cfg(test)]
        describe: |document| crate::openapi::operation::describe(document, &O::DECLARATION, O::schemas()),
        ..erased(&O::DECLARATION, Arc::new(start))
    }
}

/// A handler's future before its first poll, when it has done nothing.
struct Started {
    is_dry_run: bool,
    response: BoxFuture<'static, Result<Response, Problem>>,
}

type Start = dyn Fn(App, Input) -> Result<Started, Problem> + Send + Sync;

fn erased(declaration: &'static Declaration, start: Arc<Start>) -> Route {
    let handler = ErasedHandler::new(move |request, app| {
        let start = Arc::clone(&start);
        Box::pin(async move { serve(declaration, &*start, request, app).await.into_response() })
    });
    let route = Route::new(declaration.method, declaration.path, declaration.need, handler);
    Route { ends_instances: declaration.ends_instances, ..route }
}

async fn serve(
    declaration: &Declaration,
    start: &Start,
    request: Request,
    app: App,
) -> Result<Response, Problem> {
    let input = Input::read(declaration, request).await?;
    let locked = locked_row(declaration).map(|row| (row, input.path.join("/"), app.clone()));
    let Started { is_dry_run, response } = start(app, input)?;
    if let Some((row, target, app)) = locked {
        app.check_lock(row, &target, is_dry_run).await?;
    }
    let mut response = response.await.into_response();
    if is_dry_run {
        response.extensions_mut().insert(refusals::DryRun);
    }
    Ok(response)
}

/// The row whose lock rule the node checks, so that a dry run and the real request agree.
fn locked_row(declaration: &Declaration) -> Option<AdminOp> {
    match declaration.policy {
        Policy::Always(row) if declaration.has_dry_run && row.rules().lock != Guard::Never => Some(row),
        Policy::Always(_) | Policy::IfChanged(_) | Policy::PerRequest | Policy::None => None,
    }
}

/// An `async fn(App, O)`, or one with a third argument that is taken from the [`Call`]. `X` tells the two apart.
pub(crate) trait Handler<O: Operation, X>: Copy + Send + Sync + 'static {
    /// The response, or a [`Success`] with it.
    type Output: Into<Success<O::Response>>;
    /// The future of the function.
    type Future: Future<Output = Result<Self::Output, Problem>> + Send + 'static;

    /// Calls the function.
    fn start(self, operation: O, call: Call) -> Result<Self::Future, Problem>;
}

impl<O: Operation, F, R, T> Handler<O, ()> for F
where
    F: Fn(App, O) -> R + Copy + Send + Sync + 'static,
    R: Future<Output = Result<T, Problem>> + Send + 'static,
    T: Into<Success<O::Response>>,
{
    type Output = T;
    type Future = R;

    fn start(self, operation: O, call: Call) -> Result<R, Problem> {
        Ok(self(call.app, operation))
    }
}

impl<O: Operation, X: FromCall, F, R, T> Handler<O, (X,)> for F
where
    F: Fn(App, O, X) -> R + Copy + Send + Sync + 'static,
    R: Future<Output = Result<T, Problem>> + Send + 'static,
    T: Into<Success<O::Response>>,
{
    type Output = T;
    type Future = R;

    fn start(self, operation: O, call: Call) -> Result<R, Problem> {
        Ok(self(call.app.clone(), operation, X::from_call(call)?))
    }
}
