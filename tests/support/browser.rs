//! Evaluates a script on a page in headless Chromium.

use std::process::Command;

const PROGRAMS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

/// Runs `script` at the end of `page`. Returns a line for each page error and blocked request,
/// followed by the script's result.
pub fn ask(name: &str, page: &str, script: &str) -> String {
    let directory = tempfile::Builder::new().prefix(name).tempdir().expect("a folder");
    let folder = directory.path();

    let error_listener = "<head><script>const wrong = [];\
        addEventListener('error', event => wrong.push(event.message));\
        addEventListener('securitypolicyviolation', event => wrong.push(event.blockedURI));</script>";
    let runner = format!(
        "<script>{{let said; try {{ said = (() => {{ {script} }})(); }} catch (error) {{ said = error; }}\
         const told = document.createElement('pre'); told.id = 'told';\
         told.textContent = [...wrong, said].join('\\n'); document.body.append(told); }}</script></body>"
    );

    let (head, body) = page.split_once("<head>").expect("a head");
    let (body, end) = body.rsplit_once("</body>").expect("a body");
    let file = folder.join("page.html");
    std::fs::write(&file, format!("{head}{error_listener}{body}{runner}{end}")).expect("a file");

    let mut browser = Command::new(super::process::find_any(&PROGRAMS));
    browser.args(["--headless", "--disable-gpu", "--dump-dom", "--no-first-run"]);
    browser.args(["--disable-background-networking", "--disable-component-update"]);
    // Chromium's sandbox does not start as root.
    #[cfg(unix)]
    if std::os::unix::fs::MetadataExt::uid(&file.metadata().expect("just written")) == 0 {
        browser.arg("--no-sandbox");
    }
    browser.arg(format!("--user-data-dir={}", folder.join("profile").display()));
    let output = browser.arg(format!("file://{}", file.display())).output().expect("it starts");

    let dom = String::from_utf8_lossy(&output.stdout).into_owned();
    let result =
        dom.split_once("<pre id=\"told\">").and_then(|(_, rest)| rest.split_once("</pre>"));
    let (result, _) =
        result.unwrap_or_else(|| panic!("no answer: {}", String::from_utf8_lossy(&output.stderr)));
    result.replace("&lt;", "<").replace("&gt;", ">").replace("&amp;", "&")
}
