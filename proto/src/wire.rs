//! The OpAMP message types, generated from `opamp/opamp.proto`.

#![expect(clippy::doc_markdown, reason = "generated code; its comments are those of the schema")]

include!(concat!(env!("OUT_DIR"), "/opamp.proto.v1.rs"));
