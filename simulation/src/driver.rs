//! Steps one run to its end: a few faults at once, then calm until a step is committed, and again.

use crate::scenario::{Cut, Fault, Host, Scenario};
use crate::world::{World, world};
use crate::{disk, hosts};
use anyhow::{Context, anyhow, bail, ensure};
use quorum_store::ledger::Ledger;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

const TICK: Duration = Duration::from_millis(20);
/// Longest time without progress while nothing is wrong.
const HANG: Duration = Duration::from_secs(30);
/// Longest fault before the first step. A run rightly ends if its members do not join within `cluster.join_seconds`.
const LONGEST_FIRST_FAULT: Duration = Duration::from_secs(30);
/// Longest run: one that replays for ever makes progress, too.
const LONGEST: Duration = Duration::from_secs(7200);

/// What a run leaves that must not depend on faults, each part with its name.
type EndState = [(&'static str, String); 4];

/// Statistics of a run that satisfied every invariant.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct RunStats {
    /// Simulated.
    pub seconds: f64,
    /// Longest time without progress while nothing was wrong.
    pub longest_wait_seconds: f64,
    pub prompts: u64,
    pub faults: u64,
    pub crashes: u64,
    pub lost_sectors: u64,
    pub writes: u64,
    pub fingerprint: String,
}

/// Does the run twice, undisturbed and not, and compares what is left.
///
/// # Errors
/// The promise that was broken.
pub fn judge(scenario: &Scenario) -> anyhow::Result<RunStats> {
    let (expected, _) = run(&scenario.undisturbed()).context("without any fault")?;
    let (found, stats) = run(scenario)?;
    for ((name, expected), (_, found)) in expected.iter().zip(&found) {
        ensure!(expected == found, "D4: {name} is not that of the undisturbed run:\n{found:?}\n{expected:?}");
    }
    Ok(stats)
}

fn run(scenario: &Scenario) -> anyhow::Result<(EndState, RunStats)> {
    // Use a RAM-backed directory if there is one: the disk under test is simulated.
    let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())?;
    hosts::write_data(scenario, dir.path())?;
    world(|w| *w = World { cut: scenario.cut.map_or(0, |Cut(n)| n), ..World::new(scenario.seed) });
    tracing::info!("{scenario:?}");
    let stats = Driver::new(scenario, dir.path()).finish().with_context(|| format!("at {:.2?}", world(|w| w.now)))?;
    let ledger = Ledger::inspect(&dir.path().join("run/ledger.db"))?;
    let left = [
        ("the digest of a version", format!("{:?}", ledger.steps.iter().map(|s| &s.digest).collect::<Vec<_>>())),
        ("an evaluation", format!("{:?}", ledger.evals)),
        ("the count of samples", ledger.samples.to_string()),
        ("metrics.jsonl", std::fs::read_to_string(dir.path().join("run/metrics.jsonl"))?),
    ];
    Ok((left, stats))
}

struct Driver<'a> {
    scenario: &'a Scenario,
    sim: turmoil::Sim<'a>,
    down: BTreeSet<Host>,
    stats: RunStats,
}

impl<'a> Driver<'a> {
    fn new(scenario: &'a Scenario, dir: &'a Path) -> Self {
        let mut sim = turmoil::Builder::new()
            .rng_seed(scenario.seed)
            .tick_duration(TICK)
            .max_message_latency(Duration::from_millis(100))
            .tcp_capacity(1 << 16)
            .enable_random_order()
            .build();
        for host in scenario.hosts().into_iter().chain([Host::Rogue]) {
            sim.host(host.address(), move || hosts::live(host, scenario.clone(), dir.to_owned()));
        }
        sim.crash(Host::Rogue.address());
        Self { scenario, sim, down: BTreeSet::new(), stats: RunStats::default() }
    }

    fn finish(mut self) -> anyhow::Result<RunStats> {
        while !world(|w| w.history.complete) {
            if self.scenario.cut.is_none() {
                self.storm()?;
            }
            self.calm()?;
        }
        world(|w| {
            w.faults = Default::default();
            w.fuses = Default::default();
            w.cut = Default::default();
            ensure!(
                w.history.has_acknowledgements(),
                "no worker has logged `group accepted`, which the history goes by"
            );
            let fingerprint = w.history.fingerprint.finalize().to_hex().to_string();
            Ok(RunStats {
                seconds: w.now.as_secs_f64(),
                prompts: w.history.trained,
                writes: w.writes,
                fingerprint,
                ..self.stats
            })
        })
    }

    /// Up to three faults that overlap.
    fn storm(&mut self) -> anyhow::Result<()> {
        let mut changes = Vec::new();
        world(|w| {
            for _ in 0..w.dice.within(1..4) {
                let start = w.now + w.dice.millis(0..2000);
                let (fault, lasts) = self.scenario.fault(&mut w.dice);
                let lasts = if w.history.committed == 0 { lasts.min(LONGEST_FIRST_FAULT) } else { lasts };
                changes.extend([(start, fault, true), (start + lasts, fault, false)]);
            }
        });
        changes.sort_by_key(|(at, ..)| *at);
        for (at, fault, begins) in changes {
            while self.sim.elapsed() < at {
                if !self.tick()? {
                    return Ok(());
                }
            }
            tracing::warn!("{fault:?} {}", if begins { "begins" } else { "is over" });
            if begins {
                self.begin(fault)
            } else {
                self.end(fault)
            }
            self.bury()?;
        }
        Ok(())
    }

    /// Nothing goes wrong until the next step is committed, and the run must get there (INV-7).
    fn calm(&mut self) -> anyhow::Result<()> {
        let (committed, mut progress, mut since) = world(|w| (w.history.committed, w.history.progress, w.now));
        while world(|w| !w.history.complete && w.history.committed == committed) {
            self.down.clone().into_iter().for_each(|host| self.revive(host));
            self.tick()?;
            let (further, now) = world(|w| (w.history.progress, w.now));
            ensure!(now - since <= HANG, "INV-7: nothing has been wrong for {HANG:?}, and the run has got no further");
            self.stats.longest_wait_seconds = self.stats.longest_wait_seconds.max((now - since).as_secs_f64());
            if further > progress {
                progress = further;
                since = now;
            }
        }
        Ok(())
    }

    /// False once the run is complete.
    fn tick(&mut self) -> anyhow::Result<bool> {
        self.sim.step().map_err(|error| anyhow!("{error}"))?;
        world(|w| w.now = self.sim.elapsed());
        if let Some(violation) = world(|w| w.history.violation.take()) {
            bail!(violation);
        }
        ensure!(self.sim.elapsed() < LONGEST, "the run does not end");
        self.bury()?;
        Ok(world(|w| !w.history.complete))
    }

    /// Takes the tasks away from hosts that were killed.
    fn bury(&mut self) -> anyhow::Result<()> {
        for host in self.scenario.hosts() {
            if world(|w| w.dead.contains(&host.address())) && self.down.insert(host) {
                tracing::warn!("{host:?} is dead");
                self.sim.crash(host.address());
                self.stats.crashes += 1;
                if host == Host::Coordinator {
                    self.stats.lost_sectors += disk::lose_power()?;
                    world(|w| w.history.complete = false);
                }
            }
        }
        Ok(())
    }

    fn revive(&mut self, host: Host) {
        world(|w| (w.fuses.remove(&host.address()), w.dead.remove(&host.address())));
        if self.down.remove(&host) {
            self.sim.bounce(host.address());
        }
    }

    fn begin(&mut self, fault: Fault) {
        self.stats.faults += 1;
        world(|w| w.faults.push(fault));
        match fault {
            Fault::Crash(host) => _ = world(|w| w.dead.insert(host.address())),
            Fault::CrashAtWrite(host, writes) => _ = world(|w| w.fuses.insert(host.address(), writes)),
            Fault::Partition(a, b) => self.sim.partition(a.address(), b.address()),
            Fault::HalfOpen(from, to) => self.sim.partition_oneway(from.address(), to.address()),
            Fault::Delay(a, b) => self.sim.hold(a.address(), b.address()),
            Fault::ClockJump(host, by) => _ = world(|w| w.jumps.insert(host, by)),
            Fault::Rogue => self.sim.bounce(Host::Rogue.address()),
            Fault::Reset(_) | Fault::Slow(_) | Fault::FullDisk => {}
        }
    }

    fn end(&mut self, fault: Fault) {
        world(|w| w.faults.retain(|other| *other != fault));
        match fault {
            Fault::Crash(host) | Fault::CrashAtWrite(host, _) => self.revive(host),
            Fault::Partition(a, b) | Fault::HalfOpen(a, b) => self.sim.repair(a.address(), b.address()),
            Fault::Delay(a, b) => self.sim.release(a.address(), b.address()),
            Fault::Rogue => self.sim.crash(Host::Rogue.address()),
            Fault::ClockJump(..) | Fault::Reset(_) | Fault::Slow(_) | Fault::FullDisk => {}
        }
    }
}
