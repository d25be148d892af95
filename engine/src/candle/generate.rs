//! Sampling on the device: prompts are prefilled in chunks, then the responses of all groups are decoded together on a
//! grid that shrinks as they finish.

use super::Result;
use super::draw::{DrawRequest, tokens};
use super::head::DevicePolicy;
use super::kv::{Cache, PromptKv};
use super::model::{DeviceReach, OnDevice};
use super::step::{DeviceStep, Newest};
use crate::cpu::head::Policy;
use crate::cpu::kv::KvCount;
use crate::error::EngineError;
use crate::plan::batch::TokenBatch;
use crate::plan::rope_table::RopeTable;
use crate::response::Row;
use crate::schedule::prompts_within;
use crate::types::{GenRequest, Sample};
use candle_core::Tensor;
use std::ops::Range;

/// What to sample.
pub struct Job<'a> {
    pub rope: &'a RopeTable,
    pub groups: &'a [GenRequest<'a>],
    pub policies: &'a [Policy],
    /// Prompt rows prefilled together.
    pub rows: usize,
    pub cancel: &'a (dyn Fn() -> bool + Sync),
}

/// The decoding batch, a grid of groups × `width`. `row_indices` maps each cell to the response decoded there.
struct Grid {
    /// Of the job.
    groups: Vec<usize>,
    width: usize,
    row_indices: Vec<Option<usize>>,
}

impl OnDevice<'_> {
    /// Samples of every group, in the order of its keys.
    pub fn generate(&self, job: &Job) -> Result<Vec<Vec<Sample>>> {
        let mut prompts = Vec::with_capacity(job.groups.len());
        let mut last = Vec::with_capacity(job.groups.len());
        for part in prompts_within(job.groups, job.rows) {
            self.prefill(job, part, &mut prompts, &mut last)?;
        }
        let mut rows = Vec::new();
        for (group, g) in job.groups.iter().enumerate() {
            rows.extend(g.samples.iter().map(|key| Row::new(group, key)));
        }
        if !rows.is_empty() {
            let policies = job.policies.iter().map(|p| self.policy(p)).collect::<Result<Vec<_>>>()?;
            self.first_tokens(job, &policies, &Tensor::cat(&last, 0)?, &mut rows)?;
            self.decode(job, &policies, prompts, &mut rows)?;
        }
        let mut samples = rows.into_iter().map(Sample::from);
        Ok(job.groups.iter().map(|g| samples.by_ref().take(g.samples.len()).collect()).collect())
    }

    /// Checks for cancellation collectively, so that all shards stop at the same point.
    fn go_on(&self, job: &Job) -> Result<()> {
        self.share(|| if (job.cancel)() { Err(EngineError::Cancelled) } else { Ok(()) })?;
        Ok(())
    }

    /// Keys and values of some prompts, and the rows behind their last tokens `[1, hidden]`.
    fn prefill(
        &self,
        job: &Job,
        part: Range<usize>,
        prompts: &mut Vec<Vec<PromptKv>>,
        last: &mut Vec<Tensor>,
    ) -> Result<()> {
        self.go_on(job)?;
        let mut batch = TokenBatch::default();
        for g in &job.groups[part] {
            batch.push(self.plan, job.rope, g.prompt, &[]);
        }
        let runs: Vec<_> = batch.packs.iter().filter_map(|p| p.prefix).collect();
        let mut kv: Vec<Vec<PromptKv>> = runs.iter().map(|_| Vec::new()).collect();
        let passed = self.forward(&batch, DeviceReach::NONE, &mut |_, p| {
            for (kv, run) in kv.iter_mut().zip(&runs) {
                // Copy, because a tensor view would keep the whole batch alive.
                let own = |x: &Tensor| x.narrow(0, run.start, run.len)?.force_contiguous();
                kv.push((own(&p.k)?, own(&p.v)?));
            }
            Ok(())
        })?;
        prompts.append(&mut kv);
        for run in &runs {
            last.push(passed.x.narrow(0, run.start + run.len - 1, 1)?.force_contiguous()?);
        }
        Ok(())
    }

    /// The first token of every row, from its prompt's last row.
    fn first_tokens(&self, job: &Job, policies: &[DevicePolicy], last: &Tensor, rows: &mut [Row]) -> Result<()> {
        let all: Vec<usize> = (0..rows.len()).collect();
        let from: Vec<usize> = rows.iter().map(|r| r.group).collect();
        self.next_tokens(job, policies, last, &from, &all, rows)
    }

    /// Books the next token of the rows `alive`; `from[i]` is the row of x (behind the last block) that predicts it,
    /// ascending.
    fn next_tokens(
        &self,
        job: &Job,
        policies: &[DevicePolicy],
        x: &Tensor,
        from: &[usize],
        alive: &[usize],
        rows: &mut [Row],
    ) -> Result<()> {
        let drawn = self.share(|| self.draw(job, policies, x, from, alive, rows))?;
        for (&i, &(token, logprob)) in alive.iter().zip(&*drawn) {
            let group = &job.groups[rows[i].group];
            rows[i].push(&group.policy.stop, &group.sampling, token, logprob);
        }
        Ok(())
    }

    /// Tokens of the rows `alive` and their log-probs.
    fn draw(
        &self,
        job: &Job,
        policies: &[DevicePolicy],
        x: &Tensor,
        from: &[usize],
        alive: &[usize],
        rows: &mut [Row],
    ) -> Result<Vec<(u32, f32)>> {
        let mut all = Vec::with_capacity(alive.len());
        let mut at = 0;
        while at < alive.len() {
            let group = rows[alive[at]].group;
            let start = from[at];
            let same = |i: usize| {
                let a = rows[alive[i]].group;
                let b = group;
                job.policies[a] == job.policies[b] && job.groups[a].sampling == job.groups[b].sampling
            };
            let n = (at..alive.len()).take_while(|&i| same(i) && from[i] - start < self.chunk()).count();
            let height = from[at + n - 1] - start + 1;
            let normed = self.head_norm(&x.narrow(0, start, height)?)?;
            let policy = self.policy_rows(&normed, &policies[group])?;
            let mut draws = |i: usize| DrawRequest { row: from[i] - start, u: rows[alive[i]].uniform() };
            let draws: Vec<DrawRequest> = (at..at + n).map(&mut draws).collect();
            let inverse_temperature = job.policies[group].inverse_temperature;
            all.extend(tokens(&policy, &draws, &job.groups[group].sampling, inverse_temperature)?);
            at += n;
        }
        Ok(all)
    }

    fn decode(
        &self,
        job: &Job,
        policies: &[DevicePolicy],
        prompts: Vec<Vec<PromptKv>>,
        rows: &mut [Row],
    ) -> Result<()> {
        let Some(mut grid) = Grid::fit(rows) else { return Ok(()) };
        let kv: Vec<&Vec<PromptKv>> = grid.groups.iter().map(|&g| &prompts[g]).collect();
        let limit = |r: &Row| job.groups[r.group].sampling.max_new_tokens as usize;
        // Counted once, whatever the number of shards.
        let first = self.peer.first();
        let capacity = rows.iter().filter(|r| first && r.finish.is_none()).map(|r| limit(r) - 1).sum();
        let mut count = KvCount::new(capacity);
        let mut cache = Cache::new(&kv, grid.width, self.dtype, self.device)?;
        // The cache has its own.
        drop(prompts);
        let mut step = DeviceStep::new(self, grid.row_indices.len(), cache.capacity)?;
        for t in 0.. {
            self.go_on(job)?;
            let Some(smaller) = grid.shrink(rows, &mut cache)? else { break };
            if cache.reserve(t)? || smaller {
                step = DeviceStep::new(self, grid.row_indices.len(), cache.capacity)?;
            }
            let x = step.run(self, &cache, self.newest(job, t, &grid, rows))?;
            let living = |cell: usize| grid.row_indices[cell].filter(|&i| rows[i].finish.is_none()).map(|i| (cell, i));
            let (from, alive): (Vec<usize>, Vec<usize>) = (0..grid.row_indices.len()).filter_map(living).unzip();
            count.add(if first { alive.len() } else { 0 });
            self.next_tokens(job, policies, x, &from, &alive, rows)?;
        }
        Ok(())
    }

    /// The newest token of every grid cell, which is token `t` of its response.
    fn newest(&self, job: &Job, t: usize, grid: &Grid, rows: &[Row]) -> Newest {
        let last = |cell: &Option<usize>| cell.and_then(|i| rows[i].tokens.last().copied()).unwrap_or(0);
        let mut newest =
            Newest { ids: grid.row_indices.iter().map(last).collect(), cos: Vec::new(), sin: Vec::new(), t };
        for &group in grid.groups.iter().flat_map(|g| std::iter::repeat_n(g, grid.width)) {
            let position = job.groups[group].prompt.next_position + t as i32;
            job.rope.extend([position; 3], &mut newest.cos, &mut newest.sin);
        }
        newest
    }
}

impl Grid {
    /// The smallest grid that holds the unfinished rows; `None` if there are none.
    fn fit(rows: &[Row]) -> Option<Self> {
        let mut groups: Vec<(usize, Vec<usize>)> = Vec::new();
        for (i, row) in rows.iter().enumerate().filter(|(_, r)| r.finish.is_none()) {
            match groups.last_mut() {
                Some((group, members)) if *group == row.group => members.push(i),
                _ => groups.push((row.group, vec![i])),
            }
        }
        let width = groups.iter().map(|g| g.1.len()).max()?;
        let row_indices = groups.iter().flat_map(|(_, m)| (0..width).map(|r| m.get(r).copied())).collect();
        Some(Self { groups: groups.iter().map(|g| g.0).collect(), width, row_indices })
    }

    /// Drops finished rows if that at least halves the grid, and returns whether it did.
    /// `None` if nothing is left to decode.
    fn shrink(&mut self, rows: &[Row], cache: &mut Cache) -> Result<Option<bool>> {
        let Some(smaller) = Self::fit(rows) else { return Ok(None) };
        if smaller.row_indices.len() * 2 > self.row_indices.len() {
            return Ok(Some(false));
        }
        let group = |g: &usize| self.groups.iter().position(|old| old == g).unwrap_or(0) as u32;
        let cell = |s: &Option<usize>| {
            s.and_then(|i| self.row_indices.iter().position(|old| *old == Some(i))).unwrap_or(0) as u32
        };
        let groups: Vec<u32> = smaller.groups.iter().map(group).collect();
        let row_indices: Vec<u32> = smaller.row_indices.iter().map(cell).collect();
        cache.keep(&groups, &row_indices)?;
        *self = smaller;
        Ok(Some(true))
    }
}
