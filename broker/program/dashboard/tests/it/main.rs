//! The build of the dashboard, with a script in place of Node.js, and the result of the real build.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::{env, fs};

use levada_dashboard::{FILES, INTERPRETER};
use levada_npm_build::Build;
use tempfile::TempDir;

/// A machine with some tools and small sources.
struct Machine(TempDir);

impl Machine {
    fn new(tools: &[&str], node_version: &str) -> Self {
        let machine = Self(tempfile::tempdir().expect("a folder"));
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/tool.sh");
        tools.iter().for_each(|tool| symlink(&script, machine.0.path().join(tool)).expect("a link"));
        machine.write("node-version", node_version);
        machine.write("web/package-lock.json", "1");
        machine
    }

    #[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
    fn write(&self, path: &str, text: &str) {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().expect("a folder")).and_then(|()| fs::write(path, text)).expect("written");
    }

    /// The paths of the built files, or the warning.
    fn build(&self) -> Result<Vec<String>, String> {
        let root = self.0.path();
        let built = Build { package: root.join("web"), copy: root.join("out"), search_path: root.into() }.run();
        Ok(built.map_err(|error| error.to_string())?.into_iter().map(|(path, _)| path).collect())
    }

    fn installs(&self) -> String {
        fs::read_to_string(self.0.path().join("installs")).expect("npm has installed")
    }
}

#[test]
fn without_node_26_or_npm_the_warning_names_what_to_install() {
    for (tools, version, cause) in [
        (&[][..], "", "cannot run node"),
        (&["node", "npm"], "v24.11.1\n", "v24.11.1 is too old"),
        (&["node"], "v26.15.1\n", "cannot run npm"),
    ] {
        let warning = Machine::new(tools, version).build().expect_err("it cannot be built");
        assert!(warning.contains(cause) && warning.contains("install Node.js 26 or newer with npm"), "{warning}");
    }
}

#[test]
fn a_build_follows_the_sources_and_installs_only_for_a_new_lock_file() {
    let machine = Machine::new(&["node", "npm"], "v26.0.0\n");
    let warning = machine.build().expect_err("there are no sources");
    assert!(warning.contains("`npm run build` failed") && warning.contains("src"), "{warning}");
    machine.write("web/src/index.html", "");
    machine.write("web/src/assets/old.js", "");
    assert_eq!(machine.build().expect("it is built"), ["/assets/old.js", "/index.html"]);
    fs::remove_file(machine.0.path().join("web/src/assets/old.js")).expect("removed");
    assert_eq!(machine.build().expect("it is built"), ["/index.html"]);
    assert_eq!(machine.installs(), "--ignore-scripts\n");
    machine.write("web/package-lock.json", "2");
    machine.build().expect("it is built");
    assert_eq!(machine.installs().lines().count(), 2);
    assert_eq!(fs::read_dir(machine.0.path().join("web")).expect("listed").count(), 2, "the sources got no new files");
}

/// A failed build is only a warning, so this test is what fails if the sources are broken.
#[test]
fn the_dashboard_and_the_interpreter_are_embedded_exactly_if_this_machine_has_the_tools() {
    let search_path = env::var_os("PATH").unwrap_or_default();
    let has_tools = Build { package: ".".into(), copy: ".".into(), search_path }.check_tools().is_ok();
    assert_eq!(INTERPRETER.is_some(), has_tools, "see the warnings of the build");
    for wanted in ["/index.html", "/assets/", "/examples/", "/client/levada.js", "/manual/broker/docs/README.md"] {
        let is_embedded = FILES.iter().any(|(path, _)| path.starts_with(wanted));
        assert_eq!(is_embedded, has_tools, "{wanted}: see the warnings of the build");
    }
}
