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
