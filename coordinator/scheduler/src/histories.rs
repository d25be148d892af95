//! Snapshot test of the scheduler's decisions in random histories: which worker gets which prompt, for how long, and
//! what the run waits for.

use super::world::{Op, WORKERS, World};
use quorum_core::seed::Stream;
use std::fmt::Write;

#[path = "../../../tests/frozen.rs"]
mod frozen;

fn op(stream: &mut Stream, i: u64) -> Op {
    let mut below = |n: u64, salt: u64| (stream.uniform(4 * i + salt) * n as f64) as usize;
    let kind = below(50, 0);
    let a = below(3, 1);
    let b = below(40, 2);
    match kind {
        0..=2 => Op::Join(a),
        3..=5 => Op::Beat(a),
        6 => Op::Leave(a),
        7..=14 => Op::Grant(a, b as u32 % 4),
        15..=24 => Op::Submit(a, if b % 4 == 0 { b } else { b % 8 }),
        25 => Op::Fail(a, b % 8),
        26 => Op::Reject(a, b % 8),
        27 => Op::SendBack(b as u32 % 4),
        28..=35 => Op::Durable,
        36..=39 => Op::Tick(b as f64 / 10.0),
        40..=42 => Op::LearnerJoin(a),
        43..=45 => Op::LearnerMeet(a),
        46..=48 => Op::LearnerStep,
        _ => Op::LearnerLeave(a),
    }
}

#[test]
fn decisions_stay() {
    let mut found = String::new();
    for seed in 0..40u64 {
        let mut stream = Stream::named("histories", &[seed]);
        let mut world = World::new(1 + seed as usize % 3, seed % 4);
        (0..WORKERS.len()).for_each(|w| world.apply(&Op::Join(w)));
        let mut waits = Vec::new();
        for i in 0..200 {
            world.apply(&op(&mut stream, i));
            if i % 8 == 0 {
                waits.push(world.waits());
                waits.dedup();
            }
        }
        world.settle();
        writeln!(found, "{seed}: {} | {}", world.given(), waits.join("; ")).unwrap();
    }
    frozen::frozen("decisions", &found);
}
