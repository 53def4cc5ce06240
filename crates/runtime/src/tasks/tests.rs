//! Tests restarts, cancellation and health conditions, on a simulated clock.

use std::future::pending;

use platform::fault::SimClock;

use super::health::{FAILURE_SHOWN_AFTER, PANIC_SHOWN_FOR};
use super::*;

fn supervisor() -> (Supervisor, Arc<SimClock>) {
    let clock = Arc::new(SimClock::new(Duration::ZERO));
    (Supervisor::new(Arc::clone(&clock) as Arc<dyn Clock>), clock)
}

fn details(tasks: &Supervisor) -> Vec<String> {
    tasks.conditions().iter().map(|it| format!("{} {}", it.code, it.detail)).collect()
}

#[tokio::test(start_paused = true)]
async fn panic_of_a_subtask_restarts_its_task_and_is_reported_for_a_minute() {
    let ((tasks, clock), starts) = (supervisor(), watch::Sender::new(0));
    tasks.child().spawn("upload", &starts, |starts, _| async move {
        starts.send_modify(|count| *count += 1);
        let count = *starts.borrow();
        join_subtasks(&mut JoinSet::from_iter([async move { assert!(count > 2, "bug\n{count}") }])).await;
    });
    tasks.finished().await;
    assert_eq!(*starts.borrow(), 3);
    assert_eq!(details(&tasks), [r#"OL-1027 task "upload" panicked 2 times: see the log"#]);
    clock.advance(PANIC_SHOWN_FOR);
    assert_eq!(tasks.conditions(), []);
}

#[test]
fn only_lasting_failures_are_reported_and_only_until_the_task_succeeds_or_ends() {
    let (tasks, clock) = supervisor();
    let task = tasks.registry.register("upload");
    for _ in 0..2 {
        task.succeeded();
        assert_eq!(task.failed(&"timeout"), 1);
        clock.advance(FAILURE_SHOWN_AFTER);
        assert_eq!(tasks.conditions(), []);
        task.failed(&"access denied");
        assert_eq!(details(&tasks), [r#"OL-1028 task "upload" failed 2 times: access denied"#]);
    }
    drop(task);
    assert_eq!(tasks.conditions(), []);
}

#[test]
fn many_long_entries_fit_one_health_report() {
    let (tasks, _) = supervisor();
    for number in 0..10 {
        tasks.registry.record_panic(&format!("link {number} {}", "𝄞".repeat(1_000)));
    }
    let detail = &tasks.conditions()[0].detail;
    assert!(detail.len() <= 1_024 && detail.ends_with("and 7 more"), "{detail}");
}

#[tokio::test]
async fn task_set_follows_its_keys_and_shutdown_drops_the_rest() {
    let ((tasks, _), resource) = (supervisor(), Arc::new(()));
    let (mut set, mut groups) = (TaskSet::new(&tasks), Vec::new());
    for wanted in [[1, 2], [2, 3]] {
        set.sync(wanted, |_, group| {
            group.spawn("holder", &resource, |_, _| pending());
            groups.push(group.clone());
        });
    }
    groups[0].finished().await;
    assert_eq!((groups.len(), Arc::strong_count(&resource)), (3, 3));
    tasks.shut_down().await;
    assert_eq!(Arc::strong_count(&resource), 1);
}
