//! What a seed stands for: the settings of a run, its hosts, and what goes wrong.

use crate::entropy::Dice;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// A machine with one process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    Coordinator,
    Learner,
    /// A worker that breaks the rules.
    Rogue,
    Worker(u8),
}

impl Host {
    pub fn address(self) -> IpAddr {
        let last = match self {
            Self::Coordinator => 1,
            Self::Learner => 2,
            Self::Rogue => 3,
            Self::Worker(n) => 10 + n,
        };
        // A block for documentation: no packet leaves the process.
        Ipv4Addr::new(192, 0, 2, last).into()
    }
}

/// Number of the write at which its host is killed, from 1.
#[derive(Debug, Clone, Copy)]
pub struct Cut(pub u64);

#[derive(Debug, Clone)]
pub struct Scenario {
    pub seed: u64,
    pub workers: u8,
    /// Engines of a worker.
    pub engines: usize,
    pub prompts: u32,
    /// As for `--set`.
    pub settings: Vec<String>,
    /// The one fault; without it the seed chooses many.
    pub cut: Option<Cut>,
}

impl Scenario {
    pub fn new(seed: u64, prompts: Option<u32>, cut: Option<Cut>) -> Self {
        let mut dice = Dice::new("scenario", seed);
        let prompts = prompts.unwrap_or(dice.within(2..9) as u32);
        // The answers are hashes, so a vote can collapse by chance. That must not end the run.
        let always = "preset=digits-grpo rollout.group_size=4 rollout.max_new_tokens=6 view.count=2 vote.min_votes=1 \
                      optim.gradient_batches=1 eval.samples=2 cluster.insecure=true cluster.calls_per_second=0 \
                      sentinel.on_trip=note";
        let modes =
            ["", "rollout.max_lag=1", "rollout.refill=2", "rollout.max_lag=3", "teacher.samples=4 teacher.every=3"];
        let mode = modes[seed as usize % modes.len()];
        // Votes beside the groups. The first seeds stay those in which the planted bugs are found.
        let asks_blind = seed >= 200 && seed.is_multiple_of(3) && !mode.contains("max_lag");
        let beside = if asks_blind { "rollout.blind_share=0.5" } else { "" };
        let chosen = format!(
            "{always} {mode} {beside} run.seed={} run.steps={} rollout.prompts_per_step={prompts} checkpoint.every={} \
             eval.every={} cluster.prompts_per_lease={} cluster.relay_fanout={} cluster.weight_delta={} \
             cluster.lease_seconds={}",
            seed as u32,
            if cut.is_some() { 4 } else { dice.within(5..10) },
            dice.within(1..4),
            dice.pick(&[0, 3]),
            dice.pick(&[1, 2, 16]).max(prompts / 16),
            dice.pick(&[0, 1, 1, 2]),
            dice.one_in(2),
            dice.pick(&[60, 3600]),
        );
        let settings = chosen.split_whitespace().map(str::to_owned).collect();
        Self { seed, workers: dice.within(1..5) as u8, engines: dice.pick(&[1, 1, 2]), prompts, settings, cut }
    }

    /// The same run with one worker, and nothing that goes wrong.
    pub fn undisturbed(&self) -> Self {
        Self { workers: 1, engines: 1, cut: Some(Cut(0)), ..self.clone() }
    }

    /// Whether the learner keeps its weights through an outage. Otherwise it loads a checkpoint, as one of an earlier
    /// release does. The first seeds stay those in which the planted bugs are found.
    pub fn learner_carries_on(&self) -> bool {
        self.seed >= 200 && !self.seed.is_multiple_of(7)
    }

    /// Those that keep to the rules.
    pub fn hosts(&self) -> Vec<Host> {
        [Host::Coordinator, Host::Learner].into_iter().chain((0..self.workers).map(Host::Worker)).collect()
    }

    /// Something that goes wrong, and for how long.
    pub fn fault(&self, dice: &mut Dice) -> (Fault, Duration) {
        let hosts = self.hosts();
        let member = dice.pick(&hosts[1..]);
        let host = dice.pick(&[Host::Coordinator, member]);
        let other = Some(dice.pick(&hosts)).filter(|h| *h != member && dice.one_in(3)).unwrap_or(Host::Coordinator);
        let (from, to) = dice.pick(&[(member, other), (other, member)]);
        let fault = match dice.within(0..13) {
            0 | 1 => Fault::Crash(host),
            2 | 3 => Fault::CrashAtWrite(host, dice.within(1..30)),
            4 => Fault::Partition(from, to),
            5 => Fault::HalfOpen(from, to),
            6 => Fault::Delay(from, to),
            7 => Fault::Reset(member),
            8 => Fault::Slow(host),
            9 if host == Host::Coordinator => Fault::ClockJump(host, Duration::from_secs(dice.pick(&[5, 60, 7200]))),
            9 => Fault::ClockJump(host, dice.millis(1_000..120_000)),
            10 => Fault::FullDisk,
            _ => Fault::Rogue,
        };
        // Most faults end before any member is declared lost; some outlast the heartbeat, keepalive and transfer
        // timeouts.
        let longest = dice.pick(&[1_000, 4_000, 4_000, 15_000, 15_000, 90_000]);
        (fault, dice.millis(100..longest))
    }
}

/// What goes wrong for a while.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The process is gone; with the coordinator, some sectors of the ledger that were not synced.
    Crash(Host),
    /// The same in the middle of what it does: at its Nth write from now on.
    CrashAtWrite(Host, u64),
    /// Packets are lost both ways, and never sent again.
    Partition(Host, Host),
    /// They are lost from the first to the second.
    HalfOpen(Host, Host),
    /// They arrive when it is over, behind those of others.
    Delay(Host, Host),
    /// Connections of a member break now and then, with what had arrived but was not read.
    Reset(Host),
    /// Arithmetic, or the ledger's disk, takes twenty times as long.
    Slow(Host),
    /// As after SIGSTOP and SIGCONT.
    ClockJump(Host, Duration),
    FullDisk,
    /// A worker joins that submits what it must not, and hands on false weights.
    Rogue,
}
