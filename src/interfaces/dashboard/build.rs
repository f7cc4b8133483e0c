//! Builds `web/` with npm and generates the file list for `lib.rs`. Nothing is written to the source tree.
//!
//! All builds in one target directory share the installed packages and the result, keyed by the hash of their
//! inputs. `AMPORA_DASHBOARD=skip` builds without the dashboard; `AMPORA_DASHBOARD=require` fails without Node.js.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::{env, fs, io};

/// The inputs of `npm ci`.
const MANIFESTS: &[&str] = &[".npmrc", "package.json", "package-lock.json"];

/// The other inputs of the build.
const SOURCES: &[&str] = &["index.html", "public", "src", "tsconfig.json", "vite.config.ts"];

/// The oldest version of Node.js that Vite supports.
const NODE_MIN: (u32, u32) = (20, 19);

fn main() -> ExitCode {
    let Err(error) = run() else {
        return ExitCode::SUCCESS;
    };
    println!("cargo::error=cannot build the dashboard: {error}; AMPORA_DASHBOARD=skip builds without it");
    ExitCode::FAILURE
}

fn run() -> io::Result<()> {
    println!("cargo::rerun-if-env-changed=AMPORA_DASHBOARD");
    let out = env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("OUT_DIR is not set"))?;
    let out = PathBuf::from(out);
    let mode = env::var_os("AMPORA_DASHBOARD").unwrap_or_default();
    let requirement = format!("it needs npm and Node.js {}.{} or later", NODE_MIN.0, NODE_MIN.1);
    let entries = match mode.to_str() {
        Some("skip") => String::new(),
        Some("" | "require") if has_node_and_npm() => build(&out)?,
        Some("require") => return Err(io::Error::other(requirement)),
        Some("") => {
            println!("cargo::warning=building without the dashboard: {requirement}");
            String::new()
        }
        _ => {
            return Err(io::Error::other("AMPORA_DASHBOARD must be `skip` or `require`"));
        }
    };
    fs::write(out.join("files.rs"), format!("&[{entries}]"))
}

fn has_node_and_npm() -> bool {
    let version = |program| {
        let output = Command::new(program).arg("--version").output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        let mut numbers = text.trim_start_matches('v').split('.');
        Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
    };
    version("node") >= Some(NODE_MIN) && version("npm").is_some()
}

/// Builds the dashboard, copies it to `out`, and returns the entries of `FILES` as Rust code.
fn build(out: &Path) -> io::Result<String> {
    let is_target_dir = |dir: &&Path| dir.join(".rustc_info.json").is_file() || dir.join("CACHEDIR.TAG").is_file();
    let work_dir = out.ancestors().find(is_target_dir).unwrap_or(out).join("dashboard");
    fs::create_dir_all(&work_dir)?;
    let lock = fs::File::create(work_dir.join("lock"))?;
    lock.lock()?;

    let mut hasher = DefaultHasher::new();
    copy_and_hash(MANIFESTS, &work_dir, &mut hasher)?;
    let install_args = ["ci", "--ignore-scripts", "--include=dev", "--prefer-offline"];
    run_npm(&install_args, &work_dir, "node_modules", hasher.finish())?;
    copy_and_hash(SOURCES, &work_dir, &mut hasher)?;
    run_npm(&["run", "build"], &work_dir, "dist", hasher.finish())?;

    let dist = work_dir.join("dist");
    let mut entries = String::new();
    for (number, file) in list_files(&dist, Path::new(""))?.iter().enumerate() {
        if let Some(path) = file.to_str().and_then(|path| path.strip_suffix(".gz")) {
            fs::copy(dist.join(file), out.join(format!("{number}.gz")))?;
            entries.push_str(&format!("(\"/{path}\", include_bytes!(\"{number}.gz\")),\n"));
        }
    }
    Ok(entries)
}

/// Copies files and directories from `web/` to `work_dir`, and hashes their names and contents.
fn copy_and_hash(inputs: &[&str], work_dir: &Path, hasher: &mut DefaultHasher) -> io::Result<()> {
    let web = Path::new("web");
    for input in inputs {
        println!("cargo::rerun-if-changed=web/{input}");
        if work_dir.join(input).is_dir() {
            fs::remove_dir_all(work_dir.join(input))?;
        }
        for file in list_files(web, Path::new(input))? {
            let content = fs::read(web.join(&file))?;
            (&file, &content).hash(hasher);
            let copy = work_dir.join(file);
            fs::create_dir_all(copy.parent().unwrap_or(work_dir))?;
            fs::write(copy, content)?;
        }
    }
    Ok(())
}

/// Runs npm to create the directory `output`, unless it was already created from inputs with this hash.
fn run_npm(args: &[&str], work_dir: &Path, output: &str, hash: u64) -> io::Result<()> {
    let stamp = work_dir.join(output).join(".inputs");
    let hash = hash.to_string();
    match fs::read_to_string(&stamp) {
        Ok(stored_hash) if stored_hash == hash => return Ok(()),
        Ok(_) => fs::remove_file(&stamp)?,
        Err(_) => {}
    }
    // Cargo reads standard output as instructions.
    let status = Command::new("npm")
        .args(args)
        .current_dir(work_dir)
        .env("NODE_ENV", "production")
        .stdin(Stdio::null())
        .stdout(io::stderr())
        .status()?;
    if !status.success() {
        return Err(io::Error::other(format!("`npm {}` failed ({status})", args.join(" "))));
    }
    fs::write(stamp, hash)
}

/// Lists the files at or below `path`, sorted. All paths are relative to `root`.
fn list_files(root: &Path, path: &Path) -> io::Result<Vec<PathBuf>> {
    if !root.join(path).is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut found = Vec::new();
    for entry in fs::read_dir(root.join(path))? {
        found.extend(list_files(root, &path.join(entry?.file_name()))?);
    }
    found.sort();
    Ok(found)
}
