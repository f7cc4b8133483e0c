//! Parses the URL of a Postgres server.
//!
//! The parser of the Postgres library rejects common options such as `sslrootcert`, and its errors may contain a part
//! of a password. The errors of this parser never contain a value from the URL.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use tokio_postgres::config::{ChannelBinding, Config, TargetSessionAttrs};

/// Time limit for connecting to one address, unless the URL sets another one.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long sent data may stay unacknowledged before the connection is closed.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(30);
/// Idle time after which a keepalive probe is sent.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
/// Interval between keepalive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Number of unanswered probes after which the connection is closed.
const KEEPALIVE_TRIES: u32 = 3;

/// Port of a server whose URL has none.
const DEFAULT_PORT: u16 = 5432;

const ENCODING_HINT: &str = "one of / ? # @ in a user name or password has to be percent-encoded, as in %2F";

/// How a connection to Postgres is protected. The names are those of `sslmode` in a URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::EnumString, strum::IntoStaticStr, strum::VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum PostgresTls {
    /// No encryption.
    Disable,
    /// Encrypted; the server's certificate is not verified. If the URL has `sslrootcert`, this is `VerifyCa`, as in
    /// libpq.
    Require,
    /// Encrypted; the server's certificate must be signed by a trusted CA.
    VerifyCa,
    /// Like `VerifyCa`, and the certificate must match the host name.
    VerifyFull,
}

/// The certificate authorities that are trusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Authorities {
    /// The authorities of the operating system.
    #[default]
    System,
    /// Only the authorities in this PEM file.
    File(PathBuf),
}

/// A server as described by its URL.
#[derive(Clone)]
pub struct Address {
    /// Settings for the Postgres library. TLS is configured separately.
    pub config: Config,
    /// Hosts, ports and database, for display.
    pub display_name: String,
    /// The value of `sslmode`. `allow` and `prefer` count as unset, because they can silently use plain text.
    pub tls: Option<PostgresTls>,
    /// The value of `sslrootcert`.
    pub authorities: Option<Authorities>,
    /// Whether all hosts are Unix sockets or loopback addresses, so that no data leaves the machine.
    pub is_local: bool,
    /// Whether all hosts are Unix sockets, on which Postgres does not support TLS.
    pub is_unix_socket: bool,
}

/// The parts of a URL.
#[derive(Default)]
struct UrlParts {
    hosts: Vec<String>,
    addresses: Vec<IpAddr>,
    ports: Vec<u16>,
    database: Option<String>,
    tls: Option<PostgresTls>,
    authorities: Option<Authorities>,
}

impl Address {
    /// Parses a URL such as `postgres://user:password@host:5432/database?sslmode=verify-full`.
    ///
    /// # Errors
    /// Returns a description of the problem that contains no value of the URL.
    pub fn parse(url: &str) -> Result<Self, String> {
        let schemes = ["postgres://", "postgresql://"];
        let rest = schemes.iter().find_map(|scheme| url.strip_prefix(scheme));
        let rest = rest.ok_or("it starts with neither postgres:// nor postgresql://")?;
        let (authority, rest) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        if rest.contains('@') || url.contains('#') {
            // with an unescaped delimiter in the password, a part of it would be parsed as host, database or option
            return Err(ENCODING_HINT.to_owned());
        }
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let mut config = Config::new();
        config
            .application_name("ampora")
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_user_timeout(UNACKNOWLEDGED_TIMEOUT)
            .keepalives_idle(KEEPALIVE_IDLE)
            .keepalives_interval(KEEPALIVE_INTERVAL)
            .keepalives_retries(KEEPALIVE_TRIES);
        let mut parts = UrlParts::default();
        let hosts = match authority.rsplit_once('@') {
            None => authority,
            Some((user, hosts)) => {
                let (user, password) = user.split_once(':').unwrap_or((user, ""));
                if !user.is_empty() {
                    config.user(decode_text(user, "the user name")?);
                }
                if !password.is_empty() {
                    config.password(percent_decode(password).ok_or(ENCODING_HINT)?);
                }
                hosts
            }
        };
        for host in hosts.split(',').filter(|host| !host.is_empty()) {
            parts.add_host_and_port(host)?;
        }
        let database = decode_text(path.trim_start_matches('/'), "the name of the database")?;
        parts.database = Some(database).filter(|name| !name.is_empty());
        for option in query.split('&').filter(|option| !option.is_empty()) {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            parts.apply_option(&mut config, name, value)?;
        }
        parts.into_address(config)
    }
}

impl UrlParts {
    fn add_host_and_port(&mut self, text: &str) -> Result<(), String> {
        let (host, port) = match text.strip_prefix('[').and_then(|v6| v6.split_once(']')) {
            Some((host, after)) => (host, after.strip_prefix(':').unwrap_or(after)),
            None => text.split_once(':').unwrap_or((text, "")),
        };
        self.hosts.push(decode_text(host, "a host")?);
        self.ports.push(if port.is_empty() { DEFAULT_PORT } else { parse_port(port)? });
        Ok(())
    }

    fn apply_option(&mut self, config: &mut Config, name: &str, value: &str) -> Result<(), String> {
        let value = decode_text(value, "the value of an option")?;
        let invalid = |expected: &str| Err(format!("the option `{name}` has to be {expected}"));
        match name {
            "host" => self.hosts = value.split(',').map(str::to_owned).collect(),
            "port" => self.ports = value.split(',').map(parse_port).collect::<Result<_, _>>()?,
            "hostaddr" => {
                let addresses: Result<_, _> = value.split(',').map(str::parse).collect();
                let Ok(addresses) = addresses else {
                    return invalid("an IP address for each host");
                };
                self.addresses = addresses;
            }
            "user" => {
                config.user(value);
            }
            "password" => {
                config.password(value);
            }
            "dbname" => self.database = Some(value),
            "sslmode" => match value.as_str() {
                // these silently fall back to plain text, so the stricter default applies instead
                "allow" | "prefer" => {}
                mode => match mode.parse() {
                    Ok(tls) => self.tls = Some(tls),
                    Err(_) => return invalid("disable, require, verify-ca or verify-full"),
                },
            },
            "sslrootcert" if value == "system" => self.authorities = Some(Authorities::System),
            "sslrootcert" => self.authorities = Some(Authorities::File(PathBuf::from(value))),
            "application_name" => {
                config.application_name(value);
            }
            "options" => {
                config.options(value);
            }
            "connect_timeout" => match value.parse() {
                Ok(seconds @ 1..) => {
                    config.connect_timeout(Duration::from_secs(seconds));
                }
                Ok(0) | Err(_) => return invalid("a number of seconds from 1 on"),
            },
            "target_session_attrs" => {
                config.target_session_attrs(match value.as_str() {
                    "any" => TargetSessionAttrs::Any,
                    "read-write" | "primary" => TargetSessionAttrs::ReadWrite,
                    "read-only" | "standby" => TargetSessionAttrs::ReadOnly,
                    _ => return invalid("any, read-write or read-only"),
                });
            }
            "channel_binding" => {
                config.channel_binding(match value.as_str() {
                    "disable" => ChannelBinding::Disable,
                    "prefer" => ChannelBinding::Prefer,
                    "require" => ChannelBinding::Require,
                    _ => return invalid("disable, prefer or require"),
                });
            }
            // show the name only if it looks like an option, because other text might be part of a password
            _ if name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_') => {
                return Err(format!("it has the option `{name}`, which is not supported"));
            }
            _ => return Err("it has an unsupported option".to_owned()),
        }
        Ok(())
    }

    fn into_address(self, mut config: Config) -> Result<Address, String> {
        if self.hosts.is_empty() && self.addresses.is_empty() {
            return Err("it names no host".to_owned());
        }
        let count = self.hosts.len().max(self.addresses.len());
        let ports = if self.ports.is_empty() { vec![DEFAULT_PORT] } else { self.ports };
        let host_count_ok = self.hosts.is_empty() || self.hosts.len() == count;
        let address_count_ok = self.addresses.is_empty() || self.addresses.len() == count;
        if !host_count_ok || !address_count_ok || ![1, count].contains(&ports.len()) {
            return Err("the number of ports or addresses differs from the number of hosts".to_owned());
        }
        let mut endpoints = Vec::new();
        for at in 0..count {
            let host = self.hosts.get(at).cloned();
            let host = host.or_else(|| self.addresses.get(at).map(ToString::to_string));
            let port = ports.get(at).unwrap_or(&ports[0]);
            endpoints.push(format!("{}:{port}", host.unwrap_or_default()));
        }
        let mut display_name = endpoints.join(",");
        for host in &self.hosts {
            config.host(host);
        }
        for ip in &self.addresses {
            config.hostaddr(*ip);
        }
        for port in &ports {
            config.port(*port);
        }
        if let Some(database) = &self.database {
            config.dbname(database);
            display_name = format!("{display_name}/{database}");
        }
        let is_unix_socket = self.addresses.is_empty() && self.hosts.iter().all(|host| is_path(host));
        let is_local = if self.addresses.is_empty() {
            self.hosts.iter().all(|host| is_path(host) || is_loopback(host))
        } else {
            self.addresses.iter().all(IpAddr::is_loopback)
        };
        Ok(Address { config, display_name, tls: self.tls, authorities: self.authorities, is_local, is_unix_socket })
    }
}

fn is_path(host: &str) -> bool {
    host.starts_with('/')
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn parse_port(text: &str) -> Result<u16, String> {
    text.parse().map_err(|_| format!("a port is not a number up to 65535, or {ENCODING_HINT}"))
}

fn decode_text(encoded: &str, what: &str) -> Result<String, String> {
    let bytes = percent_decode(encoded).and_then(|bytes| String::from_utf8(bytes).ok());
    bytes.ok_or_else(|| format!("{what} is not percent-encoded UTF-8"))
}

/// Decodes percent-encoding. As in libpq, a plus sign stands for itself.
fn percent_decode(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (code, after) = part.split_at_checked(2)?;
        bytes.extend(hex::decode(code).ok()?);
        bytes.extend(after.as_bytes());
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tokio_postgres::config::Host;

    use super::*;

    fn parse(url: &str) -> Address {
        Address::parse(url).unwrap()
    }

    #[test]
    fn every_part_of_a_url_is_parsed() {
        let address = parse(
            "postgres://am%40x:p%2Fw%3F+s@db.example:5433/hist%20ory?application_name=x&connect_timeout=9\
             &target_session_attrs=read-write&sslmode=verify-ca&sslrootcert=/etc/ca.pem&options=-csearch_path%3Da",
        );
        let config = &address.config;
        assert_eq!(config.get_user(), Some("am@x"));
        assert_eq!(config.get_password(), Some(&b"p/w?+s"[..]));
        assert_eq!(config.get_hosts(), [Host::Tcp("db.example".to_owned())]);
        assert_eq!(config.get_ports(), [5433]);
        assert_eq!(config.get_dbname(), Some("hist ory"));
        assert_eq!(config.get_application_name(), Some("x"));
        assert_eq!(config.get_connect_timeout(), Some(&Duration::from_secs(9)));
        assert_eq!(config.get_options(), Some("-csearch_path=a"));
        assert_eq!(address.tls, Some(PostgresTls::VerifyCa));
        let file = Authorities::File(PathBuf::from("/etc/ca.pem"));
        assert_eq!(address.authorities, Some(file));
        assert_eq!(address.display_name, "db.example:5433/hist ory");
        assert!(!address.is_local && !address.is_unix_socket);
        assert!(!format!("{config:?}").contains("p/w"));
    }

    #[test]
    fn sockets_addresses_and_several_hosts_are_parsed() {
        let socket = parse("postgres:///d?host=/run/pg&port=6432&user=u&password=s");
        assert!(socket.is_unix_socket && socket.is_local);
        let path = Host::Unix(Path::new("/run/pg").to_owned());
        assert_eq!(socket.config.get_hosts(), std::slice::from_ref(&path));
        assert_eq!(socket.display_name, "/run/pg:6432/d");
        assert_eq!(parse("postgres://u@%2Frun%2Fpg/d").config.get_hosts(), [path]);
        // the format of cloud connectors
        assert!(parse("postgres://u:p@/d?host=/cloudsql/a:b").is_unix_socket);
        let two = parse("postgresql://u@a:1,[::1]:2/d");
        assert_eq!(two.config.get_ports(), [1, 2]);
        assert_eq!(two.display_name, "a:1,::1:2/d");
        assert!(!two.is_local);
        assert!(parse("postgres://u@[::1]/d").is_local && parse("postgres://localhost").is_local);
        let named = parse("postgres://db.example/d?hostaddr=127.0.0.1");
        assert!(named.is_local && !named.is_unix_socket);
        assert_eq!(parse("postgres://u@h/d?sslmode=prefer").tls, None);
    }

    #[test]
    fn errors_contain_no_value_of_the_url() {
        for bad in [
            "hunter2",
            "mysql://u:hunter2@h/d",
            "postgres://u:hunter2/x@h/d",
            "postgres://u:1234/hunter2@h/d",
            "postgres://u:1234?hunter2=x@h/d",
            "postgres://u:1234?hunter2@h/d",
            "postgres://u:1234#hunter2@h/d",
            "postgres://u:hunter2%@h/d",
            "postgres://u:hunter2@h:hunter2/d",
            "postgres://u:hunter2@/d",
            "postgres://u:hunter2@h/d?sslmode=hunter2",
            "postgres://u@h/d?HUNTER2=1",
            "postgres://u@h/d?port=hunter2",
            "postgres://u@h/d?hostaddr=hunter2",
            "postgres://u@h/d?connect_timeout=hunter2",
            "postgres://u@h,i/d?hostaddr=1.1.1.1",
        ] {
            let error = Address::parse(bad).err().unwrap_or_else(|| panic!("{bad} is accepted"));
            assert!(!error.to_lowercase().contains("hunter2"), "{error}");
        }
        let error = Address::parse("postgres://u@h/d?gssencmode=disable").err();
        assert!(error.unwrap().contains("`gssencmode`"));
    }
}
