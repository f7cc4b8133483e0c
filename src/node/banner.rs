//! The startup banner: the node's addresses and a suggested next command.

use ampora_base::config::Config;
use ampora_cluster::identity::RunningNode;

/// Returns the command line for `command`. It includes `--data-dir` unless the node uses the default directory.
fn command_line(config: &Config, command: &str) -> String {
    let data_dir = &config.node.data_dir;
    if *data_dir == Config::default().node.data_dir {
        format!("ampora {command}")
    } else {
        format!("ampora {command} --data-dir {}", data_dir.display())
    }
}

/// Prints the banner to standard output.
pub fn print(running: &RunningNode, config: &Config) {
    let path = &config.opamp.path;
    let scheme_suffix = |is_secure| if is_secure { "s" } else { "" };
    let opamp_suffix = scheme_suffix(config.opamp.tls.is_configured());
    let admin_suffix = scheme_suffix(config.admin.tls.is_configured());
    let data_dir = &config.node.data_dir;
    let admin = config.admin.public_url.clone();
    let admin = admin.unwrap_or_else(|| format!("http{admin_suffix}://{}", running.admin_address));
    let text = format!(
        "ampora {version} · node {node} is ready\n\
         \n\
         agents connect to  ws{opamp_suffix}://{opamp}{path}\n\
         \u{20}                  or http{opamp_suffix}://{opamp}{path}\n\
         dashboard          {admin}/\n\
         API and its docs   {admin}/api/docs\n\
         data directory     {data}\n\
         admin token        {token}\n\
         \n\
         next, in another terminal:\n\
         \u{20} {dashboard}        # opens the dashboard, signed in\n\
         \u{20} {onboard}   # shows how to connect an agent\n",
        version = running.version,
        node = running.node_id,
        opamp = running.opamp_address,
        data = data_dir.display(),
        token = ampora_base::config::admin_token_path(data_dir).display(),
        dashboard = command_line(config, "dashboard"),
        onboard = command_line(config, "agents onboard"),
    );
    // A closed standard output is not an error.
    drop(std::io::Write::write_all(&mut std::io::stdout().lock(), text.as_bytes()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggested_command_includes_custom_data_dir() {
        let mut config = Config::default();
        assert_eq!(command_line(&config, "agents list"), "ampora agents list");
        config.node.data_dir = "d1".into();
        assert_eq!(command_line(&config, "agents list"), "ampora agents list --data-dir d1");
    }
}
