//! An inference server that the worker launches (`--engine-launch`), restarts if it exits, and stops at the end.

use super::dialect::ServerKind;
use super::needs::{Needs, complete_command, takes_seed, takes_socket};
use super::worker_dir::WorkerDir;
use quorum_cluster::process::Child;
use quorum_core::seed::Stream;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The environment variable with the server's API key.
const KEY_VARIABLE: &str = "QUORUM_ENGINE_KEY";
/// Timeout from launch to the first answer: large models are loaded, compiled and warmed up.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(3600);
/// How long a previous server may take to release the address.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(30);
/// A socket's path has at most 107 bytes, for which a cluster's `TMPDIR` is often too long.
const SOCKET_ROOT: &str = "/tmp";
/// vLLM's seed must fit a signed 32-bit number.
const SEEDS: u64 = 1 << 31;
/// Launches allowed without a completed batch in between.
const MAX_STARTS: u32 = 3;

/// A shell that leads the server's process group. When the worker's end of its standard input closes, for whatever
/// reason, it sends SIGTERM to the group, and SIGKILL 10 s later.
const SUPERVISOR_SCRIPT: &str = r#"exec 3<&0 </dev/null
trap : TERM
(eval "$1") 3<&- & server=$!
(trap : TERM; read -r end <&3; kill -TERM 0; sleep 10; kill -KILL 0) &
wait $server"#;

/// A launched server.
pub struct Program {
    launch: Launch,
    state: Mutex<ProcessState>,
}

/// How the server is started, each time.
struct Launch {
    /// Without the seed and the socket, so that the same failure has the same message.
    command: String,
    key: String,
    /// As [`Needs::partial_updates`].
    partial_updates: bool,
    /// The private folder of its Unix socket, unless it listens on a port. vLLM's key does not guard its weights.
    socket_dir: Option<WorkerDir>,
    /// With the number of earlier `launches`, these give its seed, if it takes one.
    seed_parts: Option<[u64; 2]>,
    launches: AtomicU64,
}

struct ProcessState {
    child: Option<Child>,
    since: Instant,
    /// Whether it has answered since this launch.
    answered: bool,
    /// Launches since the last completed batch.
    starts: u32,
    /// Why it is not restarted; every batch in progress fails with this.
    given_up: Option<ProgramError>,
}

/// Why a launched server is not running.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum ProgramError {
    #[error("{0}")]
    NotStarted(String),
    /// It ran and ended, so its own output has the cause.
    #[error("{0}; the log above says why")]
    Ended(String),
}

impl ProcessState {
    fn new(child: Option<Child>, starts: u32) -> Self {
        Self { child, since: Instant::now(), answered: false, starts, given_up: None }
    }

    /// The rest of the start-up timeout, or `None` once the server has answered.
    fn startup_time_left(&self) -> Option<Duration> {
        if self.answered {
            return None;
        }
        Some(STARTUP_TIMEOUT.saturating_sub(self.since.elapsed()))
    }
}

impl Program {
    /// Starts `command` as server number `n`, on a Unix socket, or else once the address of `url` is free.
    ///
    /// # Errors
    /// It cannot be started, or the address stays in use.
    pub async fn start(kind: ServerKind, command: &str, n: usize, url: &str, needs: &Needs) -> std::io::Result<Self> {
        let socket_dir = takes_socket(kind, command, url).then(create_socket_dir).transpose()?;
        if socket_dir.is_none() {
            wait_until_free(url).await?;
        }
        let seed_parts = takes_seed(kind, command).then_some([needs.seed, n as u64]);
        let command = complete_command(kind, command, n, url, needs);

        let key = match Self::given_key() {
            Some(key) => key,
            None => random_key()?,
        };
        let partial_updates = needs.partial_updates;
        let launch = Launch { command, key, partial_updates, socket_dir, seed_parts, launches: AtomicU64::new(0) };
        let child = if needs.colocated { None } else { Some(launch.spawn()?) };
        let state = ProcessState::new(child, 1);
        Ok(Self { launch, state: Mutex::new(state) })
    }

    /// The key in this process's environment.
    pub fn given_key() -> Option<String> {
        std::env::var(KEY_VARIABLE).ok().map(|key| key.trim().to_owned()).filter(|key| !key.is_empty())
    }

    /// The key that it was started with: the given one, or a random one.
    pub fn key(&self) -> &str {
        &self.launch.key
    }

    /// The Unix socket on which it listens, if any.
    pub(super) fn socket(&self) -> Option<PathBuf> {
        self.launch.socket_dir.as_ref().map(locate_socket)
    }

    fn state(&self) -> MutexGuard<'_, ProcessState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the server has answered.
    pub fn answered(&self) {
        self.state().answered = true;
    }

    /// Records that the server has completed a batch.
    pub fn worked(&self) {
        self.state().starts = 0;
    }

    /// Kills the server; `tend` restarts it.
    pub fn end(&self) {
        if let Some(child) = &self.state().child {
            child.kill();
        }
    }

    /// Launches the server if it is not running. Returns the rest of its start-up timeout, if it is still starting.
    ///
    /// # Errors
    /// It exited before its first answer, or repeatedly, so a restart would not help.
    pub fn tend(&self) -> Result<Option<Duration>, String> {
        self.keep_running().map_err(|error| error.to_string())
    }

    /// As [`Self::tend`], for a caller that words the error itself.
    pub(super) fn keep_running(&self) -> Result<Option<Duration>, ProgramError> {
        let mut state = self.state();
        if state.child.is_none() && state.given_up.is_none() {
            let child = self
                .launch
                .spawn()
                .map_err(|e| ProgramError::NotStarted(format!("`{}` cannot be started: {e}", self.launch.command)))?;
            *state = ProcessState::new(Some(child), 1);
        }
        if let Some(status) = state.child.as_mut().and_then(reap_if_exited) {
            state.child = None;
            match self.restart(&state, status) {
                Ok(child) => *state = ProcessState::new(Some(child), state.starts + 1),
                Err(reason) => state.given_up = Some(reason),
            }
        }

        match &state.given_up {
            Some(reason) => Err(reason.clone()),
            None => Ok(state.startup_time_left()),
        }
    }

    /// Whether it runs now. Nothing is started.
    pub(super) fn is_running(&self) -> bool {
        self.state().child.as_ref().is_some_and(|child| !clean_up_if_exited(child))
    }

    /// Whether it may still be silent because it is starting.
    pub(super) fn is_starting(&self) -> bool {
        self.state().startup_time_left().is_some_and(|left| !left.is_zero())
    }

    /// Restarts a server that exited with `status`, or says why that would not help.
    fn restart(&self, state: &ProcessState, status: ExitStatus) -> Result<Child, ProgramError> {
        let command = &self.launch.command;
        if state.answered && state.starts < MAX_STARTS {
            tracing::warn!(command, %status, "the engine has ended and is started again");
            return self
                .launch
                .spawn()
                .map_err(|e| ProgramError::NotStarted(format!("`{command}` cannot be started again: {e}")));
        }
        let why = if state.answered { "again and again" } else { "before it answered" };
        Err(ProgramError::Ended(format!("`{command}` ended with {status} {why}")))
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // `SUPERVISOR_SCRIPT` stops the server gracefully once its standard input is closed.
        if let Some(child) = self.state().child.take() {
            child.detach();
        }
        if let Some(socket) = self.socket() {
            let _ = std::fs::remove_file(socket);
        }
    }
}

fn create_socket_dir() -> std::io::Result<WorkerDir> {
    WorkerDir::create(SOCKET_ROOT.as_ref(), "quorum-socket-")
}

fn locate_socket(dir: &WorkerDir) -> PathBuf {
    dir.dir.join("socket")
}

/// Waits until nothing listens at `url`.
async fn wait_until_free(url: &str) -> std::io::Result<()> {
    let address = url.trim_start_matches("http://");
    let began = Instant::now();
    while TcpStream::connect(address).is_ok() {
        if began.elapsed() > ADDRESS_TIMEOUT {
            let reason = format!("something answers at {url} already: leave out --engine-launch, or name another port");
            return Err(std::io::Error::new(std::io::ErrorKind::AddrInUse, reason));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

fn reap_if_exited(child: &mut Child) -> Option<ExitStatus> {
    if clean_up_if_exited(child) { child.status() } else { None }
}

/// Whether the server has exited. If so, the rest of its group is killed, which is only safe before it is reaped.
fn clean_up_if_exited(child: &Child) -> bool {
    let exited = child.has_exited();
    if exited {
        child.kill();
    }
    exited
}

fn random_key() -> std::io::Result<String> {
    let mut bytes = [0; 32];
    std::io::Read::read_exact(&mut std::fs::File::open("/dev/urandom")?, &mut bytes)?;
    Ok(quorum_core::digest::sha256_hex(&bytes))
}

impl Launch {
    fn spawn(&self) -> std::io::Result<Child> {
        let Self { key, partial_updates, .. } = self;
        let mut command = self.command.clone();
        if let Some([seed, server]) = self.seed_parts {
            let launch = self.launches.fetch_add(1, Ordering::Relaxed);
            command += &format!(" --seed {}", Stream::named("server", &[seed, server]).below(SEEDS, launch));
        }
        if let Some(socket) = self.socket_dir.as_ref().map(locate_socket) {
            command += &format!(" --uds {}", quorum_core::shell::path(&socket));
            // vLLM does not replace the socket of a server that has crashed.
            let _ = std::fs::remove_file(socket);
        }

        let mut shell = Command::new("sh");
        shell.args(["-c", SUPERVISOR_SCRIPT, "engine", &command]).stdin(Stdio::piped()).stdout(std::io::stderr());
        shell.envs([("VLLM_SERVER_DEV_MODE", "1"), ("VLLM_ALLOW_RUNTIME_LORA_UPDATING", "1")]);
        // The front end in Rust lacks some of the routes.
        shell.envs([("VLLM_NO_USAGE_STATS", "1"), ("VLLM_USE_RUST_FRONTEND", "0")]);
        if std::env::var_os("VLLM_RPC_BASE_PATH").is_none() {
            shell.env("VLLM_RPC_BASE_PATH", SOCKET_ROOT);
        }
        if *partial_updates {
            // By default, vLLM refuses an update that lacks some of the model's tensors.
            shell.env("VLLM_RELOAD_MODE", "layerwise");
        }
        // The key goes in the environment, because anybody on the machine can read the arguments.
        shell.envs([(KEY_VARIABLE, key), ("VLLM_API_KEY", key), ("SGLANG_ADMIN_API_KEY", key)]);
        tracing::info!(command, "starting the engine");
        Child::spawn_group(&mut shell)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[tokio::test]
    async fn it_is_started_again_only_after_it_has_answered() {
        const URL: &str = "http://127.0.0.1:1";
        let ended = |program: &Program| {
            let pid = program.state().child.as_ref().unwrap().id();
            while std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|s| !s.contains(") Z ")) {
                std::thread::sleep(Duration::from_millis(10));
            }
            pid
        };
        let program = Program::start(ServerKind::Vllm, "exit 3", 0, URL, &Needs::default()).await.unwrap();
        ended(&program);
        let error = program.tend().unwrap_err();
        assert!(error.contains("`exit 3` ended with exit status: 3 before it answered"), "{error}");
        assert_eq!(program.tend(), Err(error), "another batch must not wait for it");

        let program = Program::start(ServerKind::Vllm, "X=1 true", 0, URL, &Needs::default()).await.unwrap();
        for _ in 0..=MAX_STARTS {
            program.answered();
            program.worked();
            ended(&program);
            program.tend().expect("one that works between its ends is not given up");
        }
        for _ in 1..MAX_STARTS {
            assert!(program.is_starting());
            program.answered();
            assert!(!program.is_starting());
            let first = ended(&program);
            assert!(program.tend().unwrap().is_some_and(|left| left > STARTUP_TIMEOUT / 2), "it is starting");
            assert_ne!(program.state().child.as_ref().unwrap().id(), first);
        }
        program.answered();
        ended(&program);
        assert!(program.tend().unwrap_err().contains("again and again"));
    }

    /// Returns a launched server's key and the environment that it got.
    async fn read_environment(needs: &Needs) -> (String, Vec<String>) {
        let dir = tempfile::tempdir().unwrap();
        let command = format!("cd {} && env > draft && mv draft seen", dir.path().display());
        let program = Program::start(ServerKind::Vllm, &command, 0, "http://127.0.0.1:1", needs).await.unwrap();
        let read = || std::fs::read_to_string(dir.path().join("seen")).ok();
        let seen = quorum_cluster::process::poll_for(Duration::from_secs(60), read).unwrap();
        (program.key().to_owned(), seen.lines().map(str::to_owned).collect())
    }

    #[tokio::test]
    async fn it_demands_a_fresh_key_reports_nothing_and_takes_partial_updates_if_needed() {
        let layerwise = "VLLM_RELOAD_MODE=layerwise".to_owned();
        let (key, variables) = read_environment(&Needs::default()).await;
        assert!(variables.contains(&format!("VLLM_API_KEY={key}")));
        assert!(variables.contains(&"VLLM_NO_USAGE_STATS=1".to_owned()));
        assert!(!variables.contains(&layerwise));

        let (next_key, variables) = read_environment(&Needs { partial_updates: true, ..Needs::default() }).await;
        assert_ne!(next_key, key);
        assert!(variables.contains(&layerwise));
    }

    /// The arguments of a vLLM that ends at once, and whose file `started` gets a line each time.
    async fn list_launches(seed: u64, server: usize) -> [Vec<String>; 2] {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("started");
        let command = format!("echo >> {} serve", file.display());
        let needs = Needs { seed, ..Needs::default() };
        let program = Program::start(ServerKind::Vllm, &command, server, "http://127.0.0.1:1", &needs).await.unwrap();
        let socket = program.socket().unwrap();
        assert_eq!(socket.parent().unwrap().metadata().unwrap().permissions().mode() & 0o777, 0o700);
        std::fs::write(&socket, "").unwrap();
        program.answered();
        let read = || {
            let _ = program.tend();
            let text = std::fs::read_to_string(&file).ok()?;
            let words = |line: &str| line.split_whitespace().map(str::to_owned).collect();
            Vec::from_iter(text.lines().map(words)).try_into().ok()
        };
        let launches: [Vec<String>; 2] = quorum_cluster::process::poll_for(Duration::from_secs(60), read).unwrap();
        assert!(launches[0].ends_with(&["--uds".to_owned(), socket.display().to_string()]), "{launches:?}");
        assert!(!launches[0].contains(&"--port".to_owned()), "{launches:?}");
        assert!(!socket.exists(), "the first server's socket is in the way");
        launches
    }

    #[tokio::test]
    async fn vllm_gets_a_private_socket_and_another_seed_for_each_run_server_and_start() {
        let mut seeds = std::collections::BTreeSet::new();
        for (seed, server) in [(0, 0), (0, 1), (1, 0), (0, 0)] {
            for arguments in list_launches(seed, server).await {
                seeds.extend(arguments.into_iter().skip_while(|word| word != "--seed").nth(1));
            }
        }
        assert_eq!(seeds.len(), 6);
    }

    #[tokio::test]
    async fn all_that_it_started_end_with_it() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("pid");
        // A child of the server that does not hear the first request.
        let command = format!("(trap '' TERM; sh -c 'echo $PPID > {0}; exec sleep 600') & sleep 600", file.display());
        let program =
            Program::start(ServerKind::Vllm, &command, 0, "http://127.0.0.1:1", &Needs::default()).await.unwrap();
        let leader = program.state().child.as_ref().unwrap().id();
        while !file.exists() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let left = || {
            let group = format!(" {leader} ");
            let is_in_group =
                |stat: String| stat.rsplit_once(')').is_some_and(|(_, s)| s.contains(&group) && !s.starts_with(" Z"));
            let all = std::fs::read_dir("/proc").unwrap().flatten();
            all.filter_map(|e| std::fs::read_to_string(e.path().join("stat")).ok())
                .filter(|s| is_in_group(s.clone()))
                .count()
        };
        assert!(left() > 0, "the group is found while it runs");
        drop(program);
        let began = Instant::now();
        while left() > 0 {
            assert!(began.elapsed() < Duration::from_secs(30), "{} are left", left());
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}
