//! Q. Packages: not supported yet.

use crate::row::{Row, open};

const PACKAGES: &str = "packages are not offered, and 0x8 is not announced";

pub(crate) const ROWS: &[Row] = &[
    open!(216, "MUST", "Packages are offered only to agents that accept them.", PACKAGES),
    open!(217, "MUST", "The hash of all packages is always set.", PACKAGES),
    open!(218, "MUST", "Hashes do not collide in practice.", PACKAGES),
    open!(219, "must", "The hash of all packages covers only the remotely managed packages.", PACKAGES),
    open!(220, "SHOULD", "The hash of a package covers its fields and its file.", PACKAGES),
    open!(221, "must", "The content hash is SHA-256 of the file.", PACKAGES),
    open!(222, "SHOULD", "The packages are offered if the reported hash differs from their hash.", PACKAGES),
    open!(223, "derived", "An equal hash does not mean that the packages are installed.", PACKAGES),
    open!(224, "derived", "A failed installation is retried only after a new offer.", PACKAGES),
    open!(225, "SHOULD", "An offer contains all packages, because agents delete missing ones.", PACKAGES),
    open!(
        226,
        "derived",
        "An offer with a hash but without packages removes all packages. Without an offer, nothing changes.",
        PACKAGES
    ),
    open!(227, "must", "A package has one file and is top-level or an add-on.", PACKAGES),
    open!(228, "derived", "All statuses are shown, and unknown enum values are tolerated.", PACKAGES),
    open!(229, "derived", "An error that does not belong to a package is shown.", PACKAGES),
    open!(230, "derived", "The key identifies a package, regardless of its name field.", PACKAGES),
    open!(231, "must", "A plain GET of a download URL is answered with 200 and a content length.", PACKAGES),
    open!(232, "SHOULD", "Downloads support ranges.", PACKAGES),
    open!(233, "should", "The headers in the offer authorize the download.", PACKAGES),
    open!(234, "derived", "Downloads are not compressed in transit.", PACKAGES),
    open!(235, "derived", "URLs stay valid, and signing them does not change hashes.", PACKAGES),
    open!(236, "recommended", "Signatures are forwarded. The signing key is not on the server.", PACKAGES),
    open!(237, "derived", "Downloads do not affect connections of agents.", PACKAGES),
    open!(238, "derived", "AcceptsPackagesStatus is announced while statuses are processed.", PACKAGES),
];
