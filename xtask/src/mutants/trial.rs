//! Runs the tests that reach a mutant, with the mutant on: first those that saw its neighbours in the least time.

use super::suite::Test;
use super::{Mutant, MutantsArgs};
use anyhow::Result;
use quorum_core::parallel::parallel;
use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// Tries each mutant that is not in caught.txt, and adds it there or to missed.txt: how many were missed.
pub fn run(tests: &[Test], mutants: &[(usize, &Mutant)], args: &MutantsArgs, out: &Path) -> Result<usize> {
    let before = std::fs::read_to_string(out.join("caught.txt")).unwrap_or_default();
    let before: HashSet<&str> = before.lines().filter_map(|line| line.split(" # ").next()).collect();
    let open: Vec<_> = mutants.iter().filter(|(_, mutant)| !before.contains(mutant.key.as_str())).collect();
    let caught = File::options().create(true).append(true).open(out.join("caught.txt"))?;
    let missed = File::create(out.join("missed.txt"))?;
    let records: Vec<Record> = tests.iter().map(|test| Record { test, counts: Mutex::default() }).collect();
    let survived = parallel(args.jobs, open.len(), anyhow::Error::msg, |i| {
        let (number, mutant) = *open[i];
        let witness = witness(&records, number, mutant, args.budget)?;
        match witness {
            Some(test) => (&caught).write_all(format!("{} # {test}\n", mutant.key).as_bytes())?,
            None => {
                let reach = tests.iter().filter(|test| test.reaches.contains(&number)).count();
                println!("missed, reached by {reach} tests: {}", mutant.name);
                (&missed).write_all(format!("{}\n", mutant.key).as_bytes())?;
            }
        }
        Ok(usize::from(witness.is_none()))
    })?;
    Ok(survived.iter().sum())
}

/// A test that sees the mutant, among those that fit into `budget` seconds.
fn witness<'a>(records: &[Record<'a>], number: usize, mutant: &Mutant, mut budget: f64) -> Result<Option<&'a Test>> {
    let reaching = records.iter().filter(|record| record.test.reaches.contains(&number));
    let mut order: Vec<_> = reaching.map(|record| (record.test.seconds / record.chance(mutant), record)).collect();
    order.sort_by(|a, b| a.0.total_cmp(&b.0));
    for (_, record) in order {
        if record.test.seconds <= budget {
            budget -= record.test.seconds;
            let seen = record.test.sees(number)?;
            record.count(mutant, seen);
            if seen {
                return Ok(Some(record.test));
            }
        }
    }
    Ok(None)
}

/// A file, or a function in it.
type Scope = (PathBuf, Option<String>);

fn scopes(mutant: &Mutant) -> [Scope; 2] {
    let function = mutant.function.as_ref().map(|f| f.function_name.clone());
    [None, Some(function.unwrap_or_default())].map(|function| (mutant.file.clone(), function))
}

/// How a test has done so far.
struct Record<'a> {
    test: &'a Test,
    /// Mutants seen and tried.
    counts: Mutex<HashMap<Scope, (f64, f64)>>,
}

impl Record<'_> {
    fn count(&self, mutant: &Mutant, saw: bool) {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        for scope in scopes(mutant) {
            let (seen, tried) = counts.entry(scope).or_default();
            *seen += f64::from(saw);
            *tried += 1.0;
        }
    }

    /// That it sees this mutant: its share in the function, with its share in the file as one trial more, and a guess
    /// as one more there.
    fn chance(&self, mutant: &Mutant) -> f64 {
        let at_home = Path::new(&self.test.program.name).parent().is_some_and(|home| mutant.file.starts_with(home));
        let counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        scopes(mutant).iter().fold(if at_home { 0.5 } else { 0.05 }, |prior, scope| {
            let (seen, tried) = counts.get(scope).copied().unwrap_or_default();
            (seen + prior) / (tried + 1.0)
        })
    }
}
