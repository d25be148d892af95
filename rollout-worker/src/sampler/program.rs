//! The program behind a server (`--engine-launch`): it begins and ends with the worker, and is started again if it ends before.

use super::dialect::ServerKind;
use quorum_cluster::process::kill_group;
use serde_json::Value;
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The variable with the key that a server is sent, and started with.
const KEY: &str = "QUORUM_ENGINE_KEY";
/// Longest time from its start to its first answer: large models are read, compiled and warmed up.
const START: Duration = Duration::from_secs(3600);
/// Longest time that one before it may take to give its address back.
const FREE: Duration = Duration::from_secs(30);
/// How often it is started without a whole batch of answers between.
const STARTS: u32 = 3;

/// Leads the server's process group. Once the worker no longer holds its standard input, however that came, all of the group are asked to end, and
/// killed 10 s later.
const KEEPER: &str = r#"exec 3<&0 </dev/null
trap : TERM
(eval "$1") 3<&- & server=$!
(trap : TERM; read -r end <&3; kill -TERM 0; sleep 10; kill -KILL 0) &
wait $server"#;

/// A program that serves.
pub struct Program {
    command: String,
    key: String,
    running: Mutex<Running>,
}

struct Running {
    child: Option<Child>,
    since: Instant,
    /// Since then.
    answered: bool,
    /// Since it last answered a whole batch.
    starts: u32,
    /// Why it is not started again: every batch under way must hear it.
    given_up: Option<String>,
}

/// What a server of this run needs to be told.
#[derive(Debug, Default)]
pub struct Needs {
    /// Rank of the adapters that it will get.
    pub lora_rank: Option<u32>,
    /// `data.min_pixels` and `data.max_pixels`, 0 = as the model says.
    pub pixels: [u64; 2],
    /// The model could split images into tiles, and must not.
    pub untiled: bool,
    /// How its processor is told so; SmolVLM's way if not given.
    pub untiled_settings: Option<Value>,
    /// Whole models come by NCCL.
    pub nccl: bool,
    /// It shares its GPUs with the learner: it must be able to sleep, and is not started before it is needed.
    pub colocated: bool,
}

impl Needs {
    /// `untiled`, or those of `pixels` that are set, as image processors take them.
    pub(super) fn image_sizes(&self) -> Option<Value> {
        if self.untiled {
            return self.untiled_settings.clone().or_else(|| Some(serde_json::json!({"do_image_splitting": false})));
        }
        let set = ["min_pixels", "max_pixels"].into_iter().zip(self.pixels).filter(|(_, pixels)| *pixels > 0);
        (self.pixels != [0; 2]).then(|| set.collect())
    }
}

impl Running {
    fn new(child: Option<Child>, starts: u32) -> Self {
        Self { child, since: Instant::now(), answered: false, starts, given_up: None }
    }

    fn starting(&self) -> Option<Duration> {
        (!self.answered).then(|| START.saturating_sub(self.since.elapsed()))
    }
}

impl Program {
    /// Starts `command` as the server number `n`, at `url`, once nobody else answers there.
    ///
    /// # Errors
    /// It cannot be started, or somebody else is there to stay.
    pub async fn start(kind: ServerKind, command: &str, n: usize, url: &str, needs: &Needs) -> std::io::Result<Self> {
        let command = completed(kind, command, n, url, needs);
        let (address, began) = (url.trim_start_matches("http://").to_owned(), Instant::now());
        while TcpStream::connect(&address).is_ok() {
            if began.elapsed() > FREE {
                let reason =
                    format!("something answers at {url} already: leave out --engine-launch, or name another port");
                return Err(std::io::Error::new(std::io::ErrorKind::AddrInUse, reason));
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let key = Self::given_key().map_or_else(random_key, Ok)?;
        let running = Running::new((!needs.colocated).then(|| spawn(&command, &key)).transpose()?, 1);
        Ok(Self { command, key, running: Mutex::new(running) })
    }

    /// The key in this process's environment.
    pub fn given_key() -> Option<String> {
        std::env::var(KEY).ok().map(|key| key.trim().to_owned()).filter(|key| !key.is_empty())
    }

    /// The key that it was started with: the one given, or one of its own.
    pub fn key(&self) -> &str {
        &self.key
    }

    fn running(&self) -> MutexGuard<'_, Running> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Its server has answered.
    pub fn answered(&self) {
        self.running().answered = true;
    }

    /// It has answered a whole batch.
    pub fn worked(&self) {
        self.running().starts = 0;
    }

    /// Ends its server, which `tend` starts again.
    pub fn end(&self) {
        if let Some(child) = &self.running().child {
            kill_group(child.id());
        }
    }

    /// How much longer its server may be silent, if it is still starting. One that does not run is started.
    ///
    /// # Errors
    /// It ended before it had answered, or again and again: so it would once more.
    pub fn tend(&self) -> Result<Option<Duration>, String> {
        let mut running = self.running();
        if running.child.is_none() && running.given_up.is_none() {
            let child =
                spawn(&self.command, &self.key).map_err(|e| format!("`{}` cannot be started: {e}", self.command))?;
            *running = Running::new(Some(child), 1);
        }
        if let Some(status) = running.child.as_mut().and_then(ended) {
            running.child = None;
            match self.again(&running, status) {
                Ok(child) => *running = Running::new(Some(child), running.starts + 1),
                Err(reason) => running.given_up = Some(reason),
            }
        }
        running.given_up.clone().map_or(Ok(running.starting()), Err)
    }

    /// Whether it runs now. Nothing is started.
    pub(super) fn runs(&self) -> bool {
        self.running().child.as_ref().is_some_and(|child| !is_over(child.id()))
    }

    /// Whether it may still be silent because it is starting.
    pub(super) fn is_starting(&self) -> bool {
        self.running().starting().is_some_and(|left| !left.is_zero())
    }

    fn again(&self, running: &Running, status: ExitStatus) -> Result<Child, String> {
        let command = &self.command;
        let why = match (running.answered, running.starts) {
            (false, _) => "before it answered",
            (true, STARTS..) => "again and again",
            _ => {
                tracing::warn!(command, %status, "the engine has ended and is started again");
                return spawn(command, &self.key).map_err(|e| format!("`{command}` cannot be started again: {e}"));
            }
        };
        Err(format!("`{command}` ended with {status} {why}; the log above says why"))
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if let Some(mut child) = self.running().child.take() {
            drop(child.stdin.take());
            // Nobody waits for it but for the sake of the process table.
            std::thread::spawn(move || child.wait());
        }
    }
}

fn ended(child: &mut Child) -> Option<ExitStatus> {
    is_over(child.id()).then(|| child.wait().ok())?
}

/// Whether it has ended; whoever it left behind is killed first, as nobody could be told apart afterwards.
fn is_over(pid: u32) -> bool {
    // SAFETY: an all-zero record is valid, and the pointer is valid for the call; the child is left to be waited for.
    let over = unsafe {
        let mut info: libc::siginfo_t = std::mem::zeroed();
        let options = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT;
        libc::waitid(libc::P_PID, pid, &mut info, options) == 0 && info.si_pid() != 0
    };
    if over {
        kill_group(pid);
    }
    over
}

fn random_key() -> std::io::Result<String> {
    let mut bytes = [0; 32];
    std::io::Read::read_exact(&mut std::fs::File::open("/dev/urandom")?, &mut bytes)?;
    Ok(quorum_core::digest::sha256_hex(&bytes))
}

fn spawn(command: &str, key: &str) -> std::io::Result<Child> {
    let mut shell = Command::new("sh");
    shell.args(["-c", KEEPER, "engine", command]).stdin(Stdio::piped()).stdout(std::io::stderr());
    shell.envs([("VLLM_SERVER_DEV_MODE", "1"), ("VLLM_ALLOW_RUNTIME_LORA_UPDATING", "1")]);
    // Not among its arguments, which anybody on the machine can read.
    shell.envs([(KEY, key), ("SGLANG_ADMIN_API_KEY", key)]);
    tracing::info!(command, "starting the engine");
    shell.process_group(0).spawn()
}

/// The command with its placeholders filled in; `vllm serve`, `sglang serve` and `sglang.launch_server` get what docs/engines.md asks for and the command leaves out.
fn completed(kind: ServerKind, command: &str, n: usize, url: &str, needs: &Needs) -> String {
    let address = url.trim_start_matches("http://");
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "80"));
    let mut command = command.replace("{n}", &n.to_string()).replace("{port}", port);
    if !command.split_whitespace().any(|word| matches!(word, "serve" | "sglang.launch_server")) {
        return command;
    }
    let address = [("--host", host.trim_matches(['[', ']']).to_owned()), ("--port", port.to_owned())];
    // Flags are written with dashes or underscores, with or without an equals sign.
    let said = command.replace('_', "-");
    let said: Vec<&str> = said.split_whitespace().map(|word| word.split('=').next().unwrap_or(word)).collect();
    // vLLM refuses this flag on CPUs, where it sleeps without it.
    let on_cpu =
        command.contains("VLLM_TARGET_DEVICE=cpu") || std::env::var("VLLM_TARGET_DEVICE").is_ok_and(|d| d == "cpu");
    let sleep = (needs.colocated && !on_cpu).then(|| ("--enable-sleep-mode", String::new()));
    for (flag, value) in address.into_iter().chain(kind.dialect().flags(needs)).chain(sleep) {
        if !said.contains(&flag) {
            command.extend([" ", flag, " ", &value]);
        }
    }
    command.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_vllm_needs_is_added_unless_it_is_said() {
        let needs = Needs { lora_rank: Some(12), pixels: [0, 50176], nccl: true, ..Needs::default() };
        let full = completed(
            ServerKind::Vllm,
            "CUDA_VISIBLE_DEVICES={n} vllm serve dir --port=9",
            1,
            "http://127.0.0.1:8001",
            &needs,
        );
        assert_eq!(
            full,
            "CUDA_VISIBLE_DEVICES=1 vllm serve dir --port=9 --host 127.0.0.1 --enable-scale-out  --logprobs-mode processed_logprobs --enable-lora  \
             --max-lora-rank 16 --mm-processor-kwargs '{\"max_pixels\":50176}'"
        );
        assert_eq!(
            completed(
                ServerKind::Sglang,
                "python -m sglang.launch_server --lora_target_modules all",
                0,
                "http://a:1",
                &needs
            ),
            "python -m sglang.launch_server --lora_target_modules all --host a --port 1 --enable-lora  \
             --max-lora-rank 12 --mm-process-config '{\"image\":{\"max_pixels\":50176}}'"
        );
        let whole =
            completed(ServerKind::Vllm, "vllm serve d", 0, "http://a:1", &Needs { nccl: true, ..Needs::default() });
        assert!(whole.ends_with(r#"--weight-transfer-config '{"backend":"nccl"}'"#), "{whole}");
        let untiled =
            completed(ServerKind::Vllm, "vllm serve d", 0, "http://a:1", &Needs { untiled: true, ..Needs::default() });
        assert!(untiled.ends_with(r#"--mm-processor-kwargs '{"do_image_splitting":false}'"#), "{untiled}");
        let own = completed(ServerKind::Vllm, "./mine.sh {port}", 0, "http://[::1]:8001", &Needs::default());
        assert_eq!(own, "./mine.sh 8001");
        assert!(
            completed(ServerKind::Vllm, "vllm serve d", 0, "http://[::1]:8001", &Needs::default())
                .contains("--host ::1 --port 8001")
        );
    }

    #[tokio::test]
    async fn it_is_started_again_only_after_it_has_answered() {
        const URL: &str = "http://127.0.0.1:1";
        let ended = |program: &Program| {
            let pid = program.running().child.as_ref().unwrap().id();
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
        for _ in 0..=STARTS {
            program.answered();
            program.worked();
            ended(&program);
            program.tend().expect("one that works between its ends is not given up");
        }
        for _ in 1..STARTS {
            program.answered();
            let first = ended(&program);
            assert!(program.tend().unwrap().is_some_and(|left| left > START / 2), "it is starting");
            assert_ne!(program.running().child.as_ref().unwrap().id(), first);
        }
        program.answered();
        ended(&program);
        assert!(program.tend().unwrap_err().contains("again and again"));
    }

    #[tokio::test]
    async fn all_that_it_started_end_with_it() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("pid");
        // A child of the server that does not hear the first request.
        let command = format!("(trap '' TERM; sh -c 'echo $PPID > {0}; exec sleep 600') & sleep 600", file.display());
        let program =
            Program::start(ServerKind::Vllm, &command, 0, "http://127.0.0.1:1", &Needs::default()).await.unwrap();
        let leader = program.running().child.as_ref().unwrap().id();
        while !file.exists() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        drop(program);
        let left = || {
            let group = format!(" {leader} ");
            let of =
                |stat: String| stat.rsplit_once(')').is_some_and(|(_, s)| s.contains(&group) && !s.starts_with(" Z"));
            let all = std::fs::read_dir("/proc").unwrap().flatten();
            all.filter_map(|e| std::fs::read_to_string(e.path().join("stat")).ok()).filter(|s| of(s.clone())).count()
        };
        let began = Instant::now();
        while left() > 0 {
            assert!(began.elapsed() < Duration::from_secs(30), "{} are left", left());
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}
