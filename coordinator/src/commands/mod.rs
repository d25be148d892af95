//! The command line: one file a sub-command.

mod answer;
mod ask;
mod asking;
mod at_rest;
mod certs;
mod cli;
mod compare;
mod config;
mod data;
mod doctor;
mod eval;
mod export;
mod extend;
mod general;
mod grade;
mod help;
mod import;
mod label;
mod ledger;
mod lines;
mod logs;
mod options;
mod page;
mod plan;
mod probe;
mod report;
mod research;
mod review;
pub mod rewind;
mod run;
mod running;
mod sample;
mod schema;
mod scratch;
mod sheet;
mod status;
mod subject;
mod subrun;
mod view;
mod vote;
mod voters;
mod watch;
mod work_dir;

pub use cli::{Cli, Command};
pub use help::parse_or_exit;
pub use logs::init_logging;
pub use options::{settings, values_of};

use clap::CommandFactory;
use quorum_output::print;

/// The `[vote]` settings of these options, as for a user's own data: the bundled preset applies only if it is named.
fn vote_rule(options: &options::RunOptions) -> anyhow::Result<quorum_core::vote::VoteRule> {
    let mut request = options.request();
    request.set.insert(0, "data.train=".to_owned());
    let rule = quorum_preflight::prepare::configuration(&request)?.vote;
    anyhow::ensure!(
        !rule.by_program(),
        "vote.extract_command is only used during a run: give your program the responses yourself, and its answers to \
         `quorum grade --pairs`"
    );
    Ok(rule)
}

/// Runs the command.
///
/// # Errors
/// One line for the user.
pub fn dispatch(mut cli: Cli) -> anyhow::Result<std::process::ExitCode> {
    if cli.ignored.has("voter") {
        // Voters would imply a recipe.
        cli.run.voter = Default::default();
        cli.run.voter_weight = Default::default();
        cli.run.known_labels = Default::default();
    }
    let bare_data = match &cli.command {
        Some(Command::Label(options)) => options.images.as_deref(),
        _ => None,
    };
    help::typed::remember(&cli.run, bare_data);
    if !cli.ignored.has("schema") {
        cli.run.read_schema()?;
    }
    cli.ignored.warnings().iter().for_each(|warning| quorum_cluster::logging::notify(&format!("warning: {warning}")));
    execute(cli).or_else(|error| error.downcast().map(|subrun::Reported(status)| status.into()))
}

fn execute(cli: Cli) -> anyhow::Result<std::process::ExitCode> {
    let done = |()| std::process::ExitCode::SUCCESS;
    match cli.command {
        None | Some(Command::Train) => run::run(cli.run),
        Some(Command::Resume { run }) => {
            anyhow::ensure!(cli.run.resume.is_none(), "`quorum resume RUN` already names the run: remove --resume");
            run::run(options::RunOptions { resume: Some(run), go_on: false, ..cli.run })
        }
        Some(Command::Completions { shell }) => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), help::program_name(), &mut script);
            print::show(&String::from_utf8(script)?).map(done)
        }
        Some(Command::Grade { pairs, responses }) => {
            let rule = vote_rule(&cli.run)?;
            match (pairs, responses) {
                (Some(file), _) => grade::pairs(&file, &rule),
                (None, Some(file)) => grade::responses(&file, &rule),
                (None, None) => anyhow::bail!("give --pairs or --responses with a file of JSON lines"),
            }
            .map(done)
        }
        Some(Command::Vote { groups }) => vote::groups(&groups, &vote_rule(&cli.run)?).map(done),
        Some(Command::Export(options)) => export::export(&options).map(done),
        Some(Command::Extend(options)) => extend::extend(cli.run, &options),
        Some(Command::Rewind { run_dir, older }) => rewind::rewind(&run_dir, older).map(done),
        Some(Command::Import { file, to, dtype }) => import::import(&file, &to, dtype).map(done),
        Some(Command::Status(options)) => status::status(&options),
        Some(Command::Chaos(options)) => research::chaos(&cli.run, &options),
        Some(Command::Certs(options)) => certs::certs(&options).map(done),
        Some(Command::Data(command)) => data::data(&cli.run, &command).map(done),
        Some(Command::Doctor(options)) => doctor::doctor(&cli.run, &options),
        Some(Command::Plan(options)) => plan::run(&cli.run, &options),
        Some(Command::View { run_dirs, http, data }) => view::view(&run_dirs, &http, data.as_deref()).map(done),
        Some(Command::Report { run_dir, to, data }) => {
            report::report(&run_dir, to.as_deref(), data.as_deref()).map(done)
        }
        Some(Command::Ledger(options)) => ledger::ledger(&cli.run, &options).map(done),
        Some(Command::Ask(options)) => ask::ask(&cli.run, &options).map(done),
        Some(Command::Answer(options)) => answer::answer(&cli.run, &options).map(done),
        Some(Command::SampleOnly { kind, within }) => sample::sample(&cli.run, kind, within).map(done),
        Some(Command::Label(options)) => label::label(&cli.run, &options).map(done),
        Some(Command::Review(options)) => review::review(&cli.run, &options).map(done),
        Some(Command::Eval(options)) => eval::eval(&cli.run, &options).map(done),
        Some(Command::Compare(options)) => compare::compare(&cli.run, &options).map(done),
        Some(Command::Synthesize(options)) => research::synthesize(&cli.run, &options).map(done),
        Some(Command::Peers(options)) => research::peers(&cli.run, &options).map(done),
        Some(Command::Table(options)) => research::table(&cli.run, &options).map(done),
        Some(Command::Probe(options)) => probe::probe(&cli.run, &options),
        Some(Command::Config { explain, json }) => config::config(&cli.run, explain.as_deref(), json).map(done),
    }
}
