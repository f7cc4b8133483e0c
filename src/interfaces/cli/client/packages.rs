//! `ampora admin packages`: signs and uploads the collectors that groups can give their hosts.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use ampora_api_types::packages::{
    AgentCollector, CollectorState, DELETE_PACKAGE, LIST_PACKAGES, PUT_PACKAGE_FILE, Package, PackageFile, PackageList,
    SHOW_PACKAGE, SIGNATURE_HEADER,
};
use ampora_base::entropy;
use ampora_packaging::keys::SigningKey;
use ampora_packaging::{FILE_BYTES_MAX, Manifest, PackageId, Platform, archive};
use clap::Subcommand;

use super::args::LimitArgs;
use super::cells::{cell, joined};
use super::error::ClientError;
use super::output::Renderers;
use super::table::Table;
use super::text::card;
use super::{CommandContext, input, print_note};
use crate::{CliError, print};

/// The maximum size of the file of a key.
const KEY_BYTES_MAX: u64 = 4096;

/// The subcommands of `ampora admin packages`.
#[derive(Debug, Subcommand)]
pub enum PackagesCommand {
    /// Create a key for signing, and beside it the public key that hosts trust
    Keygen {
        /// New file for the private key, such as signing.pem; keep it away from the nodes
        file: PathBuf,
    },
    /// Sign the file of a collector on this machine, and upload it
    #[command(after_help = "\
Examples:
  ampora admin packages put otelcol-contrib_0.164.0_linux_amd64.tar.gz --key signing.pem
  ampora admin packages put ./otelcol-custom --as otelcol-custom@1.4.0 --key signing.pem")]
    Put {
        /// A tar.gz with one program, or that program
        file: PathBuf,
        /// Private key from `keygen`
        #[arg(long, value_name = "FILE")]
        key: PathBuf,
        /// Name and version [default: from the name of the file]
        #[arg(long = "as", value_name = "NAME@V")]
        package: Option<PackageId>,
        /// Platform, such as linux-amd64 [default: from the name of the file, or from the program]
        #[arg(long)]
        platform: Option<Platform>,
    },
    /// List packages and the groups that use them
    List {
        #[command(flatten)]
        limit: LimitArgs,
    },
    /// Show the files of a package, their signers, and the nodes that have them
    Show {
        /// Package
        #[arg(value_name = "NAME@V")]
        package: PackageId,
    },
    /// Delete a package that no group runs or can go back to
    Delete {
        /// Package
        #[arg(value_name = "NAME@V")]
        package: PackageId,
    },
}

const LIST: Renderers<PackageList> = Renderers {
    text: |list, options| {
        let platform = |file: &PackageFile| format!("{}{}", file.platform, if is_lost(file) { " (lost)" } else { "" });
        Table::new(&list.items, options)
            .column("PACKAGE", name)
            .column("PLATFORMS", |package| joined(package.files.iter().map(platform), ", "))
            .column("GROUPS", |package| joined(&package.groups, ", "))
            .render("there are no packages: `ampora admin packages put` uploads one")
    },
    names: |list| list.items.iter().map(name).collect(),
};

const DETAILS: Renderers<Package> = Renderers {
    text: |package, _| {
        let groups = if package.groups.is_empty() { "none".to_owned() } else { cell(joined(&package.groups, ", ")) };
        let mut lines = vec![("package", name(package)), ("groups", groups)];
        lines.extend(package.files.iter().map(|file| ("file", file_text(file))));
        card(&lines)
    },
    names: |package| vec![name(package)],
};

fn name(package: &Package) -> String {
    cell(format!("{}@{}", package.name, package.version))
}

/// Returns `true` if no reachable node has the file.
fn is_lost(file: &PackageFile) -> bool {
    file.nodes.as_ref().is_some_and(Vec::is_empty)
}

fn file_text(file: &PackageFile) -> String {
    let nodes = match &file.nodes {
        _ if is_lost(file) => Some("on no node that answers: `ampora admin packages put` restores it".to_owned()),
        nodes => nodes.as_ref().map(|nodes| format!("on node {}", joined(nodes, ", "))),
    };
    let lines =
        [format!("{} for {}, {} bytes", file.name, file.platform, file.size), format!("SHA-256 {}", file.sha256)];
    let lines = lines.into_iter().chain(file.signers.iter().map(|key| format!("signed by {key}"))).chain(nodes);
    lines.map(cell).collect::<Vec<_>>().join("\n")
}

/// Describes how far an agent is with the collector of its group, such as `downloading otelcol@0.164.0, 40 %`.
pub(super) fn collector_text(collector: &AgentCollector) -> Option<String> {
    let state = collector.state;
    let desired = collector.desired.as_ref()?;
    Some(cell(match (collector.percent, &collector.error) {
        (_, Some(error)) => format!("{desired} {state}: {error}"),
        (Some(percent), _) => format!("{desired} {state}, {percent} %"),
        _ if state == CollectorState::Unmanaged => format!("its own, not {desired}"),
        _ => format!("{desired} {state}"),
    }))
}

pub(super) async fn run(context: &CommandContext, command: PackagesCommand) -> Result<(), CliError> {
    match command {
        PackagesCommand::Keygen { file } => keygen(&file),
        PackagesCommand::Put { file, key, package, platform } => {
            let key = SigningKey::from_pem(&input::read_text(&key, KEY_BYTES_MAX)?)
                .map_err(|error| unusable(&key, &error))?;
            let (manifest, bytes) = read_package(&file, package, platform)?;
            let Manifest { package, platform, .. } = &manifest;
            print_note(&format!("Uploading {package} for {platform}, {} MB.", bytes.len().div_ceil(1_000_000)));
            let call = PUT_PACKAGE_FILE.at([package.name(), &package.version().to_string(), platform.as_str()]);
            let call = call.raw_body("application/octet-stream", bytes.into());
            let signature = key.sign(manifest).to_string();
            context.show(&context.client.upload(call, (SIGNATURE_HEADER, &signature)).await?, DETAILS)
        }
        PackagesCommand::List { limit } => context.list(LIST_PACKAGES.call(), limit.limit, LIST).await,
        PackagesCommand::Show { package } => {
            let call = SHOW_PACKAGE.at([package.name(), &package.version().to_string()]);
            context.show(&context.client.call(call).await?, DETAILS)
        }
        PackagesCommand::Delete { package } => {
            let call = DELETE_PACKAGE.at([package.name(), &package.version().to_string()]);
            context.delete(call.request, &package.to_string()).await
        }
    }
}

/// Writes a new private key, and its public key beside it. It never replaces a file, because hosts may already trust
/// the existing key.
pub(super) fn keygen(private: &Path) -> Result<(), CliError> {
    let public = private.with_extension("pub");
    let text = SigningKey::new_pem(entropy::bytes());
    let key = SigningKey::from_pem(&text).map_err(|error| unusable(private, &error))?.public_key();
    let create = |path: &Path, mode, text: &str| {
        let mut file = File::options().write(true).create_new(true).mode(mode).open(path)?;
        file.write_all(text.as_bytes()).and_then(|()| file.sync_all())
    };
    create(private, 0o600, &text).map_err(|error| unusable(private, &error))?;
    if let Err(error) = create(&public, 0o644, &key.to_pem()) {
        drop(fs::remove_file(private));
        return Err(unusable(&public, &error).into());
    }
    print(&format!("{} has the private key of {key}\n", private.display()))?;
    print_note(&format!("Hosts trust it after `ampora-supervisor enroll --trust {} --install`.", public.display()));
    Ok(())
}

/// Reads the file of a package, and describes it.
fn read_package(
    path: &Path,
    package: Option<PackageId>,
    platform: Option<Platform>,
) -> Result<(Manifest, Vec<u8>), ClientError> {
    let (named, named_platform) = path.file_name().and_then(|name| PackageId::of_file_name(name.to_str()?)).unzip();
    let lacks =
        |option: &str| ClientError::Usage(format!("the name of the file does not say what it is: add {option}"));
    let mut bytes = Vec::new();
    input::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|error| unusable(path, &error))?;
    let unpacked = archive::unpack(&bytes[..], io::sink()).map_err(|error| unusable(path, &error))?;
    let package = package.or(named).ok_or_else(|| lacks("--as NAME@VERSION"))?;
    let platform = platform.or(named_platform).or(unpacked.platform.clone()).ok_or_else(|| lacks("--platform"))?;
    if let Some(actual) = unpacked.platform.filter(|actual| *actual != platform) {
        return Err(ClientError::Usage(format!(
            "the program in {} is for {actual}, not for {platform}",
            path.display()
        )));
    }
    Ok((Manifest { package, platform, file: unpacked.file, program: unpacked.program }, bytes))
}

fn unusable(path: &Path, error: &dyn std::error::Error) -> ClientError {
    ClientError::Usage(format!("{}: {error}", path.display()))
}
