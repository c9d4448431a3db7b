//! The one rule for commands that destroy data. On a terminal, such a command says what is lost and what depends on
//! it, and asks; `--yes` skips the question. Not here: the search for the dependents of a topic (`dependents.rs`).

use std::fs::File;
use std::io::{self, IsTerminal as _, Write as _};
use std::os::fd::AsFd as _;

use anyhow::ensure;
use clap::Args;
use tokio::net::unix::pipe::Receiver;

use crate::failure::Usage;
use crate::output::{note, one_line};

/// The error after the user has declined.
pub(crate) const CANCELLED: &str = "cancelled; nothing has changed";
/// The maximum number of details that a question prints, so that its first lines stay on the screen.
pub(crate) const DETAILS_MAX: usize = 20;

/// The flag of every command that destroys data.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Confirmation {
    /// Do not ask for confirmation.
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// What a command asks before it destroys data.
pub(crate) struct Question {
    /// One sentence for each loss, and for each object that depends on the data.
    details: Vec<String>,
    text: String,
}

impl Confirmation {
    /// Fails if the user declines. Without a terminal, the command proceeds. The future `question` runs only if the
    /// user is asked, and yields `None` if the command turns out to destroy nothing.
    pub(crate) async fn ask(
        self,
        question: impl Future<Output = anyhow::Result<Option<Question>>>,
    ) -> anyhow::Result<()> {
        if self.asks()
            && let Some(question) = question.await?
        {
            ensure!(question.ask().await?, CANCELLED);
        }
        Ok(())
    }

    /// Whether there is a user who wants to be asked.
    pub(crate) fn asks(self) -> bool {
        !self.yes && io::stdin().is_terminal()
    }

    /// Asks a question that needs no request, like [`ask`](Self::ask).
    pub(crate) async fn ask_text(self, text: impl Into<String>) -> anyhow::Result<()> {
        self.ask(async { Ok(Some(Question::new(text, Vec::new()))) }).await
    }

    /// Fails without both a terminal and `--yes`. Scripts rely on this for the commands that were released with it.
    pub(crate) fn required(self) -> Result<Self, Usage> {
        if self.yes || io::stdin().is_terminal() {
            Ok(self)
        } else {
            Err(Usage("cannot ask for confirmation without a terminal; use --yes".to_owned()))
        }
    }
}

impl Question {
    pub(crate) fn new(text: impl Into<String>, details: Vec<String>) -> Self {
        Self { details, text: text.into() }
    }

    /// Returns whether the user agrees. Drop the future to cancel the question: it reads only a complete answer.
    pub(crate) async fn ask(self) -> anyhow::Result<bool> {
        let Self { details, text } = self;
        details.iter().take(DETAILS_MAX).for_each(|detail| show(&format!("- {detail}")));
        if details.len() > DETAILS_MAX {
            show(&format!("- and {} more", details.len() - DETAILS_MAX));
        }
        show(&format!("{text} [y/N]"));
        // A terminal is readable once it has a whole line. If it cannot be polled, the read blocks instead.
        if let Ok(terminal) = io::stdin().as_fd().try_clone_to_owned().and_then(Receiver::from_owned_fd_unchecked) {
            terminal.readable().await?;
        }
        let mut answer = String::new();
        io::stdin().read_line(&mut answer)?;
        Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
    }
}

/// Prints a line of a question. If standard error is redirected, the line also goes to the terminal, so that the
/// command does not seem to hang.
fn show(line: &str) {
    note(line);
    if !io::stderr().is_terminal()
        && let Ok(terminal) = io::stdin().as_fd().try_clone_to_owned()
    {
        // A terminal that was opened only for reading rejects this.
        drop(writeln!(File::from(terminal), "{}", one_line(line.as_bytes())));
    }
}
