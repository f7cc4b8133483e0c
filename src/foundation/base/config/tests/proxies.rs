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

#[test]
fn trusted_proxies_are_networks_or_single_addresses() {
    let config = loaded("admin: {trusted_proxies: [10.1.0.0/8, 192.0.2.7, '2001:db8::/32']}", &[], &[]);
    let networks: Vec<String> = config.admin.trusted_proxies.iter().map(ToString::to_string).collect();
    assert_eq!(networks, ["10.1.0.0/8", "192.0.2.7/32", "2001:db8::/32"]);
    for bad in ["10.0.0.0/33", "10.0.0/8", "2001:db8::/129", "example.com", "10.0.0.0/-1", "010.0.0.0/8"] {
        let errors = problems("", &[], &[&format!("admin.trusted_proxies={bad}")]);
        assert!(errors[0].ends_with(&format!("expected a network such as 10.0.0.0/8, found `{bad}`")), "{errors:?}");
    }
}
