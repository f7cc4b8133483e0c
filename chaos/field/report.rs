//! The results of the tests. Each one is printed immediately, and all of them as a table at the end.

use std::io::{self, Write};

/// A result with its target and whether that was reached.
struct Row {
    question: String,
    response: String,
    aim: String,
    verdict: &'static str,
}

/// All results.
#[derive(Default)]
pub(crate) struct Report {
    rows: Vec<Row>,
    broken: usize,
}

impl Report {
    fn add(&mut self, row: Row) {
        let mark = match row.verdict {
            "" => String::new(),
            verdict => format!(" [{}: {verdict}]", row.aim),
        };
        note(&format!("{}: {}{mark}", row.question, row.response));
        self.rows.push(row);
    }

    /// Adds a measurement.
    pub(crate) fn figure(&mut self, question: &str, response: &str) {
        self.add(Row {
            question: question.to_owned(),
            response: response.to_owned(),
            aim: String::new(),
            verdict: "",
        });
    }

    /// Adds a measurement with a target. A busy machine may miss it.
    pub(crate) fn add_with_target(
        &mut self,
        question: &str,
        response: &str,
        aim: &str,
        reached: bool,
    ) {
        self.add(Row {
            question: question.to_owned(),
            response: response.to_owned(),
            aim: aim.to_owned(),
            verdict: if reached { "reached" } else { "MISSED" },
        });
    }

    /// Adds a requirement that must hold on any machine.
    pub(crate) fn must(&mut self, question: &str, response: &str, aim: &str, holds: bool) {
        self.broken += usize::from(!holds);
        self.add(Row {
            question: question.to_owned(),
            response: response.to_owned(),
            aim: aim.to_owned(),
            verdict: if holds { "holds" } else { "BROKEN" },
        });
    }

    /// Returns the number of violated requirements.
    pub(crate) fn broken(&self) -> usize {
        self.broken
    }

    /// Prints the table.
    pub(crate) fn print(&self) -> io::Result<()> {
        let mut out = io::stdout().lock();
        writeln!(out, "\n| test | result | target | |\n|---|---|---|---|")?;
        for row in &self.rows {
            let Row {
                question,
                response,
                aim,
                verdict,
            } = row;
            writeln!(out, "| {question} | {response} | {aim} | {verdict} |")?;
        }
        Ok(())
    }
}

/// Prints a message about the progress.
pub(crate) fn note(text: &str) {
    // a closed standard error must not prevent the table
    drop(writeln!(io::stderr(), "field: {text}"));
}
