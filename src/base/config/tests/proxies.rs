//! Tests of the settings that a node behind a proxy requires.

use super::*;

#[test]
fn trusted_proxies_require_explicit_auth() {
    let proxies = "opamp.trusted_proxies=127.0.0.1";
    let errors = problems("", &[], &[proxies]).join("\n");
    assert!(errors.contains("set `opamp.auth`"), "{errors}");
    for auth in ["opamp.auth=open", "opamp.auth=token"] {
        loaded("", &[], &[proxies, auth]);
    }
    let errors = problems("", &[], &["admin.hosts=https://ampora.example.com"]).join("\n");
    assert!(errors.contains("without scheme and port"), "{errors}");
}
