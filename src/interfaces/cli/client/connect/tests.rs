//! Tests of how the URL, token and certificates are resolved.

use std::collections::BTreeMap;

use ampora_base::observability::logs::StderrInfo;

use super::*;
use crate::args::{ClientArgs, SourceArgs};

fn process(environment: &[(&str, &str)]) -> ProcessContext {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    ProcessContext {
        environment: environment.iter().map(owned).collect::<BTreeMap<_, _>>(),
        host_name: None,
        stderr: StderrInfo { is_terminal: false, allows_color: false },
        is_input_terminal: false,
        is_output_terminal: false,
    }
}

fn connection_args(url: Option<&str>, token: Option<&str>, data_dir: &Path, set: &[&str]) -> ConnectionArgs {
    ConnectionArgs {
        client: ClientArgs { url: url.map(str::to_owned), token: token.map(str::to_owned), ..ClientArgs::default() },
        source: SourceArgs {
            config: None,
            data_dir: Some(data_dir.to_owned()),
            set: set.iter().map(|set| (*set).to_owned()).collect(),
        },
    }
}

fn found_token(settings: &ClientSettings) -> (&str, &str) {
    match &settings.token {
        TokenLookup::Found { text, from } => (text.expose(), &from.name),
        TokenLookup::Missing { searched, .. } => panic!("{searched:?}"),
    }
}

fn searched_sources(settings: &ClientSettings) -> &[String] {
    match &settings.token {
        TokenLookup::Missing { searched, .. } => searched,
        TokenLookup::Found { from, .. } => panic!("a token from {from:?}"),
    }
}

fn data_dir_with_token() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("admin.token"), "amp_file\n").unwrap();
    dir
}

#[test]
fn options_override_environment_which_overrides_files() {
    let dir = data_dir_with_token();
    let environment = process(&[("AMPORA_URL", "http://localhost:2"), ("AMPORA_TOKEN", "amp_env")]);
    let explicit = connection_args(Some("http://127.0.0.1:1"), Some("amp_typed"), dir.path(), &[]);
    let settings = find(explicit, &environment).unwrap();
    assert_eq!(settings.url.as_str(), "http://127.0.0.1:1/");
    assert_eq!(found_token(&settings), ("amp_typed", "--token"));

    let settings = find(connection_args(None, None, dir.path(), &[]), &environment).unwrap();
    assert_eq!(settings.url.as_str(), "http://localhost:2/");
    assert_eq!(found_token(&settings), ("amp_env", "AMPORA_TOKEN"));

    let empty_env = process(&[("AMPORA_URL", ""), ("AMPORA_TOKEN", "")]);
    let settings = find(connection_args(None, None, dir.path(), &[]), &empty_env).unwrap();
    assert_eq!(settings.url.as_str(), "http://127.0.0.1:4321/");
    let file = dir.path().join("admin.token").display().to_string();
    assert_eq!(found_token(&settings), ("amp_file", file.as_str()));
}

#[test]
fn local_token_is_not_sent_to_a_remote_node() {
    let dir = data_dir_with_token();
    let remote = connection_args(Some("http://10.0.0.1:4321"), None, dir.path(), &[]);
    let settings = find(remote, &process(&[])).unwrap();
    assert!(searched_sources(&settings)[2].contains("only sent to loopback addresses"));
}

#[test]
fn remote_node_needs_no_local_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let invalid_env = process(&[("AMPORA_NONSENSE__KEY", "1")]);
    let remote = connection_args(Some("http://10.0.0.1:1"), None, dir.path(), &[]);
    assert!(find(remote, &invalid_env).is_ok());
    let with_token = connection_args(Some("http://127.0.0.1:1"), Some("amp_x"), dir.path(), &[]);
    assert!(find(with_token, &invalid_env).is_ok());
    let local_without_token = connection_args(Some("http://127.0.0.1:1"), None, dir.path(), &[]);
    let error = find(local_without_token, &invalid_env).expect_err("the configuration should be invalid");
    assert!(matches!(error, CliError::Config(_)), "{error}");
}

#[test]
fn port_zero_is_resolved_from_node_json() {
    let dir = data_dir_with_token();
    let any_port = || connection_args(None, None, dir.path(), &["admin.listen=127.0.0.1:0"]);
    let error = find(any_port(), &process(&[])).expect_err("the port should be unknown");
    assert!(error.to_string().contains("node.json"), "{error}");
    assert!(error.to_string().contains("ampora serve"), "{error}");
    let node_json = r#"{"admin_address": "127.0.0.1:39001"}"#;
    std::fs::write(dir.path().join("node.json"), node_json).unwrap();
    let settings = find(any_port(), &process(&[])).unwrap();
    assert_eq!(settings.url.as_str(), "http://127.0.0.1:39001/");
}

#[test]
fn system_data_dir_is_the_fallback() {
    let dir = tempfile::tempdir().unwrap();
    let system_dir = dir.path().join("system");
    let default = Config::default().node.data_dir;
    assert_eq!(choose_data_dir(default.clone(), &system_dir), default);
    std::fs::create_dir(&system_dir).unwrap();
    assert_eq!(choose_data_dir(default, &system_dir), system_dir);
    let configured = dir.path().join("mine");
    assert_eq!(choose_data_dir(configured.clone(), &system_dir), configured);
}

#[test]
fn data_dir_without_a_running_node_is_an_error() {
    let dir = data_dir_with_token();
    std::fs::write(dir.path().join("lock"), "1").unwrap();
    let node_json = r#"{"admin_address": "127.0.0.1:39001"}"#;
    std::fs::write(dir.path().join("node.json"), node_json).unwrap();
    let stopped = || connection_args(None, None, dir.path(), &[]);
    let error = find(stopped(), &process(&[])).expect_err("a stopped node should be an error");
    let path = dir.path().display().to_string();
    assert!(error.to_string().starts_with(&format!("no node runs on {path}\n")), "{error}");
    let mut remote = stopped();
    remote.client.url = Some("http://127.0.0.1:39001".to_owned());
    assert!(find(remote, &process(&[])).is_ok());
    let absent = connection_args(None, None, &dir.path().join("absent"), &[]);
    let error = find(absent, &process(&[])).expect_err("a missing directory should be an error");
    assert!(error.to_string().contains("does not exist"), "{error}");
}

#[test]
fn server_is_verified_with_the_ca_file_or_the_local_certificate() {
    let dir = data_dir_with_token();
    let node_json = r#"{"admin_address": "127.0.0.1:39001", "admin_certificate": "/c.pem"}"#;
    std::fs::write(dir.path().join("node.json"), node_json).unwrap();
    let pinned = ServerTrust::Pinned("/c.pem".into());
    let no_env = process(&[]);
    let settings = find(connection_args(None, None, dir.path(), &[]), &no_env).unwrap();
    assert_eq!(settings.url.as_str(), "https://127.0.0.1:39001/");
    assert_eq!((settings.trust, settings.identity), (pinned.clone(), None));
    let explicit = |url| connection_args(Some(url), Some("amp_x"), dir.path(), &[]);
    let trust_of = |connection| find(connection, &no_env).unwrap().trust;
    assert_eq!(trust_of(explicit("https://localhost:39001")), pinned);
    assert_eq!(trust_of(explicit("https://localhost:1")), ServerTrust::System);
    assert_eq!(trust_of(explicit("https://node.example:39001")), ServerTrust::System);

    let env_with_files = process(&[("AMPORA_CA_FILE", "env.pem"), ("AMPORA_CLIENT_CERT", "me.pem")]);
    let settings = find(explicit("https://localhost:39001"), &env_with_files).unwrap();
    assert_eq!(settings.trust, ServerTrust::Authorities("env.pem".into()));
    assert_eq!(settings.identity, Some("me.pem".into()));
    let mut both = explicit("https://node.example");
    both.client.ca_file = Some("typed.pem".into());
    let settings = find(both, &env_with_files).unwrap();
    assert_eq!(settings.trust, ServerTrust::Authorities("typed.pem".into()));
}

#[test]
fn missing_and_invalid_token_files_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let settings = find(connection_args(None, None, dir.path(), &[]), &process(&[])).unwrap();
    assert!(searched_sources(&settings)[2].contains("admin.token: No such file"), "{settings:?}");
    std::fs::write(dir.path().join("admin.token"), "two words\n").unwrap();
    let settings = find(connection_args(None, None, dir.path(), &[]), &process(&[])).unwrap();
    assert!(searched_sources(&settings)[2].ends_with("does not hold a token"), "{settings:?}");
}

#[test]
fn invalid_urls_and_tokens_are_rejected() {
    for bad in [
        "127.0.0.1:4321",
        "localhost:4321",
        "",
        "ftp://localhost",
        "http://user@localhost",
        "http://:secret@localhost",
        "http://localhost?x=1",
        "http://localhost#x",
        "http://",
    ] {
        let error = parse_url(bad, "--url").expect_err(bad);
        assert!(error.is_usage() && error.to_string().starts_with("--url: "), "{error}");
    }
    assert!(!parse_url("http://:secret@h", "--url").unwrap_err().to_string().contains("secret"));
    assert!(parse_url("http://h:1/behind/a/proxy/", "--url").is_ok());
    for bad in ["", "a b", "a\nb", "tokén"] {
        assert!(parse_token(bad, TokenSource::named("--token")).is_err_and(|error| error.is_usage()), "{bad:?}");
    }
}

#[test]
fn a_context_applies_unless_a_node_or_a_token_is_named() {
    let (home, dir) = (tempfile::tempdir().unwrap(), data_dir_with_token());
    let home = ("HOME", home.path().to_str().unwrap());
    let saved = Contexts::update(&process(&[home]), |contexts| {
        for name in ["prod", "test"] {
            let (url, token) = (format!("https://{name}.example"), Some(format!("amp_{name}")));
            contexts.by_name.insert(name.to_owned(), Context { url, token, ..Context::default() });
        }
        contexts.current = Some("prod".to_owned());
        Ok(())
    });
    saved.unwrap();
    let with = |context: Option<&str>, variable| {
        let client = ClientArgs { context: context.map(str::to_owned), ..ClientArgs::default() };
        find(ConnectionArgs { client, ..ConnectionArgs::default() }, &process(&[home, variable]))
    };
    assert_eq!(found_token(&with(None, home).unwrap()), ("amp_prod", "the context prod"));
    assert_eq!(found_token(&with(None, ("AMPORA_CONTEXT", "test")).unwrap()).0, "amp_test");
    let named = with(Some("test"), ("AMPORA_TOKEN", "amp_env")).unwrap();
    assert_eq!((named.url.as_str(), found_token(&named).0), ("https://test.example/", "amp_test"));
    let error = with(Some("other"), home).unwrap_err().to_string();
    assert!(error.contains("there is no context `other`"), "{error}");
    searched_sources(&with(None, ("AMPORA_URL", "https://other.example")).unwrap());
    let local = with(None, ("AMPORA_TOKEN", "amp_env"));
    assert!(!local.is_ok_and(|settings| is_remote(&settings.url)), "a local token must not go to a context");
    let local = find(connection_args(None, None, dir.path(), &[]), &process(&[home])).unwrap();
    assert_eq!(found_token(&local).0, "amp_file");
}

#[test]
fn a_context_is_recorded_as_the_source_of_its_token_or_as_signed_out() {
    let lookup = |token: Option<&str>| {
        let url = "https://prod.example".to_owned();
        let context = Context { url, token: token.map(str::to_owned), ..Context::default() };
        from_context("prod", &context, ClientArgs::default()).unwrap().token
    };
    assert!(matches!(lookup(Some("amp_x")), TokenLookup::Found { from, .. } if from.is_context));
    assert!(matches!(lookup(None), TokenLookup::Missing { cause: MissingToken::SignedOut, .. }));
}
