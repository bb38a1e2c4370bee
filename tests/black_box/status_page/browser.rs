//! Headless Chromium, driven through ChromeDriver's WebDriver protocol.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use harness::process::Process;
use serde_json::{Value, json};

use crate::support::broker::free_port;
use crate::support::clients::program;
use crate::support::cluster::LIMIT;
use crate::support::{eventually, temporary_folder};

pub(super) struct Browser {
    port: u16,
    session: String,
    _driver: Process,
    _home: tempfile::TempDir,
}

impl Browser {
    pub(super) fn start() -> Browser {
        let (home, port, mut command) = (temporary_folder("browser-"), free_port(), program("chromedriver"));
        command.arg(format!("--port={port}"));
        let mut driver = Process::new(command, home.path().join("driver.log")).expect("the log can be written");
        driver.start().expect("chromedriver runs");
        driver.await_until(|| TcpStream::connect(("127.0.0.1", port)).is_ok()).expect("chromedriver listens");
        let flags = "--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking \
                     --disable-component-update --disable-sync --disable-dev-shm-usage";
        let mut arguments = Vec::from_iter(flags.split(' ').map(str::to_owned));
        arguments.push(format!("--user-data-dir={}", home.path().join("profile").display()));
        // Chromium's sandbox refuses to run as root.
        arguments.extend(rustix::process::geteuid().is_root().then(|| "--no-sandbox".to_owned()));
        let capabilities =
            json!({ "goog:chromeOptions": { "args": arguments }, "goog:loggingPrefs": { "browser": "WARNING" } });
        let created = call(port, "POST /session", &json!({ "capabilities": { "alwaysMatch": capabilities } }));
        let session = created.expect("Chromium starts")["sessionId"].as_str().expect("an id").to_owned();
        Browser { port, session, _driver: driver, _home: home }
    }

    fn post(&self, path: &str, body: &Value) -> Result<Value, String> {
        call(self.port, &format!("POST /session/{}/{path}", self.session), body)
    }

    pub(super) fn open(&self, url: &str) {
        self.post("url", &json!({ "url": url })).expect("the page loads");
    }

    /// The visible text of each element that matches a CSS selector.
    pub(super) fn texts(&self, selector: &str) -> Vec<String> {
        let script = "return [...document.querySelectorAll(arguments[0])].map(it => it.innerText ?? it.textContent)";
        let found = self.post("execute/sync", &json!({ "script": script, "args": [selector] })).expect("it runs");
        serde_json::from_value(found).expect("texts")
    }

    /// Waits, without loading the page again, until a matching element contains all of `parts`. Returns its text.
    pub(super) fn await_text(&self, selector: &str, parts: &[&str]) -> String {
        let mut shown = Vec::new();
        let found = harness::poll(2 * LIMIT, 10 * harness::PAUSE, selector, || {
            shown = self.texts(selector);
            Ok(shown.iter().find(|text| parts.iter().all(|part| text.contains(part))).cloned())
        });
        found.unwrap_or_else(|error| panic!("{error} has {parts:?}: {shown:#?}"))
    }

    /// `action` is WebDriver's `click`, or `value` to type. It is repeated if the page has just replaced the element.
    pub(super) fn act_on(&self, selector: &str, action: &str, text: &str) {
        eventually(LIMIT, selector, || {
            let found = self.post("element", &json!({ "using": "css selector", "value": selector })).ok()?;
            let id = found.as_object()?.values().next()?.as_str()?;
            self.post(&format!("element/{id}/{action}"), &json!({ "text": text })).ok()
        });
    }

    /// The errors and warnings in the console since the last call, such as of scripts or of blocked resources.
    pub(super) fn complaints(&self) -> Value {
        self.post("se/log", &json!({ "type": "browser" })).expect("the driver keeps the log")
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Ends Chromium, which would outlive its driver.
        _ = call(self.port, &format!("DELETE /session/{}", self.session), &json!({}));
    }
}

fn call(port: u16, request: &str, body: &Value) -> Result<Value, String> {
    let exchange = || -> std::io::Result<Value> {
        let (mut stream, body) = (TcpStream::connect(("127.0.0.1", port))?, body.to_string());
        stream.set_read_timeout(Some(3 * LIMIT))?;
        write!(stream, "{request} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}", body.len())?;
        let mut reader = BufReader::new(stream);
        let head: Vec<String> = reader.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
        let length = head.iter().find_map(|it| it.to_lowercase().strip_prefix("content-length:")?.trim().parse().ok());
        Ok(serde_json::from_reader(reader.take(length.unwrap_or(0)))?)
    };
    let value = exchange().map_err(|error| error.to_string())?["value"].take();
    if value.get("error").is_some() { Err(value.to_string()) } else { Ok(value) }
}
