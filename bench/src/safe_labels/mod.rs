//! Whether fusion, the pool's steps and known labels do harm, on many pools drawn from one run's stored scores.

mod draws;
mod trials;

use draws::{ClassBalance, Second, Stored};
use std::path::PathBuf;

const SIZES: [usize; 4] = [30, 60, 120, 300];
/// The slower trials get one draw in this many.
const FEWER: u64 = 5;

/// Arguments of `safe-labels`.
#[derive(clap::Args)]
pub struct SafeLabelsArgs {
    /// A run of `label` with a list. Trials that need more images than it has are left out.
    run: PathBuf,
    /// The true answers, as for data.train_labels.
    #[arg(long)]
    truth: PathBuf,
    /// The first cell of each line.
    #[arg(long)]
    name: String,
    /// Draws for each size and shape of pool.
    #[arg(long, default_value_t = 200)]
    draws: u64,
    /// Selects the draws. Report with the default, and tune with any other.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Run only the trials whose name contains this.
    #[arg(long, default_value = "")]
    only: String,
}

/// The values of each measure over the draws.
#[derive(Default)]
struct Measures(Vec<(&'static str, Vec<f64>)>);

impl Measures {
    fn add(&mut self, name: &'static str, value: f64) {
        match self.0.iter_mut().find(|(known, _)| *known == name) {
            Some((_, values)) => values.push(value),
            None => self.0.push((name, vec![value])),
        }
    }

    /// The intervals are over draws. They leave out that all draws come from the same images.
    fn print(&self, head: &str) {
        for (name, values) in &self.0 {
            let n = values.len() as f64;
            let mean = values.iter().sum::<f64>() / n;
            let variance = values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / (n - 1.0).max(1.0);
            let margin = 1.96 * (variance / n).sqrt();
            println!("{head},{name},{n},{mean:.2},{:.2},{:.2}", mean - margin, mean + margin);
        }
    }
}

struct Trial {
    name: &'static str,
    shape: ClassBalance,
    images: usize,
    draws: u64,
    second: Option<Second>,
    measure: fn(&mut Stored, &draws::Draw, &mut Measures) -> anyhow::Result<()>,
}

fn list_trials(draws: u64) -> Vec<Trial> {
    let few = draws.div_ceil(FEWER);
    let usual = Trial {
        name: "stored voters",
        shape: ClassBalance::Natural,
        images: 300,
        draws,
        second: None,
        measure: trials::label,
    };
    let mut all = Vec::new();
    for shape in [ClassBalance::Natural, ClassBalance::LongTailed] {
        all.extend(SIZES.map(|images| Trial { shape, images, ..usual }));
    }
    for (name, second) in
        [("with weak", Second::Weak), ("with coarse", Second::Coarse), ("with partial", Second::Partial)]
    {
        all.extend(SIZES.map(|images| Trial { name, images, draws: few, second: Some(second), ..usual }));
    }
    all.push(Trial { name: "review", draws: few, measure: trials::review, ..usual });
    all.push(Trial {
        name: "wrong voter",
        draws: few,
        second: Some(Second::Wrong),
        measure: trials::overrule,
        ..usual
    });
    all.push(Trial { name: "new images", images: 880, draws: few, measure: trials::carry_over, ..usual });
    all
}

/// Prints one line for each trial and measure, in percentage points unless it counts errors.
pub fn run(args: &SafeLabelsArgs) -> anyhow::Result<()> {
    let mut stored = Stored::open(&args.run, &args.truth)?;
    println!("set,trial,shape,images,measure,n,mean,low,high");
    for trial in list_trials(args.draws).iter().filter(|trial| trial.name.contains(&args.only)) {
        if trial.images >= stored.truth.len() {
            continue;
        }
        let mut measures = Measures::default();
        for number in 0..trial.draws {
            let draw = stored.draw(trial.shape, trial.images, trial.second, [args.seed, number]);
            (trial.measure)(&mut stored, &draw, &mut measures)?;
        }
        measures.print(&format!("{},{},{},{}", args.name, trial.name, trial.shape.name(), trial.images));
    }
    Ok(())
}
