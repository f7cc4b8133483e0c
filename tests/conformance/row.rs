//! A row of the conformance checklist: a requirement, its strength (such as MUST or SHOULD), and the test that proves
//! it.

use std::fs;
use std::path::Path;

/// A requirement for servers.
pub(crate) struct Row {
    /// The number in the checklist.
    pub(crate) id: u16,
    /// The keyword of the specification, or `derived` if the requirement follows from the protocol or from the
    /// behaviour of clients.
    pub(crate) strength: &'static str,
    /// The requirement in one sentence.
    pub(crate) text: &'static str,
    /// The test that proves the requirement, or the reason why there is none.
    pub(crate) proof: Proof,
}

impl Row {
    /// Returns a copy of the row.
    pub(crate) fn duplicate(&self) -> Row {
        Row { ..*self }
    }
}

/// The proof of a row.
#[derive(Clone, Copy)]
pub(crate) enum Proof {
    /// A test of this suite.
    Test {
        /// The name, which starts with the number of the row.
        name: &'static str,
        /// The test function. It panics if the requirement is not met.
        run: fn(),
    },
    /// Tests of other rows or of another suite.
    Elsewhere {
        /// The path of the file from the root of the repository.
        file: &'static str,
        /// The names of the test functions, each with its module if a macro generates that module.
        names: &'static [&'static str],
    },
    /// There is no proof yet, for this reason.
    Open(&'static str),
}

/// Creates a row with its test: `row!(22, "derived", "…", c_022_full_duplex)`.
macro_rules! row {
    ($id:literal, $strength:literal, $text:literal, $test:ident) => {
        $crate::row::Row {
            id: $id,
            strength: $strength,
            text: $text,
            proof: $crate::row::Proof::Test { name: stringify!($test), run: $test },
        }
    };
}

/// Creates a row without a test: `open!(7, "derived", "…", TLS)`.
macro_rules! open {
    ($id:literal, $strength:literal, $text:literal, $reason:expr) => {
        $crate::row::Row { id: $id, strength: $strength, text: $text, proof: $crate::row::Proof::Open($reason) }
    };
}

/// Creates a row that other tests cover: `elsewhere!(320, "derived", "…", "tests/system/interop/libraries.rs",
/// ["python_http::receives_configurations"])`.
macro_rules! elsewhere {
    ($id:literal, $strength:literal, $text:literal, $file:literal, [$($name:literal),+]) => {
        $crate::row::Row {
            id: $id,
            strength: $strength,
            text: $text,
            proof: $crate::row::Proof::Elsewhere {
                file: $file,
                names: &[$($name),+],
            },
        }
    };
}

pub(crate) use {elsewhere, open, row};

/// Number of rows in the checklist.
pub(crate) const ROWS: u16 = 326;

/// The groups of the checklist: letter, first row and name.
pub(crate) const GROUPS: [(char, u16, &str); 26] = [
    ('A', 1, "Endpoint and transport selection"),
    ('B', 10, "WebSocket framing and exchange"),
    ('C', 29, "WebSocket size limits"),
    ('D', 36, "Plain HTTP"),
    ('E', 55, "Plain HTTP size limits"),
    ('F', 61, "Identity"),
    ('G', 73, "Capabilities"),
    ('H', 83, "Replies"),
    ('I', 91, "Compressed status and sequence numbers"),
    ('J', 106, "Status kept and shown"),
    ('K', 118, "Remote configuration"),
    ('L', 143, "Connection settings"),
    ('M', 163, "Credentials of the connection to us"),
    ('N', 180, "Certificate requests of agents"),
    ('O', 197, "Own telemetry of agents"),
    ('P', 205, "Heartbeat and liveness"),
    ('Q', 216, "Packages"),
    ('R', 239, "Commands"),
    ('S', 245, "Custom messages"),
    ('T', 255, "Available components"),
    ('U', 262, "Life of a connection"),
    ('V', 282, "Authentication"),
    ('W', 291, "Bad requests and repetitions"),
    ('X', 300, "Overload"),
    ('Y', 313, "Forward compatibility"),
    ('Z', 321, "Security"),
];

/// Checks that every row of the checklist exists once and in order, that the names of tests contain the number of
/// their row, and that whatever a row names elsewhere is a test.
pub(crate) fn check(rows: &[Row]) {
    let ids: Vec<u16> = rows.iter().map(|row| row.id).collect();
    assert_eq!(ids, (1..=ROWS).collect::<Vec<_>>(), "rows of the checklist");
    for row in rows {
        match row.proof {
            Proof::Test { name, .. } => {
                let prefix = format!("c_{:03}_", row.id);
                assert!(name.starts_with(&prefix), "{name} should contain ID {}", row.id);
            }
            Proof::Elsewhere { file, names } => {
                let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
                let text = fs::read_to_string(path).unwrap();
                for name in names {
                    assert!(has_test(&text, name, rows), "C-{:03}: {file} has no test {name}", row.id);
                }
            }
            Proof::Open(_) => {}
        }
    }
}

/// Returns whether `source` defines `path` as the test of a row, or as a function that `cargo test` runs.
fn has_test(source: &str, path: &str, rows: &[Row]) -> bool {
    let (module, function) = path.rsplit_once("::").map_or((None, path), |(module, it)| (Some(module), it));
    let Some((before, _)) = source.split_once(&format!("fn {function}()")) else {
        return false;
    };
    // The last line is the beginning of the signature.
    let earlier_lines = before.rsplit('\n').skip(1).map(str::trim);
    let attributes: Vec<_> = earlier_lines.take_while(|line| line.starts_with("#[")).collect();
    let has = |attribute: &str| attributes.iter().any(|line| line.starts_with(attribute));
    let is_run = has("#[test]") || has("#[tokio::test");
    let proves_row = rows.iter().any(|row| matches!(row.proof, Proof::Test { name, .. } if name == path));
    proves_row || is_run && module.is_none_or(|module| source.contains(&format!(" {module}: ")))
}
