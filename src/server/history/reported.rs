//! Decodes the protobuf messages that agents reported, such as health and effective configuration, for display.

use std::io;

use ampora_proto::{attributes, wire};
use bytes::Bytes;
use prost::Message;
use serde_json::{Value, json};

/// Returns the files of an effective configuration, by name.
///
/// # Errors
/// Fails if the body cannot be decoded.
pub fn files(body: impl Into<Bytes>) -> io::Result<Vec<(String, wire::AgentConfigFile)>> {
    let config = wire::EffectiveConfig::decode(body.into()).map_err(io::Error::other)?;
    let files = config.config_map.unwrap_or_default().config_map;
    Ok(files.into_iter().collect())
}

/// Returns a health tree as JSON.
///
/// # Errors
/// Fails if the body cannot be decoded.
pub fn health(body: Vec<u8>) -> io::Result<Value> {
    let tree = wire::ComponentHealth::decode(Bytes::from(body)).map_err(io::Error::other)?;
    Ok(attributes::health_json(&tree))
}

/// Returns the available components as JSON, grouped by kind. The hash of the list is left out.
///
/// # Errors
/// Fails if the body cannot be decoded.
pub fn components(body: Vec<u8>) -> io::Result<Value> {
    let list = wire::AvailableComponents::decode(Bytes::from(body)).map_err(io::Error::other)?;
    Ok(attributes::components_json(&list)["components"].take())
}

/// Returns package statuses as JSON, without download progress.
///
/// # Errors
/// Fails if the body cannot be decoded.
pub fn packages(body: Vec<u8>) -> io::Result<Value> {
    let list = wire::PackageStatuses::decode(Bytes::from(body)).map_err(io::Error::other)?;
    let packages = list.packages.iter().map(|(name, package)| {
        json!({
            "name": name,
            "version": package.agent_has_version,
            "offered_version": package.server_offered_version,
            "status": package_status(package.status),
            "error": package.error_message,
        })
    });
    Ok(json!({
        "offered_hash": hex::encode(&list.server_provided_all_packages_hash),
        "error": list.error_message,
        "packages": packages.collect::<Vec<_>>(),
    }))
}

/// Returns the name of a package status.
fn package_status(number: i32) -> &'static str {
    use wire::PackageStatusEnum as Status;
    match Status::try_from(number) {
        Ok(Status::Installed) => "installed",
        Ok(Status::InstallPending) => "install_pending",
        Ok(Status::Installing) => "installing",
        Ok(Status::InstallFailed) => "install_failed",
        Ok(Status::Downloading) => "downloading",
        Err(_) => "unknown",
    }
}
