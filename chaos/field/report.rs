//! Collects the results of the tests. Each result is printed immediately, and all of them as a table at the end.

use std::io::{self, Write};

/// A result with its target and whether the target was reached.
struct Row {
    test: String,
    result: String,
    target: String,
    verdict: &'static str,
}

/// All results.
#[derive(Default)]
pub(crate) struct Report {
    rows: Vec<Row>,
    violations: usize,
}

impl Report {
    fn add(&mut self, row: Row) {
        let mark = match row.verdict {
            "" => String::new(),
            verdict => format!(" [{}: {verdict}]", row.target),
        };
        note(&format!("{}: {}{mark}", row.test, row.result));
        self.rows.push(row);
    }

    /// Adds a measurement.
    pub(crate) fn record(&mut self, test: &str, result: &str) {
        self.add(Row { test: test.to_owned(), result: result.to_owned(), target: String::new(), verdict: "" });
    }

    /// Adds a measurement with a target. Missing the target does not fail the run, because a busy machine may be too
    /// slow.
    pub(crate) fn add_with_target(&mut self, test: &str, result: &str, target: &str, reached: bool) {
        self.add(Row {
            test: test.to_owned(),
            result: result.to_owned(),
            target: target.to_owned(),
            verdict: if reached { "reached" } else { "MISSED" },
        });
    }

    /// Adds a requirement that must hold on any machine.
    pub(crate) fn require(&mut self, test: &str, result: &str, target: &str, holds: bool) {
        self.violations += usize::from(!holds);
        self.add(Row {
            test: test.to_owned(),
            result: result.to_owned(),
            target: target.to_owned(),
            verdict: if holds { "holds" } else { "BROKEN" },
        });
    }

    /// Returns the number of violated requirements.
    pub(crate) fn violations(&self) -> usize {
        self.violations
    }

    /// Prints the table.
    pub(crate) fn print(&self) -> io::Result<()> {
        let mut out = io::stdout().lock();
        writeln!(out, "\n| test | result | target | |\n|---|---|---|---|")?;
        for row in &self.rows {
            let Row { test, result, target, verdict } = row;
            writeln!(out, "| {test} | {result} | {target} | {verdict} |")?;
        }
        Ok(())
    }
}

/// Prints a message about the progress.
pub(crate) fn note(text: &str) {
    // a closed standard error must not prevent the table from being printed
    drop(writeln!(io::stderr(), "field: {text}"));
}
