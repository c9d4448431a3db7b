//! The machine's file system.

use std::fs;
use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use levada_model::Timestamp;
use rustix::fs::{CWD, Dir, Mode, OFlags};

use super::{DiskSpace, File, Storage};

/// The machine's file system.
#[derive(Debug, Default, Clone, Copy)]
pub struct DiskStorage;

#[derive(Debug)]
struct DiskFile(fs::File);

/// Opens a file that exists, for reading only, which needs no right to write.
pub(crate) fn open_for_reading(path: &Path) -> io::Result<Arc<dyn File>> {
    Ok(Arc::new(DiskFile(fs::File::open(path)?)))
}

impl Storage for DiskStorage {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        match fs::create_dir(path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
            other => other,
        }
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        open_in(CWD, path, OFlags::CREATE)
    }

    fn open_existing(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        open_in(CWD, path, OFlags::empty())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        list_in(CWD, dir)
    }

    fn modified(&self, path: &Path) -> io::Result<Timestamp> {
        let since = fs::metadata(path)?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(Timestamp(i64::try_from(since.as_millis()).unwrap_or(i64::MAX)))
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        let system = rustix::fs::statvfs(dir)?;
        let [free_bytes, total_bytes] =
            [system.f_bavail, system.f_blocks].map(|blocks| blocks.saturating_mul(system.f_frsize));
        Ok(DiskSpace { free_bytes, total_bytes })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir)?.sync_all()
    }
}

impl File for DiskFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < buf.len() {
            match self.0.read_at(&mut buf[done..], position + done as u64) {
                Ok(0) => break,
                Ok(read) => done += read,
                Err(error) if error.kind() == ErrorKind::Interrupted => (),
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    #[cfg(target_os = "linux")]
    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> bool {
        let bytes = buf.len();
        let flags = rustix::io::ReadWriteFlags::NOWAIT;
        rustix::io::preadv2(&self.0, &mut [io::IoSliceMut::new(buf)], position, flags) == Ok(bytes)
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        Some(self.0.as_fd())
    }

    fn write_at(&self, parts: &[IoSlice<'_>], mut position: u64) -> io::Result<()> {
        if let [part] = parts {
            return self.0.write_all_at(part, position);
        }
        let mut parts = parts.to_vec();
        let mut left = parts.as_mut_slice();
        IoSlice::advance_slices(&mut left, 0);
        while !left.is_empty() {
            // The kernel accepts up to 1024 parts in one call, and returns how many bytes it has written.
            match rustix::io::pwritev(&self.0, left, position).map_err(io::Error::from) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(written) => {
                    position += written as u64;
                    IoSlice::advance_slices(&mut left, written);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => (),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    #[cfg(target_os = "linux")]
    #[expect(unsafe_code, reason = "rustix has no such call")]
    fn start_write_back(&self, positions: std::ops::Range<u64>) {
        use std::os::fd::AsRawFd;

        let [from, bytes] = [positions.start, positions.end - positions.start].map(u64::cast_signed);
        // No flag that waits: a wait would take the error that the next sync must report.
        // SAFETY: the call gets no pointer, and the descriptor is open.
        unsafe { libc::sync_file_range(self.0.as_raw_fd(), from, bytes, libc::SYNC_FILE_RANGE_WRITE) };
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

/// Opens a file for reading and writing. A relative path begins at `base`.
pub(super) fn open_in(base: BorrowedFd<'_>, path: &Path, flags: OFlags) -> io::Result<Arc<dyn File>> {
    let descriptor = open_descriptor(base, path, flags | OFlags::RDWR)?;
    // To store its time, a read could wait for the file system's journal. Only the file's owner may turn that off.
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fcntl_setfl(&descriptor, OFlags::NOATIME);
    Ok(Arc::new(DiskFile(descriptor.into())))
}

/// The names in a directory. A relative path begins at `base`.
pub(super) fn list_in(base: BorrowedFd<'_>, dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in Dir::new(open_descriptor(base, dir, OFlags::RDONLY | OFlags::DIRECTORY)?)? {
        match entry?.file_name().to_str() {
            // The broker creates only names in UTF-8, so another file is not its own.
            Ok("." | "..") | Err(_) => (),
            Ok(name) => names.push(name.to_owned()),
        }
    }
    Ok(names)
}

fn open_descriptor(base: BorrowedFd<'_>, path: &Path, flags: OFlags) -> rustix::io::Result<OwnedFd> {
    // As in the standard library, the umask decides the permissions of a new file.
    rustix::io::retry_on_intr(|| rustix::fs::openat(base, path, flags | OFlags::CLOEXEC, Mode::from_raw_mode(0o666)))
}
