//! Snapshot test of the scheduler's decisions in random histories: which worker gets which prompt, for how long, and
//! what the run waits for.

use super::world::{Op, WORKERS, World};
use quorum_core::seed::Stream;
use std::fmt::Write;

#[path = "../../../tests/frozen.rs"]
mod frozen;

fn draw_op(stream: &mut Stream, index: u64) -> Op {
    let mut draw_below = |n: u64, salt: u64| (stream.uniform(4 * index + salt) * n as f64) as usize;
    let kind = draw_below(50, 0);
    let member = draw_below(3, 1);
    let value = draw_below(40, 2);
    match kind {
        0..=2 => Op::Join(member),
        3..=5 => Op::Beat(member),
        6 => Op::Leave(member),
        7..=14 => Op::Grant(member, value as u32 % 4),
        15..=24 => Op::Submit(member, if value % 4 == 0 { value } else { value % 8 }),
        25 => Op::Fail(member, value % 8),
        26 => Op::Reject(member, value % 8),
        27 => Op::SendBack(value as u32 % 4),
        28..=35 => Op::Durable,
        36..=39 => Op::Tick(value as f64 / 10.0),
        40..=42 => Op::LearnerJoin(member),
        43..=45 => Op::LearnerMeet(member),
        46..=48 => Op::LearnerStep,
        _ => Op::LearnerLeave(member),
    }
}

#[test]
fn decisions_stay() {
    let mut found = String::new();
    for seed in 0..40u64 {
        let mut stream = Stream::named("histories", &[seed]);
        let mut world = World::new(1 + seed as usize % 3, seed % 4);
        for worker in 0..WORKERS.len() {
            world.apply(&Op::Join(worker));
        }
        let mut waits = Vec::new();
        for index in 0..200 {
            world.apply(&draw_op(&mut stream, index));
            if index % 8 == 0 {
                waits.push(world.describe_wait());
                waits.dedup();
            }
        }
        world.run_to_completion();
        writeln!(found, "{seed}: {} | {}", world.describe_grants(), waits.join("; ")).unwrap();
    }
    frozen::frozen("decisions", &found);
}
