//! Runs the commands of `docs/tutorial.md` in one shell, with the official supervisor and collector.

mod nightly {
    use std::fs;
    use std::time::Duration;

    use ampora_test_kit::{Process, free_port, within};

    use super::super::clients::CollectorVersion;
    use super::super::documented::replace_all;
    use crate::AMPORA;

    const PAGE: &str = include_str!("../../../docs/tutorial.md");

    /// The time that the page promises.
    const DURATION: Duration = Duration::from_secs(25 * 60);

    /// Repeats the function `step` until its output has every line of standard input. Runs of spaces count as one.
    const REPEAT: &str = r#"repeat_step() {
        local expected line
        expected=$(sed 's/^ *//' | tr -s ' ')
        while sleep 2; do
            step 2>&1 < /dev/null | tr -s ' ' > printed.txt
            while read -r line; do grep -qF -- "$line" printed.txt || continue 2; done <<< "$expected"
            return 0
        done
    }
    "#;

    /// Joins the blocks of commands. A block that a block of text follows is repeated, as the page tells its reader.
    fn script(page: &str) -> String {
        let mut script = REPEAT.to_owned();
        let mut blocks = page.split("```").skip(1).step_by(2).peekable();
        while let Some(block) = blocks.next() {
            let Some(commands) = block.strip_prefix("sh\n") else { continue };
            script += &match blocks.peek().and_then(|next| next.strip_prefix("text\n")) {
                Some(text) => format!("step() {{\n{commands}}}\nrepeat_step <<'END'\n{text}END\n"),
                None => commands.to_owned(),
            };
        }
        script + "wait\n"
    }

    #[test]
    fn the_data_gate_rolls_the_broken_version_back_and_a_part_cuts_the_volume() {
        let dir = tempfile::tempdir().unwrap();
        let ports = ["4320", "11400", "11401", "11402", "11499"].map(|port| (port, free_port().to_string()));
        let script = script(&replace_all(PAGE, &ports.each_ref().map(|(old, new)| (*old, new.as_str()))));
        assert!(script.contains("The new revision loses logs"), "{script}");
        fs::write(dir.path().join("tutorial.sh"), script).unwrap();

        let [collector, supervisor] = ["collector", "supervisor"].map(|part| CollectorVersion::Common.build(part));
        let programs = [AMPORA.path().parent().unwrap(), &collector, &supervisor].map(|dir| dir.display().to_string());
        let path = format!("PATH={}:{}", programs.join(":"), std::env::var("PATH").unwrap());
        let opamp = format!("AMPORA_OPAMP__LISTEN=127.0.0.1:{}", ports[0].1);
        let words = ["-i", &path, &opamp, "AMPORA_ADMIN__LISTEN=127.0.0.1:0", "bash", "-ev", "tutorial.sh"];
        let shell = Process::with_children(dir.path(), "tutorial", &words);

        let status = within(DURATION).try_until("the end of the tutorial", || shell.exit_status());
        let printed = fs::read_to_string(dir.path().join("printed.txt")).unwrap_or_default();
        assert!(status.is_ok_and(|status| status.success()), "{}\n{printed}", shell.log());
    }
}
