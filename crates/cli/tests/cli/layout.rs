//! The folder `commands` has what `--help` lists.

use std::collections::BTreeSet;
use std::path::Path;

use super::commands::run;

#[test]
fn the_commands_are_named_as_in_the_help() {
    let (_, help, _) = run(&["--help"]);
    let names = help.lines().filter_map(|line| line.strip_prefix("  ")?.split_once("  "));
    let is_name = |name: &&str| name.starts_with(char::is_lowercase) && !name.contains(' ');
    let listed = names.map(|(name, _)| name).filter(is_name).filter(|name| *name != "help");

    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/commands");
    let files = folder.read_dir().expect("a folder").map(|entry| entry.expect("a file").path());
    let modules = files.filter_map(|it| Some(it.file_stem()?.to_str()?.replace('_', "-")));
    assert_eq!(BTreeSet::from_iter(modules), listed.map(str::to_owned).collect());
}
