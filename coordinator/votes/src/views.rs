//! The views that a task's responses see, and the translation of answers to rotated options.

use crate::evaluate::Graded;
use crate::inputs::{NoSuchTask, RunInputs};
use crate::sample_only::SampleOnly;
pub use crate::scoring::own_options;
use quorum_core::answer::OptionOrders;
use quorum_core::config::DataSection;
use quorum_core::vote::Cluster;
use quorum_core::{Completion, Group, Task, TaskKind};
use quorum_data::Record;

/// The views of an image that `probe` tries for a run that has none.
const PROBE_VIEWS: u32 = 4;

/// The orders of a row's options, if it has options that can move.
pub fn find_option_orders(record: &Record, data: &DataSection) -> Option<OptionOrders> {
    OptionOrders::find(&record.question, &own_options(record, data))
}

impl RunInputs {
    pub fn is_probe(&self) -> bool {
        matches!(self.sample_only, Some(SampleOnly::Probe | SampleOnly::Views))
    }

    /// Whether tasks of this kind rotate the options of the questions that have any.
    fn rotates_options(&self, kind: TaskKind) -> bool {
        let config = &self.config;
        match kind {
            // A probe compares the vote with and without views, whatever the run does.
            TaskKind::EvalGreedy | TaskKind::EvalCool if self.is_probe() => !config.vote.by_program(),
            TaskKind::EvalSampled if self.is_probe() => false,
            TaskKind::EvalGreedy | TaskKind::Spell | TaskKind::AnchorGreedy => false,
            // Self-training learns responses that were rewritten for the original order.
            TaskKind::Train if config.imitates() => false,
            _ => config.view.rotate_options && !config.scores(kind),
        }
    }

    fn find_orders(&self, kind: TaskKind, record: &Record) -> Option<OptionOrders> {
        self.rotates_options(kind).then(|| find_option_orders(record, &self.config.data))?
    }

    /// The (sample index, view) of every response that a task asks for.
    ///
    /// # Errors
    /// There is no such task.
    pub fn list_samples(&self, task: Task) -> Result<Vec<(u32, u32)>, NoSuchTask> {
        let kind = task.purpose;
        let samples = kind.samples(&self.config);
        Ok(match self.find_orders(kind, self.record(task)?) {
            Some(orders) if kind == TaskKind::EvalGreedy => orders.share_samples(orders.count()),
            Some(orders) => orders.share_samples(samples.len() as u32),
            None if kind == TaskKind::EvalCool && self.is_probe() => {
                let views = if self.config.view.count > 1 { self.config.view.count } else { PROBE_VIEWS };
                samples.into_iter().map(|(sample, _)| (sample, sample % views)).collect()
            }
            None => samples,
        })
    }

    /// The prompt's text for view 1, 2 and so on. Empty unless the task rotates its options.
    pub(crate) fn render_rotations(&self, kind: TaskKind, record: &Record) -> Vec<String> {
        let Some(orders) = self.find_orders(kind, record) else { return Vec::new() };
        let render = |order| quorum_data::prompt(&orders.render(order), &self.config.data.suffix);
        (1..orders.count()).map(render).collect()
    }

    /// Translates the answer of each response into an answer to the question as it was written.
    pub fn restore_answers(
        &self,
        kind: TaskKind,
        record: &Record,
        responses: &[Completion],
        answers: &mut [Option<String>],
    ) {
        let Some(orders) = self.find_orders(kind, record) else { return };
        let grader = self.config.vote.grader();
        for (response, answer) in responses.iter().zip(answers) {
            if let Some(answer) = answer {
                *answer = orders.restore_answer(answer, response.view, &grader);
            }
        }
    }

    /// Gives an evaluation's tied vote across orders to the option whose responses were likeliest. Such ties are
    /// common, since a model that follows a letter gives each option the same count.
    pub(crate) fn break_tie(&self, kind: TaskKind, record: &Record, group: &Group, graded: &mut Graded) {
        if graded.vote.is_some() || self.find_orders(kind, record).is_none() {
            return;
        }
        let weigh = |cluster: &Cluster| -> f64 {
            let responses = cluster.samples.iter().filter_map(|&sample| group.completions.get(sample as usize));
            responses.map(|response| response.mean_logprob().exp()).sum()
        };
        let leaders = group.vote.clusters.iter().filter(|cluster| cluster.samples.len() as u32 == group.vote.votes(0));
        let Some(likeliest) = leaders.max_by(|a, b| weigh(a).total_cmp(&weigh(b))) else { return };
        graded.vote = Some(likeliest.example.clone());
        graded.vote_correct =
            likeliest.samples.iter().any(|&sample| graded.correct.get(sample as usize) == Some(&true));
    }

    /// A teacher's responses as responses to the question as it was written, without those that cannot be rewritten.
    pub(crate) fn restore_responses(&self, record: &Record, responses: Vec<Completion>) -> Vec<Completion> {
        let Some(orders) = self.find_orders(TaskKind::Teach, record) else { return responses };
        let grader = self.grader(Some(record));
        let restore = |response: Completion| {
            let answer = self.config.vote.answer(&response.text);
            let text = orders.restore_response(&response.text, answer.as_deref().unwrap_or_default(), response.view)?;
            // A letter that was not recognised as one would now name another option.
            if let Some(answer) = answer {
                let meant = orders.restore_answer(&answer, response.view, &grader);
                self.config.vote.answer(&text).filter(|rewritten| grader.same(rewritten, &meant))?;
            }
            let tokens = if text == response.text { response.tokens } else { self.tokenise_response(&text)? };
            Some(Completion { text, tokens, ..response })
        };
        responses.into_iter().filter_map(restore).collect()
    }

    /// The question as a response of a training group saw it, and the letter that its answer had there.
    /// `None` if the options were not rotated.
    pub fn show_as_seen(&self, record: &Record, view: u32, answer: Option<&str>) -> Option<(String, Option<String>)> {
        let orders = self.find_orders(TaskKind::Train, record)?;
        // Rotating by the rest of a full turn undoes a rotation.
        let reverse = (orders.count() - view % orders.count()) % orders.count();
        let answer = answer.map(|answer| orders.restore_answer(answer, reverse, &self.config.vote.grader()));
        Some((orders.render(view), answer))
    }

    /// Says how a response of a training group saw the options, if they were rotated.
    pub fn describe_order(&self, row: u64, view: u32) -> Option<String> {
        let orders = self.find_orders(TaskKind::Train, self.prompt_record(row)?).filter(|_| view > 0)?;
        Some(format!("options in the order {}", orders.list_letters(view).join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::{Checked, reward_or_grade};
    use crate::inputs::Model;
    use quorum_data::{Dataset, OpenOptions};

    const TRAIN: Task = Task { purpose: TaskKind::Train, step: 0, slot: 0 };

    fn make_inputs(question: &str, set: &str) -> RunInputs {
        let set = format!("model.path=m data.train=d data.suffix=! run.steps=1 rollout.prompts_per_step=1 {set}");
        let config = quorum_core::config::load(None, &Vec::from_iter(set.split_whitespace().map(str::to_owned)));
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("rows.jsonl");
        std::fs::write(&file, serde_json::json!({ "question": question }).to_string()).unwrap();
        let data = Dataset::open(&file, &OpenOptions::default()).unwrap();
        let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/smolvlm");
        let processor = quorum_model::Checkpoint::open(fixture.as_ref()).unwrap().processor;
        RunInputs::new(
            config.unwrap(),
            String::new(),
            data,
            None,
            Model { processor: Some(processor), ..Model::default() },
        )
    }

    fn make_rotating_inputs(set: &str) -> RunInputs {
        make_inputs("Which?\nA. cat\nB. dog\nC. owl", &format!("view.rotate_options=true {set}"))
    }

    /// Settles a group in which each response boxes one of these letters.
    fn submit(inputs: &RunInputs, task: Task, letters: &str) -> Checked {
        let samples = inputs.list_samples(task).unwrap();
        assert_eq!(samples.len(), letters.len());
        let mut completions = Vec::new();
        for ((sample, view), letter) in samples.into_iter().zip(letters.chars()) {
            let text = format!("\\boxed{{{letter}}}");
            let tokens = inputs.tokenise_response(&text).unwrap();
            let logprobs = vec![if view == 1 { -0.1 } else { -0.2 }; tokens.len()];
            completions.push(Completion { view, text, tokens, logprobs, ..Completion::blank(sample) });
        }
        let answers = Vec::from_iter(letters.chars().map(|letter| Some(letter.to_string())));
        let vote = quorum_core::vote::vote(&answers, &inputs.config.vote);
        let group = Group { step: 0, slot: 0, prompt: 0, version: 0, completions, vote, rewards: Vec::new() };
        reward_or_grade(inputs, task, group, answers).unwrap()
    }

    fn reward(inputs: &RunInputs, letters: &str) -> Vec<f32> {
        let Checked::Train(group) = submit(inputs, TRAIN, letters) else { panic!("it is a training task") };
        group.rewards
    }

    #[test]
    fn a_group_is_rewarded_for_its_option_and_not_for_a_letter() {
        let inputs = make_rotating_inputs("rollout.group_size=7");
        let rotated = ["Which?\nA. dog\nB. owl\nC. cat!", "Which?\nA. owl\nB. cat\nC. dog!"];
        assert_eq!(inputs.prompt(TRAIN).unwrap().rotated_texts, rotated);
        assert_eq!(reward(&inputs, "BACAAA"), [1.0, 1.0, 1.0, 0.0, 1.0, 0.0]);
        assert_eq!(reward(&inputs, "AAAAAA"), [0.0; 6], "a favourite letter is a tie");
        assert_eq!(inputs.describe_order(0, 1).unwrap(), "options in the order B, C, A");
        let seen = inputs.show_as_seen(inputs.record(TRAIN).unwrap(), 1, Some("B")).unwrap();
        assert_eq!(seen, ("Which?\nA. dog\nB. owl\nC. cat".to_owned(), Some("A".to_owned())));
    }

    #[test]
    fn a_tie_in_an_evaluation_goes_to_the_likeliest_responses() {
        let mut inputs = make_rotating_inputs("eval.samples=3");
        // A probe evaluates its training questions.
        inputs.sample_only = Some(SampleOnly::Probe);
        let task = Task { purpose: TaskKind::EvalCool, ..TRAIN };
        let Checked::Eval(graded) = submit(&inputs, task, "AAA") else { panic!("it is an evaluation") };
        assert_eq!(graded.vote.as_deref(), Some("B"));
    }

    #[test]
    fn other_questions_and_other_runs_keep_their_views() {
        let unset = make_inputs("Which?\nA. cat\nB. dog\nC. owl", "rollout.group_size=3 view.count=2");
        let open = make_inputs("Which?", "rollout.group_size=3 view.count=2 view.rotate_options=true");
        for inputs in [unset, open] {
            assert_eq!(inputs.list_samples(TRAIN).unwrap(), [(0, 0), (1, 1), (2, 0)]);
            assert!(inputs.prompt(TRAIN).unwrap().rotated_texts.is_empty());
            assert_eq!(reward(&inputs, "AAB"), [1.0, 1.0, 0.0]);
        }
    }

    #[test]
    fn a_teacher_votes_across_orders_and_its_response_is_rewritten_for_the_student() {
        let teach = Task { purpose: TaskKind::Teach, ..TRAIN };
        let inputs = make_rotating_inputs("rollout.group_size=3 teacher.samples=3");
        let Checked::Taught(answer, _) = submit(&inputs, teach, "AAC") else { panic!("it is a teacher's task") };
        inputs.teacher.add(0, 0, answer);
        assert_eq!(reward(&inputs, "BBC"), [1.0, 0.0, 1.0], "the teacher chose the dog");

        let inputs = make_rotating_inputs("objective.kind=imitation teacher.samples=3");
        let Checked::Taught(answer, _) = submit(&inputs, teach, "AAC") else { panic!("it is a teacher's task") };
        let response = answer.response.unwrap();
        assert_eq!(response.text, "\\boxed{B}");
        assert_eq!(Some(response.tokens), inputs.tokenise_response("\\boxed{B}"));
        assert!(inputs.prompt(TRAIN).unwrap().rotated_texts.is_empty());
    }
}
