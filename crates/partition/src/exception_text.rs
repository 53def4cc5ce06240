//! Removes the message of an exception or a panic from a text for logs and findings, because it may quote a payload.

/// Keeps what precedes the message, which ends with the exception's type or the panic's location, and the worker that
/// a hold's reason names after it.
///
/// A reason is one replicated string, `CONTEXT TYPE: MESSAGE [worker WORKER]`, so its parts are not available apart.
pub fn without_message(text: &str) -> String {
    let Some((head, rest)) = text.split_once(": ") else { return text.to_owned() };
    let worker = rest.rfind(" [worker ").filter(|_| rest.ends_with(']'));
    [head, worker.map_or("", |at| &rest[at..])].concat()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_type_and_the_worker_remain() {
        for (text, kept) in [
            ("ValueError: card: 4111 [worker 4111] [worker a:1, go]", "ValueError [worker a:1, go]"),
            ("failed before step 1, with shop::Declined: 4111", "failed before step 1, with shop::Declined"),
            ("the code finished before step 1 [worker a:1]", "the code finished before step 1 [worker a:1]"),
            ("panicked at src/a.rs:1:2: cannot slice `4111`", "panicked at src/a.rs:1:2"),
        ] {
            assert_eq!(super::without_message(text), kept);
        }
    }
}
