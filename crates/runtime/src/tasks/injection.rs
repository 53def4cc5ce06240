//! Lets tests make a task panic. Release builds do not contain this module.

use std::path::Path;

use futures_util::future::BoxFuture;

/// Names a directory. A task panics whenever it runs while a file there is named after its first word.
const VARIABLE: &str = "INJECT_TASK_PANICS";

pub(super) fn wrap<'a>(name: &str, mut task: BoxFuture<'a, ()>) -> BoxFuture<'a, ()> {
    let Some(directory) = std::env::var_os(VARIABLE) else { return task };
    let trigger = Path::new(&directory).join(name.split(' ').next().unwrap_or(name));
    Box::pin(std::future::poll_fn(move |context| {
        assert!(!trigger.exists(), "injected panic");
        task.as_mut().poll(context)
    }))
}
