//! The signals that stop a command: SIGTERM, SIGINT (Ctrl-C) and SIGHUP (a closed terminal).

use std::future::pending;
use std::{io, mem, ptr};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// The exit code that shells use for a command that Ctrl-C has stopped.
pub(crate) const INTERRUPTED: u8 = 130;

/// SIGTERM, SIGINT and SIGHUP.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// SIGHUP; `None` under `nohup`, and after the first signal, because a closing terminal can send it twice.
    hangup: Option<Signal>,
}

impl Signals {
    pub(crate) fn new() -> io::Result<Self> {
        let hangup = (!is_ignored(SignalKind::hangup())).then(|| signal(SignalKind::hangup())).transpose()?;
        Ok(Self { terminate: signal(SignalKind::terminate())?, interrupt: signal(SignalKind::interrupt())?, hangup })
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
            Some(()) = async { self.hangup.as_mut()?.recv().await } => {}
        }
        self.hangup = None;
    }
}

/// A graceful stop after the first signal. The second signal ends the process at once, even while it waits for the
/// reader of its output.
pub(crate) struct Shutdown(watch::Receiver<bool>);

impl Shutdown {
    pub(crate) fn listen() -> io::Result<Self> {
        let mut signals = Signals::new()?;
        let (requested, shutdown) = watch::channel(false);
        tokio::spawn(async move {
            signals.next().await;
            requested.send_replace(true);
            signals.next().await;
            std::process::exit(INTERRUPTED.into());
        });
        Ok(Self(shutdown))
    }

    /// Waits for the first signal. Returns at once if it has arrived before.
    pub(crate) async fn requested(&mut self) {
        if self.0.wait_for(|is_requested| *is_requested).await.is_err() {
            // The task of `listen` has ended, because the runtime is shutting down.
            pending().await
        }
    }
}

/// Whether the process was started to ignore a signal. A handler would undo that.
#[expect(unsafe_code, reason = "no safe library reads the action of a signal")]
fn is_ignored(kind: SignalKind) -> bool {
    // SAFETY: zeros are a valid `sigaction`. Without a new action, the call only writes the present one into it.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        libc::sigaction(kind.as_raw_value(), ptr::null(), &raw mut action) == 0 && action.sa_sigaction == libc::SIG_IGN
    }
}
