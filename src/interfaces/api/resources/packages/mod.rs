//! `/packages`: uploads, lists and deletes collector binaries. Every team can use every package.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;

use ampora_api_types::packages::{
    self as rest, DELETE_PACKAGE, LIST_PACKAGES, PUT_PACKAGE_FILE, PackageList, SHOW_PACKAGE, SIGNATURE_HEADER,
};
use ampora_api_types::paging::{NoQuery, PageQuery};
use ampora_fleet::outcome::{PackageRejection, Rejection};
use ampora_fleet::proposal::{DeletePackage, PutPackage};
use ampora_fleet::records::Package;
use ampora_fleet::state::Fleet;
use ampora_ids::NodeId;
use ampora_packages::UploadError;
use ampora_packaging::{Digest, Signature};
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use futures_util::{StreamExt, TryStreamExt};
use http::{HeaderMap, StatusCode};
use serde_json::json;

use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::paging::PageRequest;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{ADMIN, Route, VIEWER};

const NO_EXAMPLE: &str = "";

pub(super) const RESOURCE: Resource = Resource {
    tag: "packages",
    text: "The collectors that groups can give their hosts.",
    routes_open_to_teams: &[reads],
    routes_denied_to_teams: &[writes],
    parameters: &[
        PathParameter { example: "otelcol-contrib", ..PathParameter::NAME },
        PathParameter::opaque("{version}", "A semantic version.", "0.164.0"),
        PathParameter {
            path_suffix: "{platform}",
            text: "The operating system and the architecture, under the names that Go has for them.",
            example: "linux-amd64",
            schema: || json!({"type": "string", "pattern": "^[a-z0-9]+-[a-z0-9]+$"}),
        },
    ],
};

fn reads() -> Vec<Route> {
    vec![
        Route::new(LIST_PACKAGES, VIEWER, list).returns(200, "A page of results"),
        Route::new(SHOW_PACKAGE, VIEWER, show).returns(200, "The package").errors(&[Code::PackageNotFound]),
    ]
}

fn writes() -> Vec<Route> {
    vec![
        Route::write(PUT_PACKAGE_FILE, ADMIN, put)
            .description(
                "The body is a tar.gz with one program, or that program, of at most 1 GiB. The call succeeds once a \
                 majority of the nodes has the file. The same file can be sent again, to restore it or to add a signature.",
            )
            .header(SIGNATURE_HEADER)
            .text_body("application/octet-stream", NO_EXAMPLE)
            .returns(200, "The package, which had this file")
            .returns(201, "The package with the new file")
            .errors(&[Code::PackageDiffers, Code::PackageInvalid, Code::PackageNotStored, Code::ValidationFailed]),
        Route::write(DELETE_PACKAGE, ADMIN, delete)
            .returns(204, "The resource was deleted")
            .errors(&[Code::PackageInUse, Code::PackageNotFound]),
    ]
}

/// The nodes that have each file; `None` if the caller may not know.
type Holders = Option<BTreeMap<Digest, Vec<NodeId>>>;

async fn holders(api: &Api) -> Holders {
    Some(api.backend.packages()?.holders().await)
}

async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<PageQuery>,
) -> Result<Json<PackageList>, Problem> {
    let view = api.backend.view();
    let page = PageRequest::new(LIST_PACKAGES.signature.path, query.limit.as_deref(), &[])?;
    let after: Option<String> = page.after(query.r#continue.as_deref())?;
    let (packages, r#continue) =
        page.take(view.fleet.packages(after.as_deref()), |package| package.id.as_bytes().to_vec());
    let holders = if packages.is_empty() { None } else { holders(&api).await };
    let items = packages.iter().map(|package| describe(&view.fleet, package, &holders)).collect();
    Ok(Json(PackageList { applied_index: view.applied_index, r#continue, items }))
}

async fn show(
    State(api): State<Api>,
    PathParams((name, version)): PathParams<(String, String)>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
) -> Result<Json<rest::Package>, Problem> {
    find(&api, &format!("{name}@{version}")).await
}

async fn put(
    State(api): State<Api>,
    PathParams((name, version, platform)): PathParams<(String, String, String)>,
    request: Request,
) -> Result<(StatusCode, Json<rest::Package>), Problem> {
    let (parts, body) = request.into_parts();
    let id = format!("{name}@{version}");
    let signature = read_signature(&parts.headers, &id, &platform)?;
    // The file is streamed, so its signature replaces it in the digest that is stored with the idempotency key.
    let without_file = Request::from_parts(parts, Body::from(signature.to_string()));
    let write = WriteRequest::receive(without_file, &api, usize::MAX).await?;
    let before = api.backend.view().fleet;
    before.check_upload(&signature)?;
    let had_file =
        before.package(&id).is_some_and(|package| package.files.iter().any(|file| *file.platform == platform));
    drop(before);
    let store = api.backend.packages().ok_or(UploadError::Busy).map_err(upload_problem)?;
    let chunks = body.into_data_stream().map_err(io::Error::other).boxed();
    store.upload(&signature, chunks).await.map_err(upload_problem)?;
    write.propose(&api, PutPackage { signature: signature.to_string().into() }).await?;
    Ok((if had_file { StatusCode::OK } else { StatusCode::CREATED }, find(&api, &id).await?))
}

async fn delete(
    State(api): State<Api>,
    PathParams((name, version)): PathParams<(String, String)>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    write.propose(&api, DeletePackage { id: format!("{name}@{version}").into() }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Reads the signature of an upload, which must be for this package and platform.
fn read_signature(headers: &HeaderMap, id: &str, platform: &str) -> Result<Signature, Problem> {
    let invalid = |detail: String| Problem::at(Code::PackageInvalid, "/headers/ampora-signature", detail);
    let text = headers.get(SIGNATURE_HEADER).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let signature: Signature = text.parse().map_err(|error| invalid(format!("{SIGNATURE_HEADER}: {error}")))?;
    let signed = signature.manifest.package.to_string();
    let signed_platform = signature.manifest.platform.as_str();
    if (&*signed, signed_platform) == (id, platform) {
        Ok(signature)
    } else {
        Err(invalid(format!("the signature is one of {signed} for {signed_platform}, which the path does not name")))
    }
}

fn upload_problem(error: UploadError) -> Problem {
    let code = match error {
        UploadError::Invalid(_) => Code::PackageInvalid,
        UploadError::Busy => Code::Overloaded,
        UploadError::NoSpace(_) | UploadError::NoMajority(_) | UploadError::Disk(_) => Code::PackageNotStored,
    };
    Problem::new(code, error)
}

async fn find(api: &Api, id: &str) -> Result<Json<rest::Package>, Problem> {
    let fleet = api.backend.view().fleet;
    let package = fleet.package(id).ok_or_else(|| Rejection::from(PackageRejection::Unknown(id.into())))?;
    Ok(Json(describe(&fleet, package, &holders(api).await)))
}

fn describe(fleet: &Fleet, package: &Package, holders: &Holders) -> rest::Package {
    let files = package.files.iter().map(|file| {
        let sha256 = Digest(file.sha256);
        let signatures = file.signatures.iter().flat_map(|signature| signature.parse::<Signature>());
        rest::PackageFile {
            platform: file.platform.clone(),
            name: file.name.clone(),
            size: file.size,
            sha256: sha256.to_string(),
            signers: signatures.map(|signature| signature.key.to_string()).collect(),
            nodes: holders.as_ref().map(|all| all.get(&sha256).into_iter().flatten().map(|node| node.0).collect()),
            created_at: rfc3339(file.added_at),
            created_by: file.added_by.clone(),
        }
    });
    let (name, version) = package.id.split_once('@').unwrap_or_default();
    let groups = fleet.groups_with_package(&package.id).map(|group| group.name.clone()).collect();
    rest::Package { name: name.to_owned(), version: version.to_owned(), files: files.collect(), groups }
}
