//! `packages.*`: how hosts download their collectors.

use url::Url;

use crate::config::{
    key::section,
    raw::RawValue,
    syntax::{integer, parsed},
};

section! {
    /// The limits and the source of downloads.
    PackagesSection {
        /// Number of this node's agents in each team that download a package at the same time. The others wait for their
        /// turn. As many hosts without a configuration may download beside them.
        concurrent_downloads: u32 = 32 => integer("number", 1..=1_000);
        /// Bytes per second that this node sends for all downloads together, so that they leave room for heartbeats and
        /// for the other nodes.
        bytes_per_second: u64 = 100_000_000 => integer("bytes", 10_000..=100_000_000_000);
        /// URL of a folder from which hosts download the files instead, under the names that `ampora admin packages show`
        /// lists. Hosts send it no token, and verify each file all the same.
        mirror_url: Option<String> => parsed("URL", parse_mirror).or("the nodes");
    }
}

fn parse_mirror(raw: &RawValue) -> Result<String, String> {
    // Every agent learns the URL, so it must not hold a password.
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.username().is_empty()
            && url.password().or(url.query()).or(url.fragment()).is_none()
    };
    let url = Url::parse(raw.text()?).ok().filter(is_plain);
    let url = url.ok_or("expected a URL without a user or a query, such as https://mirror.example.com/collectors")?;
    Ok(url.as_str().trim_end_matches('/').to_owned())
}
