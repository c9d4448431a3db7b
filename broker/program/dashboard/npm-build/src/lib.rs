//! Runs npm in a copy of a package, so that a build never writes into the sources. The build script and its tests use
//! this crate.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

/// The oldest version of Node.js that the build supports.
const NODE_VERSION_MIN: u32 = 26;
const INSTALL_HINT: &str = "install Node.js 26 or newer with npm, from https://nodejs.org";
/// The folders that the build reads. It may also read all files that are directly in the package.
const SOURCE_FOLDERS: [&str; 2] = ["examples", "src"];
/// The last lines of a failed command that are shown.
const ERROR_LINES: usize = 20;

/// A build of a package, whose script `build` fills the folder `dist`.
pub struct Build {
    /// The sources. The script gets this path as `PACKAGE_SOURCES`, to read files beside the package.
    pub package: PathBuf,
    /// Where they are copied to. The installed packages stay there for the next build.
    pub copy: PathBuf,
    /// Where `node` and `npm` are searched, as in `PATH`.
    pub search_path: OsString,
}

impl Build {
    /// Returns the built files with their paths in `dist`, as in URLs, sorted.
    pub fn run(&self) -> io::Result<Vec<(String, PathBuf)>> {
        fs::create_dir_all(&self.copy)?;
        self.check_tools()?;
        self.copy_sources()?;
        let lock = self.copy.join("package-lock.json");
        // `npm ci` first deletes this folder, so the file is only there after a complete installation.
        let installed = self.copy.join("node_modules/.installed-lock.json");
        if fs::read(&installed).ok() != Some(fs::read(&lock)?) {
            self.output("npm", &["ci", "--ignore-scripts", "--include=dev", "--no-audit", "--no-fund"])?;
            fs::copy(lock, installed)?;
        }
        self.output("npm", &["run", "build"])?;
        let dist = self.copy.join("dist");
        let files = files_in(&dist)?.into_iter();
        Ok(files.map(|file| (format!("/{}", relative(&file, &dist).display()), file)).collect())
    }

    /// Checks that Node.js is new enough, and that npm is there.
    pub fn check_tools(&self) -> io::Result<()> {
        let version = self.output("node", &["--version"])?;
        let major = version.trim_start_matches('v').split('.').next().and_then(|major| major.parse().ok());
        if major < Some(NODE_VERSION_MIN) {
            return Err(io::Error::other(format!("Node.js {} is too old; {INSTALL_HINT}", version.trim())));
        }
        self.output("npm", &["--version"]).map(drop)
    }

    /// Replaces everything of the last build but its packages.
    fn copy_sources(&self) -> io::Result<()> {
        for old in entries(&self.copy)?.into_iter().filter(|old| !old.ends_with("node_modules")) {
            if old.is_dir() { fs::remove_dir_all(old)? } else { fs::remove_file(old)? }
        }
        for source in sources(&self.package)? {
            for file in files_in(&source)? {
                let target = self.copy.join(relative(&file, &self.package));
                fs::create_dir_all(target.parent().expect("it is in the copy"))?;
                fs::copy(file, target)?;
            }
        }
        Ok(())
    }

    /// Runs a command in the copy, and returns what it printed.
    fn output(&self, program: &str, arguments: &[&str]) -> io::Result<String> {
        let mut command = Command::new(program);
        command.args(arguments).current_dir(&self.copy).env("PATH", &self.search_path).env("NODE_ENV", "production");
        let output = command.env("PACKAGE_SOURCES", &self.package).output();
        let output =
            output.map_err(|error| io::Error::other(format!("cannot run {program}: {error}; {INSTALL_HINT}")))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        let lines: Vec<_> = errors.lines().collect();
        let last = lines[lines.len().saturating_sub(ERROR_LINES)..].join("\n");
        Err(io::Error::other(format!("`{program} {}` failed ({}):\n{last}", arguments.join(" "), output.status)))
    }
}

/// The files and folders in the package that the build depends on.
pub fn sources(package: &Path) -> io::Result<Vec<PathBuf>> {
    let mut sources = entries(package)?;
    sources.retain(|path| path.is_file() || SOURCE_FOLDERS.iter().any(|folder| path.ends_with(folder)));
    Ok(sources)
}

/// A file itself, or all files below a folder.
fn files_in(path: &Path) -> io::Result<Vec<PathBuf>> {
    if path.is_file() {
        return Ok(vec![path.to_owned()]);
    }
    Ok(entries(path)?.iter().map(|entry| files_in(entry)).collect::<io::Result<Vec<_>>>()?.concat())
}

fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let listing =
        fs::read_dir(folder).map_err(|error| io::Error::other(format!("cannot list {}: {error}", folder.display())))?;
    let mut paths = listing.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

fn relative<'a>(file: &'a Path, folder: &Path) -> &'a Path {
    file.strip_prefix(folder).expect("the file was found in the folder")
}
