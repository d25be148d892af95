//! An inference server that the worker launches (`--engine-launch`), restarts if it exits, and stops at the end.

use super::dialect::ServerKind;
use super::vllm;
use quorum_cluster::process::Child;
use serde_json::Value;
use std::net::TcpStream;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The environment variable with the server's API key.
const KEY: &str = "QUORUM_ENGINE_KEY";
/// Timeout from launch to the first answer: large models are loaded, compiled and warmed up.
const START: Duration = Duration::from_secs(3600);
/// How long a previous server may take to release the address.
const FREE: Duration = Duration::from_secs(30);
/// Launches allowed without a completed batch in between.
const STARTS: u32 = 3;

/// A shell that leads the server's process group. When the worker's end of its standard input closes, for whatever
/// reason, it sends SIGTERM to the group, and SIGKILL 10 s later.
const KEEPER: &str = r#"exec 3<&0 </dev/null
trap : TERM
(eval "$1") 3<&- & server=$!
(trap : TERM; read -r end <&3; kill -TERM 0; sleep 10; kill -KILL 0) &
wait $server"#;

/// A launched server.
pub struct Program {
    command: String,
    key: String,
    running: Mutex<Running>,
}

struct Running {
    child: Option<Child>,
    since: Instant,
    /// Whether it has answered since this launch.
    answered: bool,
    /// Launches since the last completed batch.
    starts: u32,
    /// Why it is not restarted; every batch in progress fails with this.
    given_up: Option<String>,
}

/// The run's settings that a server must be launched with.
#[derive(Debug, Default)]
pub struct Needs {
    /// Rank of the adapters that it will get.
    pub lora_rank: Option<u32>,
    /// `data.min_pixels` and `data.max_pixels`, 0 = as the model says.
    pub pixels: [u64; 2],
    /// The model must cut no tiles, or fewer than its checkpoint says.
    pub untiled: bool,
    /// The processor's settings for that; SmolVLM's by default.
    pub untiled_settings: Option<Value>,
    /// Full weights arrive by NCCL.
    pub nccl: bool,
    /// It shares its GPUs with the learner: it must be able to sleep, and is not started before it is needed.
    pub colocated: bool,
    /// The most responses that the worker asks for at once.
    pub sequences: usize,
}

impl Needs {
    /// The image processor's settings for `untiled` or `pixels`.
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
    /// Starts `command` as server number `n`, once the address of `url` is free.
    ///
    /// # Errors
    /// It cannot be started, or the address stays in use.
    pub async fn start(kind: ServerKind, command: &str, n: usize, url: &str, needs: &Needs) -> std::io::Result<Self> {
        let command = completed(kind, command, n, url, needs);
        let address = url.trim_start_matches("http://").to_owned();
        let began = Instant::now();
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

    /// The key that it was started with: the given one, or a random one.
    pub fn key(&self) -> &str {
        &self.key
    }

    fn running(&self) -> MutexGuard<'_, Running> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the server has answered.
    pub fn answered(&self) {
        self.running().answered = true;
    }

    /// Records that the server has completed a batch.
    pub fn worked(&self) {
        self.running().starts = 0;
    }

    /// Kills the server; `tend` restarts it.
    pub fn end(&self) {
        if let Some(child) = &self.running().child {
            child.kill();
        }
    }

    /// Launches the server if it is not running. Returns the rest of its start-up timeout, if it is still starting.
    ///
    /// # Errors
    /// It exited before its first answer, or repeatedly, so a restart would not help.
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
        self.running().child.as_ref().is_some_and(|child| !is_over(child))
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
        // `KEEPER` stops the server gracefully once its standard input is closed.
        self.running().child.take().into_iter().for_each(Child::detach);
    }
}

fn ended(child: &mut Child) -> Option<ExitStatus> {
    is_over(child).then(|| child.status())?
}

/// Whether the server has exited. If so, the rest of its group is killed, which is only safe before it is reaped.
fn is_over(child: &Child) -> bool {
    let over = child.has_exited();
    if over {
        child.kill();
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
    Child::spawn_group(&mut shell)
}

/// The command with its placeholders filled in; `vllm serve`, `sglang serve` and `sglang.launch_server` get what
/// docs/gpu.md asks for and the command leaves out.
fn completed(kind: ServerKind, command: &str, n: usize, url: &str, needs: &Needs) -> String {
    let address = url.trim_start_matches("http://");
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "80"));
    let mut command = command.replace("{n}", &n.to_string()).replace("{port}", port);
    if !command.split_whitespace().any(|word| matches!(word, "serve" | "sglang.launch_server")) {
        return command;
    }
    let address = [("--host", host.trim_matches(['[', ']']).to_owned()), ("--port", port.to_owned())];
    // Flags are written with dashes or underscores, with or without an equals sign.
    let given = command.replace('_', "-");
    let given: Vec<&str> = given.split_whitespace().map(|word| word.split('=').next().unwrap_or(word)).collect();
    let on_cpu =
        command.contains("VLLM_TARGET_DEVICE=cpu") || std::env::var("VLLM_TARGET_DEVICE").is_ok_and(|d| d == "cpu");
    let on_gpu = (kind == ServerKind::Vllm && !on_cpu).then(|| vllm::gpu_flags(needs, &given));
    for (flag, value) in address.into_iter().chain(kind.dialect().flags(needs)).chain(on_gpu.into_iter().flatten()) {
        if !given.contains(&flag) {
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
            "CUDA_VISIBLE_DEVICES=1 vllm serve dir --port=9 --host 127.0.0.1 --enable-scale-out  --logprobs-mode \
             processed_logprobs --enable-lora  --max-lora-rank 16 --mm-processor-kwargs '{\"max_pixels\":50176}'"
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

    #[test]
    fn vllm_on_a_gpu_leaves_room_for_the_learner_and_takes_all_sequences() {
        let added = |command: &str, colocated, sequences| {
            let needs = Needs { colocated, sequences, ..Needs::default() };
            let whole = completed(ServerKind::Vllm, command, 0, "http://a:1", &needs);
            whole.split_once("processed_logprobs").unwrap().1.split_whitespace().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            added("vllm serve d", true, 320),
            "--enable-sleep-mode --gpu-memory-utilization 0.8 --max-num-seqs 320"
        );
        assert_eq!([256, 9999].map(|n| added("vllm serve d", false, n)), ["", "--max-num-seqs 1024"]);
        for own in ["--gpu_memory_utilization=0.5", "--device-memory-utilization 0.5", "--kv-cache-memory-bytes 9G"] {
            assert_eq!(added(&format!("vllm serve d {own} --max-num-seqs 8"), true, 320), "--enable-sleep-mode");
        }
        assert_eq!(added("vllm serve d --config own.yaml", true, 320), "--enable-sleep-mode");
        assert_eq!(added("VLLM_TARGET_DEVICE=cpu vllm serve d", true, 320), "");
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
