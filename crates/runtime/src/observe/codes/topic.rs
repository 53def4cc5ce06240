//! `OL-9xxx`: help topics for `outlast explain`.
//!
//! No log line or response carries these codes.

super::codes! { TOPIC_CODES
    Topic AT_LEAST_ONCE "OL-9001" "orchestration steps are recorded exactly once; activities run at least once" {
        "Outlast records each result, event and completion exactly once, regardless of crashes. An activity has external side effects, and runs again if its worker, node or response is lost before the result is recorded."
        "An activity may run more than once, but at most one result is used. Outlast cannot deduplicate side effects in other systems."
        "Make activities idempotent. The instance id and task id are the same in every delivery, so use them as a key, such as a payment reference or a row's unique key."
    }
    Topic INSTANCE_STATUS "OL-9002" "instance statuses" {
        "`pending`: accepted, but not yet started or scheduled for later. `running`: started. `suspended`: paused by a client. `completed`, `failed`, `terminated`: finished."
        "A running instance may still be blocked, for example because no worker handles its name (OL-3005) or it is stuck (OL-3003, OL-3004)."
        "`outlast instance show ID` shows what an instance is waiting for."
    }
    Topic EXIT_CODES "OL-9003" "CLI exit codes" {
        "0 done; 1 failure; 2 wrong usage; 3 not authenticated; 4 not found; 5 refused for safety; 6 unavailable; 7 timed out, outcome unknown; 8 a drill or check ran and did not pass; 130 interrupted."
        "The codes are stable for use in scripts. The outcome is unknown only after 7 and 130. A command that succeeded for some of several ids never exits with 6."
        "After 6, retry. After 7, check the outcome first, or retry with the same id."
    }
}
