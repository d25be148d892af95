//! A pool of copies of a user's program that answers each input line with one line.
//! Copies start on demand, and are replaced when they exit or time out. They end with the coordinator.

use quorum_cluster::process::Child;
use quorum_core::config::sources::expand_home;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Copies that run at once.
const COPIES: usize = 4;
/// Attempts for each line.
const TRIES: u32 = 2;
/// Size limit of an answer, in bytes.
const LONGEST: u64 = 1 << 24;
/// Bytes read from the end of a log to find its last line.
const TAIL: u64 = 4096;
/// A log that grows beyond the first size keeps only its end, of the second.
const MAX_LOG_BYTES: u64 = 16 << 20;
const KEPT_LOG_BYTES: u64 = 1 << 20;
const LOG_CHECK_INTERVAL: Duration = Duration::from_millis(20);
const SCRIPT_EXTENSIONS: [&str; 13] =
    ["py", "sh", "bash", "js", "mjs", "ts", "rb", "pl", "lua", "R", "jl", "php", "jar"];

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoAnswer {
    #[error("cannot be started: {0}")]
    Start(io::Error),
    #[error("ended without an answer, twice ({0})")]
    Ended(io::Error),
    #[error("gave no answer within {0} s (see rollout.reward_seconds; its start counts), twice")]
    Late(f64),
    #[error("wrote more than one line for a question; other output belongs on standard error")]
    Unasked,
}

/// Makes the command that starts a copy.
pub(super) type Launch = Box<dyn Fn() -> io::Result<Command> + Send + Sync>;

/// A command's scripts cannot be run from a copy, so no further process starts once one of them has been edited.
pub(super) fn launch_in_shell(command: &str) -> Launch {
    let command = command.to_owned();
    let scripts = Vec::from_iter(list_scripts(&command).map(|script| (hash_file(&script), script)));
    Box::new(move || {
        if let Some((_, script)) = scripts.iter().find(|(hash, script)| hash_file(script) != *hash) {
            return Err(io::Error::other(format!(
                "{} was changed during the run, and two versions would answer side by side; put it back, or resume to \
                 go on with the new one",
                script.display()
            )));
        }
        let mut shell = Command::new("sh");
        shell.args(["-c", &command]);
        Ok(shell)
    })
}

/// The scripts and executables that a shell command names. It may well write to its other files.
fn list_scripts(command: &str) -> impl Iterator<Item = PathBuf> {
    let words = command.split(|c: char| c.is_whitespace() || "'\";|&()".contains(c));
    let quoted = command.split(['\'', '"']).filter(|part| part.contains(' '));
    words.chain(quoted).map(|word| PathBuf::from(expand_home(word))).filter(|path| {
        let Ok(file) = path.metadata() else { return false };
        let is_executable = path.extension().is_none() && file.mode() & 0o111 != 0;
        let is_script = SCRIPT_EXTENSIONS.iter().any(|extension| path.extension() == Some(extension.as_ref()));
        file.is_file() && (is_executable || is_script)
    })
}

fn hash_file(path: &Path) -> Option<blake3::Hash> {
    Some(blake3::Hasher::new().update_reader(std::fs::File::open(path).ok()?).ok()?.finalize())
}

/// Starts a process that kills its process group once this process is gone, even after SIGKILL: it waits for the end of
/// a pipe that only this process holds. It joins the group of `leader`, or else leads a new one.
pub(super) fn start_guard(leader: Option<&Child>) -> io::Result<Child> {
    let mut guard = Command::new("/bin/sh");
    guard
        .args(["-c", "read -r line; kill -s KILL 0"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    match leader {
        Some(leader) => Child::spawn(guard.process_group(leader.id().cast_signed())),
        None => Child::spawn_group(&mut guard),
    }
}

/// The copies of a program.
pub(super) struct ProgramPool {
    launch: Launch,
    deadline: Duration,
    /// Where its standard error goes.
    log: PathBuf,
    permits: Semaphore,
    idle: Mutex<Vec<Program>>,
}

impl ProgramPool {
    /// Nothing is started before the first line.
    pub fn new(launch: Launch, deadline: Duration, log: &Path) -> Self {
        let permits = Semaphore::new(COPIES);
        let idle = Mutex::default();
        Self { launch, deadline, log: log.to_owned(), permits, idle }
    }

    /// Starts a copy before the first line. If that fails, the first line tries again and reports why.
    pub fn start_early(&self) {
        self.lock_idle().extend(self.start().ok());
    }

    /// The answer to `line`, without the newline.
    /// Cancelling the call kills the copy, since its late answer would be mistaken for the next one.
    pub async fn ask(&self, line: &str) -> Result<String, NoAnswer> {
        let mut answer = std::pin::pin!(self.ask_a_copy(line));
        loop {
            let answered = timeout(LOG_CHECK_INTERVAL, &mut answer).await;
            if let Err(error) = self.trim_log() {
                tracing::debug!("cannot shorten {}: {error}", self.log.display());
            }
            if let Ok(answer) = answered {
                return answer;
            }
        }
    }

    /// The copies append to the log, so they go on at its new end.
    fn trim_log(&self) -> io::Result<()> {
        if self.log.metadata()?.len() <= MAX_LOG_BYTES {
            return Ok(());
        }
        let kept = format!("[earlier output was removed]\n{}", read_tail(&self.log, KEPT_LOG_BYTES)?);
        std::fs::write(&self.log, kept)
    }

    /// Whether the folder of the log still exists.
    pub fn has_log_folder(&self) -> bool {
        self.log.parent().is_some_and(Path::is_dir)
    }

    async fn ask_a_copy(&self, line: &str) -> Result<String, NoAnswer> {
        // Fails only if the semaphore is closed, which never happens.
        let _permit = self.permits.acquire().await;
        let mut failed = 0;
        loop {
            let waiting = self.lock_idle().pop();
            let is_new = waiting.is_none();
            let mut program = match waiting {
                Some(program) => program,
                None => self.start().map_err(NoAnswer::Start)?,
            };
            let failure = match timeout(self.deadline, program.answer(line)).await {
                Ok(Ok(answer)) => {
                    self.lock_idle().push(program);
                    return Ok(answer);
                }
                Ok(Err(NoAnswer::Ended(why))) => {
                    // A copy that exited while idle is replaced without counting as a failure.
                    if is_new {
                        failed += 1;
                    }
                    NoAnswer::Ended(why)
                }
                Ok(Err(other)) => return Err(other),
                Err(_) => {
                    failed += 1;
                    NoAnswer::Late(self.deadline.as_secs_f64())
                }
            };
            if failed >= TRIES {
                return Err(failure);
            }
        }
    }

    /// The last line of the program's log, or an empty string.
    pub fn last_log_line(&self) -> String {
        last_line(&self.log)
    }

    fn lock_idle(&self) -> MutexGuard<'_, Vec<Program>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn start(&self) -> io::Result<Program> {
        let log = std::fs::OpenOptions::new().create(true).append(true).open(&self.log)?;
        let mut command = (self.launch)()?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
        let mut child = Child::spawn_group(&mut command)?;
        let guard = match start_guard(Some(&child)) {
            // On macOS, the group of a program that has ended cannot be joined.
            Err(_) if child.has_exited() => None,
            guard => Some(guard?),
        };
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (input, output) = pipes.ok_or_else(|| io::Error::other("it has no pipes"))?;
        let input = ChildStdin::from_std(input)?;
        let output = BufReader::new(ChildStdout::from_std(output)?);
        Ok(Program { _child: child, _guard: guard, input, output })
    }
}

/// The last non-blank line of a log, or an empty string.
pub fn last_line(log: &Path) -> String {
    let tail = read_tail(log, TAIL).unwrap_or_default();
    let last = tail.lines().map(str::trim).rfind(|line| !line.is_empty());
    last.unwrap_or_default().to_owned()
}

fn read_tail(log: &Path, length: u64) -> io::Result<String> {
    let mut file = std::fs::File::open(log)?;
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(length)))?;
    let mut bytes = Vec::new();
    file.take(length).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// One copy.
struct Program {
    _child: Child,
    _guard: Option<Child>,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Program {
    async fn answer(&mut self, line: &str) -> Result<String, NoAnswer> {
        let ended = || NoAnswer::Ended(io::ErrorKind::UnexpectedEof.into());
        // Output before the question is an error. This check does not block.
        if let Ok(early) = timeout(Duration::ZERO, self.output.fill_buf()).await {
            let early = early.map_err(NoAnswer::Ended)?;
            return Err(if early.is_empty() { ended() } else { NoAnswer::Unasked });
        }

        // A program that exits after answering need not have read the whole line.
        let written = self.write_line(line).await;
        let mut answer = Vec::new();
        let read = (&mut self.output).take(LONGEST).read_until(b'\n', &mut answer).await;
        match (written, read) {
            (_, Ok(n)) if n > 0 => Ok(String::from_utf8_lossy(&answer).trim_end().to_owned()),
            (Err(error), _) | (_, Err(error)) => Err(NoAnswer::Ended(error)),
            _ => Err(ended()),
        }
    }

    async fn write_line(&mut self, line: &str) -> io::Result<()> {
        self.input.write_all(line.as_bytes()).await?;
        self.input.write_all(b"\n").await?;
        self.input.flush().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn programs(dir: &Path, command: &str, seconds: f64) -> ProgramPool {
        ProgramPool::new(launch_in_shell(command), Duration::from_secs_f64(seconds), &dir.join("log"))
    }

    #[tokio::test]
    async fn each_line_gets_its_own_answer_from_a_few_copies() {
        let dir = tempfile::tempdir().unwrap();
        let echo = programs(dir.path(), "echo started >&2; while read -r line; do echo \"<$line>\"; done", 20.0);
        for line in ["a", "b"] {
            assert_eq!(echo.ask(line).await.unwrap(), format!("<{line}>"));
        }
        assert_eq!(std::fs::read_to_string(dir.path().join("log")).unwrap(), "started\n", "one copy answers both");
        let many: Vec<String> = (0..40).map(|i| format!("{i}")).collect();
        let echo = &echo;
        let requests =
            many.iter().map(|line| async move { assert_eq!(echo.ask(line).await.unwrap(), format!("<{line}>")) });
        tokio::time::timeout(Duration::from_secs(20), all(requests.collect())).await.unwrap();
        let started = std::fs::read_to_string(dir.path().join("log")).unwrap().lines().count();
        assert!(started <= COPIES, "{started} copies were started");
        assert_eq!(echo.lock_idle().len(), started);
    }

    /// Polls all of them in turn until each is done.
    async fn all<F: Future<Output = ()>>(futures: Vec<F>) {
        let mut left: Vec<_> = futures.into_iter().map(Box::pin).collect();
        std::future::poll_fn(|context| {
            left.retain_mut(|f| f.as_mut().poll(context).is_pending());
            if left.is_empty() { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
        })
        .await;
    }

    #[tokio::test]
    async fn a_copy_that_ended_is_replaced_and_one_that_is_late_is_not_waited_for() {
        let dir = tempfile::tempdir().unwrap();
        // Answers one line and ends.
        let once = programs(dir.path(), "read -r line; echo \"<$line>\"", 20.0);
        for line in ["a", "b", "c"] {
            assert_eq!(once.ask(line).await.unwrap(), format!("<{line}>"));
        }
        let broken = programs(dir.path(), "read -r line; echo 'no such module' >&2; exit 3", 20.0);
        let error = broken.ask("a").await.unwrap_err().to_string();
        assert!(error.contains("ended without an answer, twice"), "{error}");
        assert_eq!(broken.last_log_line(), "no such module");
        let began = std::time::Instant::now();
        let error = programs(dir.path(), "sleep 60 & sleep 60", 0.2).ask("a").await.unwrap_err().to_string();
        assert!(error.contains("within 0.2 s"), "{error}");
        assert!(began.elapsed() < Duration::from_secs(20), "{error}");
    }

    #[tokio::test]
    async fn a_flood_of_output_leaves_only_its_end_in_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let flood = programs(
            dir.path(),
            "read -r line; head -c 40000000 /dev/zero >&2; sleep 0.2; printf '\\nend\\n' >&2; echo 1",
            60.0,
        );
        assert_eq!(flood.ask("a").await.unwrap(), "1");
        assert!(dir.path().join("log").metadata().unwrap().len() <= MAX_LOG_BYTES);
        assert_eq!(flood.last_log_line(), "end");
    }

    #[tokio::test]
    async fn no_copy_starts_from_an_edited_script() {
        let dir = tempfile::tempdir().unwrap();
        let script = dir.path().join("once.sh");
        let notes = dir.path().join("notes.txt");
        std::fs::write(&script, "read -r line; echo $line >> $1; echo first").unwrap();
        std::fs::write(&notes, "").unwrap();
        let once = programs(dir.path(), &format!("sh '{}' {}", script.display(), notes.display()), 20.0);
        for line in ["a", "b"] {
            assert_eq!(once.ask(line).await.unwrap(), "first");
        }
        std::fs::write(&script, "read -r line; echo second").unwrap();
        let error = once.ask("c").await.unwrap_err().to_string();
        assert!(error.contains("once.sh was changed during the run"), "{error}");
    }

    #[tokio::test]
    async fn answers_are_not_confused_by_further_lines() {
        let dir = tempfile::tempdir().unwrap();
        let chatty = programs(dir.path(), "while read -r line; do printf 'one\\ntwo\\n'; done", 20.0);
        assert_eq!(chatty.ask("a").await.unwrap(), "one");
        assert!(matches!(chatty.ask("b").await, Err(NoAnswer::Unasked)));
    }
}
