//! No command repeats the password in an argument.

use super::commands::run;

/// Nothing listens on port 1, and a member's address with a password is never dialled.
const ADDRESSES: [&str; 6] = [
    "ann:hunter2@127.0.0.1:1",
    "ann:hunter2@localhost",
    "http://ann:hunter2@127.0.0.1:1",
    "https://ann:hunter \"é'/:@hunter@[::1]:1/a",
    "http://127.0.0.1:1/?password=hunter2",
    "http://127.0.0.1:1/?api_key=hunter2",
];

#[test]
fn errors_and_reports_mask_an_argument() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().display();
    let member = format!("run --data={data} --listen=127.0.0.1:0");
    let commands = [
        "{}",
        "status {}",
        "status --json {}",
        "transfer {}",
        "drain {}",
        "trial {} n1",
        "job list {}",
        "why {}",
        "why --since={} a.journal",
        "why --timeout={} a.journal",
        "check --json {}",
        "costs {}",
        "disk show {}",
        "sim run {}",
        "run --config {}",
        "run {}",
        &format!("{member} --single -- {{}}"),
        &format!("{member} --id=a --peer=b={{}}"),
    ];

    for command in commands {
        for address in ADDRESSES {
            let typed: Vec<_> = command.split(' ').map(|it| it.replace("{}", address)).collect();
            let (status, out, err) = run(&Vec::from_iter(typed.iter().map(String::as_str)));

            let printed = out + &err;
            assert!(status != 0 && !printed.contains("hunter"), "{typed:?}: {printed}");
        }
    }
}

#[cfg(unix)]
#[test]
fn a_file_whose_name_looks_like_an_address_is_read() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("a:b@c:1");
    let journal = crate::support::samples::path(crate::support::samples::JOURNALS[0]);
    std::fs::copy(journal, &file).expect("a copy");

    let (status, _, err) = run(&["terms", &file.display().to_string()]);
    assert_eq!(status, 0, "{err}");
}
