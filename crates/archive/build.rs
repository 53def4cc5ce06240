//! Compiles the schema of export files.

use std::path::PathBuf;

use prost::Message as _;
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::{Label, Type};

const PROTO: &str = "../outlast-proto/proto";

/// The fields that stored events have beyond the protocol: message, field, number and type.
const EXTENSIONS: [(&str, &str, i32, Option<&str>); 4] = [
    ("TaskCompletedEvent", "site", 5000, None),
    ("TaskFailedEvent", "site", 5000, None),
    ("EntityOperationSignaledEvent", "trace", 5000, Some(".TraceContext")),
    ("OrchestratorStartedEvent", "version", 1, Some(".CodeVersion")),
];

fn field(name: &str, number: i32, message: Option<&str>, label: Label) -> FieldDescriptorProto {
    FieldDescriptorProto {
        name: Some(name.to_owned()),
        number: Some(number),
        label: Some(label.into()),
        r#type: Some(if message.is_some() { Type::Message } else { Type::String }.into()),
        type_name: message.map(str::to_owned),
        ..FieldDescriptorProto::default()
    }
}

#[expect(clippy::disallowed_methods, reason = "a build script writes its output")]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed={PROTO}");
    let mut files = protox::compile(["outlast/v1/export.proto"], [PROTO])?;
    files.file.iter_mut().for_each(|file| file.source_code_info = None);
    let protocol =
        files.file.iter_mut().find(|it| it.name() == "orchestrator_service.proto").ok_or("no protocol")?;
    for (message, name, number, kind) in EXTENSIONS {
        let message = protocol.message_type.iter_mut().find(|it| it.name() == message).ok_or(message)?;
        message.field.push(field(name, number, kind, Label::Optional));
    }
    protocol.message_type.push(prost_types::DescriptorProto {
        name: Some("CodeVersion".to_owned()),
        field: vec![field("patches", 1, None, Label::Repeated), field("name", 2, None, Label::Optional)],
        ..prost_types::DescriptorProto::default()
    });
    Ok(std::fs::write(PathBuf::from(std::env::var("OUT_DIR")?).join("export.bin"), files.encode_to_vec())?)
}
