//! Compiles the OpAMP schema without `protoc`. Byte fields become shared `Bytes`, maps become `BTreeMap`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=opamp/opamp.proto");
    let descriptors = protox::compile(["opamp/opamp.proto"], ["opamp"])?;
    prost_build::Config::new()
        .bytes(["."])
        .btree_map(["."])
        // These offers are large and rare. Inline, they would be copied with every reply.
        .boxed(".opamp.proto.v1.ServerToAgent.connection_settings")
        .boxed(".opamp.proto.v1.ServerToAgent.packages_available")
        .compile_fds(descriptors)?;
    Ok(())
}
