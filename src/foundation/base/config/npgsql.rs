//! Translates Npgsql connection strings into `postgres.*` keys.
//!
//! Npgsql is the .NET driver for Postgres. Ampora's predecessor was configured with its connection strings, such as
//! `Host=db;Username=ampora;MaxPoolSize=20`.
//!
//! Error messages never include values, which may be secrets.

use url::Url;

/// The settings derived from a connection string.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PostgresSettings {
    pub(super) url: String,
    pub(super) max_pool_size: Option<String>,
    pub(super) tls: Option<&'static str>,
    /// The names of unsupported options.
    pub(super) ignored: Vec<String>,
}

/// Translates a connection string. A URL is returned unchanged.
pub(super) fn translate(text: &str) -> Result<PostgresSettings, String> {
    if text.split_once("://").is_some_and(|(scheme, _)| !scheme.contains('=')) {
        return Ok(PostgresSettings { url: text.to_owned(), max_pool_size: None, tls: None, ignored: Vec::new() });
    }
    let mut url = Url::parse("postgres://localhost").map_err(|error| error.to_string())?;
    let mut translated = PostgresSettings { url: String::new(), max_pool_size: None, tls: None, ignored: Vec::new() };
    let mut has_host = false;
    for (name, value) in parse_options(text)? {
        let invalid = || format!("the option {name} of the connection string has no usable value");
        // `Url` would interpret a percent sign as the start of an escape sequence.
        let escaped = value.replace('%', "%25");
        match normalize(&name).as_str() {
            "host" | "server" => {
                url.set_host(Some(&bracket_ipv6(&value))).map_err(|_| invalid())?;
                has_host = true;
            }
            "port" => {
                let port: u16 = value.parse().map_err(|_| invalid())?;
                url.set_port(Some(port)).map_err(|()| invalid())?;
            }
            "username" | "userid" | "user" => url.set_username(&escaped).map_err(|()| invalid())?,
            "password" => url.set_password(Some(&escaped)).map_err(|()| invalid())?,
            "database" | "db" => url.set_path(&escaped),
            "maxpoolsize" | "maximumpoolsize" => translated.max_pool_size = Some(value),
            "sslmode" => match normalize(&value).as_str() {
                "disable" => translated.tls = Some("disable"),
                "require" => translated.tls = Some("require"),
                "verifyca" => translated.tls = Some("verify-ca"),
                "verifyfull" => translated.tls = Some("verify-full"),
                // "prefer" and "allow" silently fall back to plain text, so keep the stricter
                // default.
                _ => translated.ignored.push(name),
            },
            _ => translated.ignored.push(name),
        }
    }
    if !has_host {
        return Err("the connection string has no Host".to_owned());
    }
    translated.url = url.to_string();
    Ok(translated)
}

/// Converts a name to lower case and keeps only its ASCII letters and digits.
fn normalize(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_lowercase()
}

fn bracket_ipv6(host: &str) -> String {
    if host.contains(':') && !host.starts_with('[') { format!("[{host}]") } else { host.to_owned() }
}

/// Splits `name=value;…`. Values may be in single or double quotes; a quote is escaped by doubling
/// it.
fn parse_options(text: &str) -> Result<Vec<(String, String)>, String> {
    let mut pairs = Vec::new();
    let mut rest = text.trim_start_matches([';', ' ']);
    while !rest.is_empty() {
        let (name, after) = rest
            .split_once('=')
            .ok_or_else(|| "expected a connection string such as Host=db;Username=ampora".to_owned())?;
        let after = after.trim_start();
        let (value, after) = match after.chars().next() {
            Some(quote @ ('"' | '\'')) => parse_quoted(&after[1..], quote)?,
            _ => {
                let (value, after) = after.split_once(';').unwrap_or((after, ""));
                (value.trim().to_owned(), after)
            }
        };
        pairs.push((name.trim().to_owned(), value));
        rest = after.trim_start_matches([';', ' ']);
    }
    Ok(pairs)
}

/// Parses a quoted value. `text` starts after the opening quote. Returns the value and the remaining text.
fn parse_quoted(text: &str, quote: char) -> Result<(String, &str), String> {
    let mut value = String::new();
    let mut rest = text;
    loop {
        let Some((inside, after)) = rest.split_once(quote) else {
            return Err("unterminated quote in the connection string".to_owned());
        };
        value.push_str(inside);
        match after.strip_prefix(quote) {
            Some(after_escape) => {
                value.push(quote);
                rest = after_escape;
            }
            None => return Ok((value, after)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_string_becomes_a_url_a_pool_size_and_a_mode() {
        let translated = translate(
            "Host=db.example;Port=5433;Database=ampora;User ID=am;Password='p@;ss''w';Maximum Pool Size=7;\
             SSL Mode=VerifyFull;Timeout=15;",
        );
        assert_eq!(
            translated.unwrap(),
            PostgresSettings {
                url: "postgres://am:p%40%3Bss'w@db.example:5433/ampora".to_owned(),
                max_pool_size: Some("7".to_owned()),
                tls: Some("verify-full"),
                ignored: vec!["Timeout".to_owned()],
            }
        );
    }

    #[test]
    fn passwords_may_contain_url_syntax() {
        let translated = translate("Host=h;Username=u;Password=a%41://b").unwrap();
        assert_eq!(translated.url, "postgres://u:a%2541%3A%2F%2Fb@h");
    }

    #[test]
    fn urls_are_returned_unchanged() {
        let url = "postgres://u@h/d?x=1";
        assert_eq!(translate(url).unwrap().url, url);
    }

    #[test]
    fn modes_that_fall_back_to_plain_text_are_ignored() {
        let translated = translate("Host=h;SslMode=Prefer").unwrap();
        assert_eq!((translated.tls, translated.ignored), (None, vec!["SslMode".to_owned()]));
    }

    #[test]
    fn errors_do_not_reveal_the_connection_string() {
        for bad in ["secret", "Username=secret", "Host=h;Password='secret", "Host=h;Port=secret"] {
            let error = translate(bad).unwrap_err();
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
