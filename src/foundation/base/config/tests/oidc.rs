//! Tests of `oidc.*`.

use super::*;

const PUBLIC_URL: &str = "admin.public_url=https://ampora.example";

#[test]
fn a_provider_needs_a_protected_url_a_client_and_the_public_url() {
    let file = "oidc: {issuer: 'https://id.example/', client_id: ampora}";
    assert_eq!(loaded(file, &[], &[PUBLIC_URL]).oidc.issuer.unwrap(), "https://id.example/");
    loaded(file, &[], &[PUBLIC_URL, "oidc.issuer=http://127.0.0.1:8080/realms/a"]);
    for (set, expected) in [
        ("admin.public_url=", "needs `admin.public_url`"),
        ("oidc.client_id=", "needs `oidc.client_id`"),
        ("oidc.issuer=", "needs `oidc.issuer`"),
        ("oidc.issuer=http://id.example", "an https URL"),
        ("oidc.issuer=https://id.example?realm=a", "an https URL"),
    ] {
        let errors = problems(file, &[], &[PUBLIC_URL, set]).join("\n");
        assert!(errors.contains(expected), "{set}: {errors}");
    }
}

#[test]
fn the_keys_of_the_predecessor_are_accepted() {
    let file = "Authentication: {Oidc: {Authority: 'https://id.example', ClientId: ampora, RoleClaim: roles}}";
    let Loaded { config, warnings, .. } =
        try_load(file, &[("Authentication__Oidc__ClientSecret", "hunter2")], &[PUBLIC_URL]).unwrap();
    assert_eq!(config.oidc.issuer.unwrap(), "https://id.example");
    assert_eq!(config.oidc.client_id.unwrap(), "ampora");
    assert_eq!(config.oidc.client_secret.unwrap().expose(), "hunter2");
    assert!(warnings.concat().contains("`Authentication:Oidc:RoleClaim` is ignored"), "{warnings:?}");
}

#[test]
fn a_key_that_needs_another_one_is_named() {
    for (key, value, partner) in [
        (
            "oidc.client_secret",
            "a",
            "oidc.issuer=https://a.example oidc.client_id=a admin.public_url=https://b.example",
        ),
        ("admin.proxy_auth", "true", "admin.trusted_proxies=10.0.0.0/8"),
        ("postgres.max_pool_size", "3", "postgres.url=postgres://localhost/a"),
        ("backup.keep", "3", "backup.directory=/a"),
    ] {
        let setting = format!("{key}={value}");
        let warnings = |others: &str| {
            let set = Vec::from_iter(others.split_whitespace().chain([&*setting]));
            try_load("", &[], &set).unwrap().warnings.concat()
        };
        assert!(warnings("").contains(&format!("`{key}` has no effect without")), "{key}");
        assert_eq!(warnings(partner), "");
    }
}
