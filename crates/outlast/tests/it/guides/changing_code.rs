//! The guide to determinism, retries and bad releases.

use serde_json::json;

use super::output;
use super::reader::{DEV, Reader};

#[test]
fn a_bad_release_is_rolled_back_and_a_step_is_reset() {
    Reader::new().follow("docs/guides/changing-code.md", |reader| {
        let show = ["instance", "show", "order-1", "--hub", "shop"];
        reader.section("Run the example");
        reader.server(DEV).poll_json(&show, |it| it["custom_status"] == "declined");
        reader.stop_workers();
        reader.section("Deploy a bad release");
        reader.server(DEV).poll_json(&show, |it| it["waiting_for"]["kind"] == "held");
        reader.stop_workers();
        reader.section("Roll back");
        assert_eq!(output(reader.server(DEV), "shop", "order-1"), json!(["declined", "mailed by release 1"]));
        reader.stop_workers();
        reader.section("Change running code");
        let checked = json!(["checked", "paid", "mailed by release 3"]);
        assert_eq!(output(reader.server(DEV), "shop", "order-2"), checked);
        reader.section("Reset to a step");
        assert_eq!(output(reader.server(DEV), "shop", "order-1"), json!(["declined", "mailed by release 3"]));
    });
}
