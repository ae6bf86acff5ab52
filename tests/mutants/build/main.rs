//! Copies the library's sources, inserts a runtime switch for each fault, and lists the faults for
//! `src/mutant.rs`. The build fails, naming the fault, unless its lines match exactly once.

mod fault;
mod splice;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use fault::Fault;

fn main() -> io::Result<()> {
    let here = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("cargo names it"));
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo names it"));
    let folder = here.join("../../src");
    let texts = here.join("faults");
    let mut sources = files(&folder)?;

    let watched = sources.keys().map(|path| folder.join(path));
    for watched in watched.chain([texts.clone(), here.join("build")]) {
        println!("cargo::rerun-if-changed={}", watched.display());
    }
    println!("cargo::rustc-check-cfg=cfg(feature, values(any()))");

    let mut faults = Vec::new();
    for (path, text) in files(&texts)? {
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        match Fault::parse(&name, &text) {
            Ok(fault) => faults.push(fault),
            Err(error) => println!("cargo::error={name}: {error}"),
        }
    }
    faults.sort_by(|a, b| a.rule.cmp(&b.rule));
    fs::write(out.join("faults.rs"), list(&faults))?;

    for error in splice::splice(&mut sources, &faults) {
        println!("cargo::error={error}");
    }

    // A test of the sources reads it.
    fs::copy(here.join("../../Cargo.toml"), out.join("Cargo.toml"))?;
    copy_job_tables(&here, &out)?;
    let copy = out.join("src");
    if copy.exists() {
        fs::remove_dir_all(&copy)?;
    }
    for (path, text) in sources {
        let path = copy.join(path);
        fs::create_dir_all(path.parent().unwrap_or(&copy))?;
        // `include!` takes no inner documentation or attributes.
        let is_root = path.ends_with("src/lib.rs");
        let text =
            if is_root { text.replace("//!", "//").replace("\n#![", "\n// #![") } else { text };
        fs::write(path, text)?;
    }
    Ok(())
}

/// Copies the stored job tables that the unit tests include, since clippy compiles those tests.
fn copy_job_tables(here: &Path, out: &Path) -> io::Result<()> {
    for entry in fs::read_dir(here.join("../storage/formats"))? {
        let entry = entry?;
        let table = entry.path().join("table.json");
        if table.exists() {
            let folder = out.join("tests/storage/formats").join(entry.file_name());
            fs::create_dir_all(&folder)?;
            fs::copy(table, folder.join("table.json"))?;
        }
    }
    Ok(())
}

/// Reads all files below `folder`, keyed by relative path.
fn files(folder: &Path) -> io::Result<BTreeMap<PathBuf, String>> {
    let mut found = BTreeMap::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(next) = folders.pop() {
        for entry in fs::read_dir(next)? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else {
                let name = path.strip_prefix(folder).expect("found below it").to_owned();
                found.insert(name, fs::read_to_string(path)?);
            }
        }
    }
    Ok(found)
}

/// Generates the macro call from which `src/mutant.rs` defines its enum.
fn list(faults: &[Fault]) -> String {
    let each = |fault: &Fault| format!("    {:?} {},\n", fault.rule, fault.name);
    format!("mutants! {{\n{}}}\n", faults.iter().map(each).collect::<String>())
}
