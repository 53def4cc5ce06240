//! The guides to testing and to entity calls.

use super::reader::{DEV, Reader};
use crate::program::given;

#[test]
fn the_sample_tests_pass() {
    let mut reader = Reader::new();
    let [python, node] = ["OUTLAST_PYTHON", "OUTLAST_NODE"].map(|it| given(it).with_file_name(""));
    reader.run(&format!("export PATH=\"{}:{}:$PATH\"", python.display(), node.display()));
    reader.run(&format!("export NODE_PATH=\"{}\"", given("OUTLAST_NPM").join("node_modules").display()));
    given("OUTLAST_FAKETIME");
    reader.follow("docs/guides/testing.md", |reader| {
        reader.section("Write unit tests");
        reader.section("Skip a timer");
        reader.section("Check running instances in a pipeline");
        let show = ["instance", "show", "order-1"];
        reader.server(DEV).poll_json(&show, |it| it["custom_status"] == "waiting");
        reader.run("sed -i 's/call_activity(charge/call_activity(refund/' order.py");
        reader.run("sh check.sh > report || test $? = 8 && grep '1 mismatched of order: order-1' report");
    });
}

#[test]
fn a_repeated_call_takes_nothing_twice() {
    Reader::new().follow("docs/guides/call-an-entity.md", |reader| {
        reader.section("Call it");
        reader.section("Retry safely");
        assert_eq!(reader.server(DEV).run_json(&["entity", "show", "@stock@tea"])["state"], 5);
    });
}
