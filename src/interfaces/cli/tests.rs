//! Tests of argument parsing and help texts.

use clap::{CommandFactory, Parser};

use super::*;

/// For commands that must not start a node.
struct NoServer;

impl Server for NoServer {
    fn serve(&self, _: Sources, _: StderrInfo) -> Result<(), CliError> {
        panic!("the command started a node");
    }

    fn run_node(
        &self,
        _: Config,
        _: oneshot::Sender<(SocketAddr, SocketAddr)>,
    ) -> LocalBoxFuture<'_, Result<(), CliError>> {
        panic!("the command started a node");
    }
}

/// Returns a process with these variables and without a terminal.
pub(crate) fn process_with(variables: &[(&str, &str)]) -> ProcessContext {
    ProcessContext {
        environment: variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        host_name: None,
        stderr: StderrInfo { is_terminal: false, allows_color: false },
        is_input_terminal: false,
        is_output_terminal: false,
    }
}

#[test]
fn argument_definitions_are_consistent() {
    Cli::command().debug_assert();
}

fn is_shown(command: &clap::Command) -> bool {
    command.get_name() != "help"
}

/// Returns what a command line with `--help` or `--help-all` prints.
fn help_text(line: &str) -> String {
    let words = ["ampora"].into_iter().chain(line.split(' '));
    let help = help::command(line.ends_with("--help-all")).try_get_matches_from(words).unwrap_err();
    assert_eq!(help.kind(), clap::error::ErrorKind::DisplayHelp, "{help}");
    help.to_string()
}

#[test]
fn the_help_is_short_and_help_all_has_every_command() {
    let commands = |text: String| {
        let lines = text.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let mut names: Vec<_> = lines.filter(|it| it.starts_with(char::is_alphabetic)).map(str::to_owned).collect();
        names.sort();
        names
    };
    assert!((10..=20).contains(&commands(help_text("--help")).len()));
    let root = Cli::command();
    let mut all: Vec<_> = root.get_subcommands().filter(|it| is_shown(it)).map(clap::Command::get_name).collect();
    all.sort_unstable();
    assert_eq!(commands(help_text("--help-all")), all);
    let put = help_text("groups put --help");
    let options = put.lines().filter(|line| line.starts_with(' ') && line.trim_start().starts_with('-'));
    assert!((10..=16).contains(&options.count()), "{put}");
}

#[test]
fn completions_offer_nested_commands_and_rare_options() {
    let mut script = Vec::new();
    clap_complete::generate(clap_complete::Shell::Bash, &mut Cli::command(), "ampora", &mut script);
    let script = String::from_utf8(script).unwrap();
    for word in ["timeline", "retry", "role-bindings", "--observe", "--silence-after", "--skip-plan"] {
        assert!(script.contains(word), "{word}");
    }
}

#[test]
fn no_command_or_option_is_hidden_or_has_an_alias() {
    fn check(command: &clap::Command) {
        let name = command.get_name();
        assert!(!command.is_hide_set() && command.get_all_aliases().next().is_none(), "{name}");
        for arg in command.get_arguments() {
            assert!(!arg.is_hide_set() && arg.get_all_aliases().is_none(), "{name}: {}", arg.get_id());
        }
        command.get_subcommands().for_each(check);
    }
    check(&Cli::command());
}

/// Keeps one snapshot for each command, with the help texts of its subcommands.
#[test]
fn help_texts() {
    fn help_of(command: &mut clap::Command) -> String {
        let help = command.render_long_help();
        let own = format!("$ {} --help\n{help}\n", command.get_bin_name().unwrap());
        own + &command.get_subcommands_mut().filter(|command| is_shown(command)).map(help_of).collect::<String>()
    }
    let mut root = help::command(false);
    insta::assert_snapshot!("help", [help_text("--help"), help_text("groups put --help")].join("\n"));
    insta::assert_snapshot!("help_all", [help_text("--help-all"), help_text("groups put --help-all")].join("\n"));
    for command in root.get_subcommands_mut().filter(|command| is_shown(command)) {
        insta::assert_snapshot!(format!("help_{}", command.get_name()), help_of(command));
    }
}

#[test]
fn connection_options_are_hidden_in_the_help_of_client_commands() {
    assert!(help_text("serve --help").contains("--data-dir <DIR>"));
    for command in ["", "status ", "agents ", "agents list ", "groups put ", "admin tokens list "] {
        let text = help_text(&format!("{command}--help"));
        assert!(!text.contains("--client-cert") && text.contains("--help-all"), "{text}");
        assert!(help_text(&format!("{command}--help-all")).contains("--client-cert"));
    }
    assert!(help_text("groups put --help").contains("--config <NAME[@V]>"));
}

#[test]
fn serve_takes_its_sources_from_flags() {
    let argv = ["ampora", "serve", "--config", "a.yaml", "--data-dir", "d", "--set", "node.id=1", "--set", "a=b"];
    let Ok(Cli { command: Command::Serve(args), .. }) = Cli::try_parse_from(argv) else {
        panic!("expected `serve`");
    };
    let process = ProcessContext {
        environment: BTreeMap::from([("AMPORA_NODE__ID".to_owned(), "2".to_owned())]),
        host_name: Some("host".to_owned()),
        stderr: StderrInfo { is_terminal: false, allows_color: false },
        is_input_terminal: false,
        is_output_terminal: false,
    };
    let sources = sources(args.source, &process);
    assert_eq!(sources.file.as_deref(), Some("a.yaml".as_ref()));
    assert_eq!(sources.data_dir.as_deref(), Some("d".as_ref()));
    assert_eq!(sources.set, ["node.id=1", "a=b"]);
    assert_eq!(sources.environment, process.environment);
}

#[test]
fn usage_errors_exit_with_code_two() {
    for argv in [&["ampora"][..], &["ampora", "nonsense"], &["ampora", "serve", "--nonsense"]] {
        let error = Cli::try_parse_from(argv).expect_err("the arguments should be rejected");
        assert_eq!(error.exit_code(), 2, "{argv:?}");
    }
}

#[test]
fn check_config_output_includes_notes_and_can_be_loaded() {
    let set = vec!["opamp.heartbeat_interval_seconds=90".to_owned(), "node.data_dir=/d".to_owned()];
    let loaded = config::load(&Sources { set, ..Sources::default() }).unwrap();
    let text = format_loaded_config(&loaded);
    assert!(
        text.contains("# note: `opamp.heartbeat_window_seconds` is 90, not longer than the interval of 90 seconds"),
        "{text}"
    );
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.yaml");
    std::fs::write(&path, &text).unwrap();
    let reloaded = config::load(&Sources { file: Some(path), ..Sources::default() });
    assert_eq!(reloaded.unwrap().config, loaded.config);
}

/// Runs a command that must fail, and returns its exit code followed by its error message.
fn exit_code_and_error(argv: &[&str]) -> String {
    let words = [&["ampora"], argv].concat();
    let cli = Cli::try_parse_from(words).unwrap();
    let error = run(cli, &process_with(&[]), &NoServer).expect_err("the command should fail");
    format!("{:?} {error}", error.exit_code())
}

#[test]
fn connection_options_may_precede_or_follow_the_subcommand() {
    for argv in [
        &["--url", "x", "--set", "a=1", "agents", "list"][..],
        &["agents", "--url", "x", "--set", "a=1", "list"],
        &["agents", "list", "--url", "x", "--set", "a=1"],
        &["--url", "y", "agents", "list", "--url", "x"],
        &["status", "--url", "x"],
        &["--url", "x", "status"],
    ] {
        let text = exit_code_and_error(argv);
        assert!(text.starts_with(&format!("{:?} --url: ", ExitCode::from(2))), "{text}");
        assert!(text.contains("`x`"), "{text}");
    }
}

#[test]
fn offline_commands_reject_connection_options() {
    for argv in [
        &["--url", "x", "serve", "--check"][..],
        &["-o", "json", "cluster", "migrate"],
        &["agents", "simulate", "--url", "x"],
    ] {
        let text = exit_code_and_error(argv);
        assert!(text.starts_with(&format!("{:?} ", ExitCode::from(2))), "{text}");
    }
    for argv in [&["ampora", "serve", "--check", "--url", "x"][..], &["ampora", "serve", "-o", "json"]] {
        assert_eq!(Cli::try_parse_from(argv).expect_err("the option should be rejected").exit_code(), 2);
    }
}

#[test]
fn config_option_names_a_file_except_in_groups_put() {
    let missing = "/nowhere/ampora.yaml";
    for argv in [
        &["agents", "list", "--config", missing][..],
        &["groups", "list", "--config", missing],
        &["groups", "show", "g", "--config", missing],
        &["groups", "delete", "g", "--config", missing],
        &["groups", "--config", missing, "put", "g", "--config", "edge@1"],
        &["--config", missing, "groups", "put", "g", "--config", "edge@1"],
    ] {
        let text = exit_code_and_error(argv);
        assert!(text.starts_with(&format!("{:?} ", ExitCode::from(2))), "{argv:?} {text}");
        assert!(text.contains(missing), "{argv:?} {text}");
    }
    let argv = ["ampora", "groups", "put", "g", "--config", missing];
    assert_eq!(Cli::try_parse_from(argv).unwrap_err().kind(), clap::error::ErrorKind::ValueValidation);
}
