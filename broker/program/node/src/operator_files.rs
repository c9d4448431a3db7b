//! The files with which a user of the data directory logs in: the operator token, and the address at which it is valid.
//!
//! Both are new at each start. The token has its own file, so that a shell can read it.

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use levada_access::Secret;
use levada_tls::write_private_file;

const TOKEN_FILE: &str = "operator-token";
const ADDRESS_FILE: &str = "operator-address";
/// The file mode with which only the owner may read and write.
const PRIVATE: u32 = 0o600;

/// What the last start of a node has left in its data directory. The token is valid only until that node stops.
#[derive(Clone, Debug)]
pub struct OperatorFiles {
    /// The token of the principal `operator`.
    pub token: Secret,
    /// The address of the node's HTTP server.
    pub address: SocketAddr,
}

impl OperatorFiles {
    /// The file with the token.
    pub fn token_path(data_dir: &Path) -> PathBuf {
        data_dir.join(TOKEN_FILE)
    }

    /// Reads the files; none if they are missing, or this user may not read them.
    pub fn read(data_dir: &Path) -> Option<Self> {
        // A start writes them in the other order. So a valid token never comes with the address of an earlier start.
        let token = Secret::new(fs::read_to_string(Self::token_path(data_dir)).ok()?.trim().to_owned());
        let address = fs::read_to_string(data_dir.join(ADDRESS_FILE)).ok()?.trim().parse().ok()?;
        Some(Self { token, address })
    }

    pub(crate) fn write(&self, data_dir: &Path) -> io::Result<()> {
        replace(&data_dir.join(ADDRESS_FILE), &self.address.to_string())?;
        replace(&Self::token_path(data_dir), self.token.expose())
    }
}

/// Gives a file a new line. On a full disk it reuses the space of the old one, since the operator must log in to delete
/// topics.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let line = format!("{text}\n");
    write_private_file(path, line.as_bytes()).or_else(|error| overwrite(path, &line).map_err(|_| error))
}

fn overwrite(path: &Path, line: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).open(path)?;
    if file.metadata()?.permissions().mode() & 0o777 != PRIVATE {
        file.set_permissions(Permissions::from_mode(PRIVATE))?;
    }
    file.write_all(line.as_bytes())?;
    file.set_len(line.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_old_file_is_reused_and_made_private_if_no_new_one_can_be_created() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = OperatorFiles::token_path(dir.path());
        replace(&path, "the first and longer").expect("it is written");
        fs::set_permissions(&path, Permissions::from_mode(0o644)).expect("it is ours");
        fs::create_dir(path.with_extension("new")).expect("an obstacle");
        replace(&path, "second").expect("it is written");
        assert_eq!(fs::read_to_string(&path).expect("it is there"), "second\n");
        assert_eq!(path.metadata().expect("it is there").permissions().mode() & 0o777, PRIVATE);
        fs::remove_file(&path).expect("it is there");
        replace(&path, "third").expect_err("neither way works");
    }
}
