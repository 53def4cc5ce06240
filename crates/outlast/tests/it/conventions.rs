//! Standards and conventions that other systems follow. Each scenario is a script in `tests/sdk/python/`.

use std::ffi::OsString;
use std::path::Path;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;

use outlast_sdk::{
    Access, ActivityContext, Client, Context, Failure, Named, Worker, WorkerEvent, orchestration,
};
use tokio::sync::Semaphore;

use crate::cluster::free;
use crate::program::{DEADLINE, Program, given, python};
use crate::scratch::Scratch;
use crate::server::outlast;
use crate::until::until_it_is;

fn run(script: &str, arguments: &[OsString]) {
    let (scratch, mut command) = (Scratch::new(), python(script));
    command.arg(outlast().get_program()).arg(scratch.join("node")).args(arguments);
    let output = Program::start(&mut command).may_take(3 * DEADLINE).succeeded();
    assert!(output.contains("all steps passed"), "{output}");
}

#[test]
fn values_are_accepted_in_common_spellings() {
    run("spellings.py", &[free().into()]);
}

#[test]
fn events_are_published_to_an_event_grid_topic() {
    run("event_grid.py", &[free().into()]);
}

#[test]
fn oidc_tokens_authenticate_a_traced_worker_the_api_and_the_explorer() {
    let [node, npm] = ["OUTLAST_NODE", "OUTLAST_NPM"].map(|name| given(name).into_os_string());
    let (scratch, grpc, mut command) = (Scratch::new(), free(), python("oidc.py"));
    command.arg(outlast().get_program()).arg(scratch.join("node")).args([node, npm]).args([
        &free(),
        &free(),
        &grpc,
    ]);
    let mut script = Program::start(&mut command).may_take(3 * DEADLINE);
    rust_worker_renews_its_token(&format!("https://{grpc}"), &scratch.join("node/tls/ca.pem"), |seconds| {
        script.write_line(&seconds.to_string());
        script.wait_for("a token", |line| line.strip_prefix("token ").map(str::to_owned))
    });
    script.close_stdin();
    assert!(script.succeeded().contains("all steps passed"));
}

#[orchestration]
async fn report(ctx: Context, is_long: bool) -> Result<(), Failure> {
    ctx.call(Named::<bool, ()>::new("export"), is_long).await
}

/// An activity outlasts the token that opened its stream, and runs once.
fn rust_worker_renews_its_token(address: &str, ca: &Path, mut token: impl FnMut(u32) -> String) {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    static RECONNECTS: AtomicU32 = AtomicU32::new(0);
    static FINISH: Semaphore = Semaphore::const_new(0);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let _entered = runtime.enter();
    let lasting = token(3_600);
    let ca = std::fs::read_to_string(ca).expect("the CA");
    let access = |token: &str| Access::token(token).and_then(|it| it.ca_certificate(&ca)).expect("valid");
    let client =
        Client::new(address).and_then(|it| it.task_hub("orders")).expect("valid").access(&access(&lasting));
    let start =
        |is_long: bool| runtime.block_on(async { client.start(report, is_long).await }).expect("it starts");
    let (long, mut seconds) = (start(true), 3);
    let renewed = access(&token(seconds));
    let worker = Worker::new(address)
        .task_hub("orders")
        .access(renewed.clone())
        .orchestration(report)
        .activity_fn("export", |_: ActivityContext, is_long: bool| async move {
            RUNS.fetch_add(1, SeqCst);
            if is_long {
                drop(FINISH.acquire().await);
            }
            Ok::<(), Failure>(())
        })
        .on_event(|event| {
            if matches!(event, WorkerEvent::Connected) && RUNS.load(SeqCst) > 0 {
                RECONNECTS.fetch_add(1, SeqCst);
            }
        })
        .start()
        .expect("a worker");
    // On a slow machine, several tokens may expire before the activity starts.
    let renew = || {
        renewed.renew(&token(seconds)).expect("valid");
        seconds = (seconds + 1).min(20);
        RUNS.load(SeqCst)
    };
    until_it_is(renew, |runs| *runs > 0);
    renewed.renew(&lasting).expect("valid");
    until_it_is(|| RECONNECTS.load(SeqCst), |count| *count > 0);
    for run in [start(false), long] {
        runtime.block_on(run.wait(DEADLINE)).expect("it ends").output().expect("it completes");
        FINISH.close();
    }
    runtime.block_on(worker.stop());
    assert_eq!(RUNS.load(SeqCst), 2);
}
