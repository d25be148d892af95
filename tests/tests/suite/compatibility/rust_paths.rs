//! Every released path of the Rust libraries still resolves.
//! `.ci/semver` cannot check those that are re-exported from another crate.
#![allow(deprecated, unused_imports)]

macro_rules! importable {
    ($($($module:ident)::+: $($item:ident)*;)*) => {$(
        const _: () = { use $($module)::+::{self as _, $($item),*}; };
    )*};
}

importable! {
    quorum_cluster::certificate: Holder LEARNER_NAME Revoked Roles VIEWER_NAME WORKER_NAME;
    quorum_cluster::disk: free is_full;
    quorum_cluster::foreign: LONGEST_ID REASON inert is_id printable to_id;
    quorum_cluster::host: is_local refusal;
    quorum_cluster::listen: Connection Guest Incoming Listener Purpose raise_file_limit welcome;
    quorum_cluster::logging: LogSpec about_run about_step fail flush foot init is_json line tell;
    quorum_cluster::member: Auth Cancellations ClientError Credentials Heartbeat JoinOptions Link LinkOptions
        MemberFlags PageOptions Pulse RUN_FAILED Session StopSignals Vitals cores is_ready seconds set_ready
        shutdown_signal start_metrics;
    quorum_cluster::network: Duplex Network Socket bind blocking simulate;
    quorum_cluster::os: Memory OomKills Process arguments boot_id children cpu_model die_with_parent dies_with_us
        hostname memory oom_kills process;
    quorum_cluster::outlet: Outlet;
    quorum_cluster::process: ask dies_with_us kill_group;
    quorum_cluster::tls: MEMBER_NAME PemError TlsListener choose_provider may_listen server_config;
    quorum_cluster::token: Token;
    quorum_cluster::watchdog: Watchdog;
    quorum_cluster::weights: Both ByteCache ContentError Delivery Fetched Incoming PolicyVersion Shards Sink Stream
        WEIGHTS fetch_blob fetch_frozen fetch_into fetch_teacher fetch_weights report_frozen;
    quorum_cluster::weights::delta: DeltaError decode encode;
    quorum_coordinator::commands: Cli Command dispatch settings values_of;
    quorum_coordinator::commands::rewind: take_back;
    quorum_coordinator::hub: Backends HubError Part fetched;
    quorum_coordinator::launcher: ChildEvent Devices Hung HungInbox Launch LaunchError Launcher Roster Wanted check
        hung plan;
    quorum_coordinator::ledger: Browser CheckpointRow Contradiction Damaged EvalRow GroupRow History Ledger
        LedgerError Note QuarantineRow Recovery StepRow Write recover supervised_per_step;
    quorum_coordinator::mirror: Bucket Mirror MirrorError restore wanted;
    quorum_coordinator::plan: Amounts Blocks Demand Disk DiskPlan Footprint Machine MemoryPlan ModelPlan Parts Plan
        Processes PromptSize Prompts Remedy Setting Shapes Spread Vision batch disk in_short machine plan text;
    quorum_coordinator::plan::gpus: Gpu GpuPlan Gpus OnGpu Places on_gpu;
    quorum_coordinator::plan::memory: Demand Footprint PromptSize coordinator learner worker;
    quorum_coordinator::prepare: Hashes PrepareError Prepared RunRequest configuration prepare;
    quorum_coordinator::prepare::fit: fit fit_positions lacking unevaluated;
    quorum_coordinator::prepare::lengths: Followed Length Ruler Unmeasured;
    quorum_coordinator::prepare::resume: Stored;
    quorum_coordinator::prepare::unusual: Known misplaced of_data unusual without_effect;
    quorum_coordinator::questions: ;
    quorum_coordinator::questions::ballot: Ballot Ballots Proposals;
    quorum_coordinator::questions::check: Checked Wrong read scored settle stored voted;
    quorum_coordinator::questions::comparison: JUDGEMENTS Judgement Tally differ draw;
    quorum_coordinator::questions::evaluate: Evaluation Figures Gain Gains Graded Question figures_by_version
        mean_with_interval;
    quorum_coordinator::questions::fusion: Fusion Weighed;
    quorum_coordinator::questions::lesson: Lesson Pooled Response;
    quorum_coordinator::questions::material: Frozen Material Model NoSuchTask;
    quorum_coordinator::questions::outcome: Level Outcome;
    quorum_coordinator::questions::pay: Due Use answers blanks pay pay_teacher pays_nobody use_of;
    quorum_coordinator::questions::payer: Payer;
    quorum_coordinator::questions::pool: Labelled encoded pooled pooled_and_fused;
    quorum_coordinator::questions::reader: Reader;
    quorum_coordinator::questions::sample_only: SampleOnly;
    quorum_coordinator::questions::scores: Scores;
    quorum_coordinator::questions::speller: Candidates SPELLED Speller;
    quorum_coordinator::questions::teacher: Generation Votes;
    quorum_coordinator::questions::vocabulary: Impossible Vocabulary;
    quorum_coordinator::record: Event Observer one_line;
    quorum_coordinator::record::aside: Aside AsideReport FILE all lines of_row quarantined report;
    quorum_coordinator::record::step_metrics: METRICS Responses TIMINGS line of_groups parts_of_step timing_line;
    quorum_coordinator::record::tensorboard: add_evaluation add_step begin;
    quorum_coordinator::run: Batch Committing Delivery Handle Head Joined Parts RunEnd start status_of terms_of;
    quorum_coordinator::rundir: CONFIG ENDPOINTS Keep LEDGER REPORT RunDir RunDirError;
    quorum_coordinator::rundir::checkpoints: ADAPTER Fault MODEL none_usable verify;
    quorum_coordinator::service: ListenError ServeError Server Shared Sockets addresses bind serve;
    quorum_coordinator::show: Progress Report Start Style flush report say table;
    quorum_coordinator::show::card: Facts card sharpening;
    quorum_coordinator::state: Admission Beat CommitVerdict Expired Failure Formation Grant MISSED_HEARTBEATS
        Meeting Member ONE_BUILD OVERTAKEN Phase PublishVerdict Recovered Refusal RunState Seconds Speed Spoilt Task
        Terms TopUp Unusable Waiting;
    quorum_coordinator::state::complaints: Complaints;
    quorum_coordinator::trace: FILE Sink Span Trace Tracer Value Wanted;
    quorum_coordinator::web: Caller Plain Secure Source local_names report_page router welcoming;
    quorum_coordinator::weights: Body Published Untaken Upload WeightStore;
    quorum_coordinator::weights::broadcast: Announced Broadcasts Verdict;
    quorum_coordinator::weights::delta: Delta;
    quorum_coordinator::weights::fanout: Distance Fanout Form Item Neighbours Tree Whence;
    quorum_coordinator::weights::kept: forget_before keep load;
    quorum_core: Completion ConfigError Finish Group Purpose RunConfig SampleKey Sampling;
    quorum_core::advantage: AdvantageRule Baseline advantages;
    quorum_core::anchor: Anchors Kept MOST;
    quorum_core::answer: Answer Canonical Choices ExtractRule GradeError Grader Label Notation RULES canonical
        canonical_counted canonical_in closes_thought equivalent extract extract_by grade grade_by grade_response
        grade_response_by grader_of_line most_steps opened_thought;
    quorum_core::answer::benchmark: anls relaxed_accuracy vqa_accuracy;
    quorum_core::config: ALIASES Alias AnswerForm BUNDLED CacheSection CheckpointSection ClusterSection ConfigError
        DataSection EvalSection Examined ImagePlacement JudgeSection Key LearnerBackend LearnerSection LoraSection
        LossMean MOST_LAG ModelSection ObjectiveKind ObjectiveSection OnTrip OptimSection PARTS PoolSection
        Precision Reduction RolloutSection RunConfig RunSection SHORT_ANSWERS Schedule Section SentinelSection
        TeacherSection TemplateSection Thinking TrainSection Truncated UNSCORED ViewSection annotated digest examine
        explain from_toml key load load_resolved methods preset preset_names put reference said_of sections to_table
        to_toml;
    quorum_core::digest: Sha256 ShardedSha256 combined f32_from_le f32_to_le is_sha256 policy_digest policy_from_le
        policy_to_le round_bf16 sha256_hex slab_digest weight_size;
    quorum_core::footprint: BLOCK DEPTH GPU_LARGE_SLAB GPU_LOGITS GPU_ROWS GPU_STRETCH GPU_TOKENS LARGE_SLAB
        LARGE_VERSION LEARNER_IMAGES LOGITS PANEL ROWS TORCH_ROWS VERSIONS WORKER_IMAGES versions;
    quorum_core::fusion: Ballot Doubt Evidence Row Weighing differ fuse weigh;
    quorum_core::fusion::voter: Voter endpoint host name;
    quorum_core::group: Group;
    quorum_core::judge: asked mean score;
    quorum_core::list_text: items;
    quorum_core::metric: ALL BUILD_INFO CHECKPOINT_DURATION_SECONDS CHECKPOINT_FAILURES
        CHECKPOINT_LAST_SUCCESS_TIMESTAMP_SECONDS CHECKPOINT_SIZE_BYTES COORDINATOR_EPOCH COORDINATOR_LEASES_EXPIRED
        COORDINATOR_LEASES_GRANTED COORDINATOR_LEDGER_BYTES COORDINATOR_LEDGER_FSYNC_DURATION_SECONDS
        COORDINATOR_PROMPTS COORDINATOR_RPC_DURATION_SECONDS COORDINATOR_RPC_REJECTED COORDINATOR_SENTINEL_TRIPS
        COORDINATOR_STEPS_REMAINING COORDINATOR_SUBMISSIONS COORDINATOR_WORKERS Counter DATA_RECORDS_REJECTED
        Declared EVAL_ACCURACY_RATIO Gauge Histogram Kind LEARNER_ADVANTAGE_MEAN LEARNER_CLIP_FRACTION_RATIO
        LEARNER_COLLECTIVE_RESTARTS LEARNER_GPU_MEMORY_BYTES LEARNER_GRAD_NORM LEARNER_KL_NATS
        LEARNER_LAST_STEP_TIMESTAMP_SECONDS LEARNER_LEARNING_RATE LEARNER_LOSS LEARNER_NONFINITE
        LEARNER_POLICY_ENTROPY_NATS LEARNER_RATIO_MAX LEARNER_ROLLOUT_KL_NATS LEARNER_ROLLOUT_MISMATCH_BOUND_NATS
        LEARNER_ROLLOUT_MISMATCH_NATS LEARNER_STALENESS_STEPS LEARNER_STEP LEARNER_STEP_DURATION_SECONDS
        LEARNER_TOKENS REWARD_GROUP_STD REWARD_VALUE REWARD_ZERO_VARIANCE_GROUPS_RATIO ROLLOUT_COMPLETIONS
        ROLLOUT_GENERATED_TOKENS ROLLOUT_GROUP_DURATION_SECONDS ROLLOUT_IDLE_RATIO ROLLOUT_KV_CACHE_USAGE_RATIO
        ROLLOUT_PROMPT_TOKENS ROLLOUT_QUEUE_DEPTH ROLLOUT_RESPONSE_LENGTH_TOKENS ROLLOUT_RUNNING_REQUESTS
        ROLLOUT_WEIGHT_VERSION VOTE_ANCHOR_KEPT_RATIO VOTE_BLIND_AGREEMENT_RATIO VOTE_DISTINCT_ANSWERS
        VOTE_ENTROPY_NATS VOTE_GROUPS VOTE_LABEL_ACCURACY_RATIO VOTE_MAJORITY_FRACTION VOTE_UNPARSED_ANSWERS
        WEIGHT_SYNC_BYTES WEIGHT_SYNC_DURATION_SECONDS WEIGHT_SYNC_FAILURES announce buckets describe;
    quorum_core::objective: Aggregation Clipping Correction GrpoRule KlEstimator ObjectiveError RatioLevel Sequence
        SequenceLoss Stats grpo k3 k3_clamped lead normaliser sft;
    quorum_core::parallel: each panic_text parallel;
    quorum_core::pool: Alone BLOCK Candidate Features MIN_ROWS PseudoLabel Row Unpooled pseudo_labels;
    quorum_core::preference: DpoRule Judged dpo;
    quorum_core::probe: Advice Forecast Outlook Sampled forecast;
    quorum_core::purpose: Purpose;
    quorum_core::reward: Pool RewardSource Rule bounded rewards;
    quorum_core::seed: SampleKey Stream views_of_step;
    quorum_core::shell: path word;
    quorum_core::spelling: Case Spelling distinguishing mode;
    quorum_core::types: Completion Finish Sampling Span;
    quorum_core::verdict: ANOTHER_MODEL ENOUGH FIRST GRAVE Level Point Probe Reason Sentinel Verdict verdict window;
    quorum_core::verdict::rollback: MOST Rollback Rollbacks gate rate_factor;
    quorum_core::vote: Cluster Outcome TiePolicy Truncated VoteRecord VoteRule answers counted vote vote_with;
    quorum_core::words: count hanging plural;
    quorum_data: ColumnUse Columns DataError Dataset DecodeError Fault IMAGE_PLACEHOLDER ImageBytes ImageCheck
        ImagePlacement Limits METHOD_SUFFIX OpenOptions Record SET_ASIDE_KEPT Scene SetAside Skipped ViewConfig
        blank decode order paraphrase prompt prompts_after_step prompts_of_step prompts_of_steps read_choices
        without_images;
    quorum_data::dataset: Dataset Field Fields ImageCheck OpenOptions Skipped StoredImage read_choices read_fields
        select_files;
    quorum_data::decode: DecodeError Limits check_header decode dimensions;
    quorum_data::error: DataError;
    quorum_data::fault: Fault SET_ASIDE_KEPT SetAside;
    quorum_data::order: order prompts_after_step prompts_of_step prompts_of_steps;
    quorum_data::progress: report_to;
    quorum_data::prompt: IMAGE_PLACEHOLDER ImagePlacement METHOD_SUFFIX number_images paraphrase place_images
        prompt;
    quorum_data::record: ColumnUse Columns ImageBytes Record without_images;
    quorum_data::scene: Scene;
    quorum_data::table: Cells Table;
    quorum_data::template: LoneBrace QUESTION Shown Template;
    quorum_data::view: ViewConfig apply seed_of;
    quorum_data::writer: write_parquet;
    quorum_engine: AdamW Decoder Device Devices Engine EngineError Finish GenRequest Loader Objective OptimState
        Pack PackScores PolicyDist Rollout Sample SampleKey Sampling SquareSum StepStats Trainer VisionTrace
        instruction_set kv_usage_ratio tune_allocator;
    quorum_fabric::collective: CollectiveError Interrupt Late Patience;
    quorum_learner: LearnerError Options check_torch;
    quorum_learner::batch: Batch Item Outline PackName Packs Part SampledBy Sequence TrainPack Usage
        gradient_batches own_packs;
    quorum_learner::checkpoint: Contents Loaded Origin State Written load load_newest name_of state write;
    quorum_learner::checkpoint::sharded: write;
    quorum_learner::collective: BLOCK Collective CollectiveError Interrupt Late OneRank Patience check_ranges
        shares;
    quorum_learner::connection: Connection poll_batch;
    quorum_learner::encode: Blobs encode is_computed outline;
    quorum_learner::error: CheckpointError LearnerError;
    quorum_learner::group: Group;
    quorum_learner::grpo_loop: run;
    quorum_learner::learner: Learner;
    quorum_learner::losses: BatchLosses PackLosses SequencePart from_bytes to_bytes;
    quorum_learner::metrics: StepRecord Timer checkpoint_failed checkpointed durations export gpu_memory group_ended
        start;
    quorum_learner::mismatch: BUCKETS Differing Found Spread judge larger of_pack sampled_by worst;
    quorum_learner::objective: GradientBatch LogProbs Rule;
    quorum_learner::options: Options;
    quorum_learner::passes: of_item;
    quorum_learner::publish: Whose publish;
    quorum_learner::reference: Reader follow logprobs of_step packs;
    quorum_learner::schedule: learning_rate teacher_rate;
    quorum_learner::share: Share;
    quorum_learner::transport: Transport Wanted WorldRank die_with_mpirun version;
    quorum_learner::unusable: unusable;
    quorum_learner::zero: StepError Zero;
    quorum_model: Activation AlphaMode Arithmetic ChatTemplate Checkpoint EncodedImage EncodedPrompt Entry Family
        FeatureCache FrozenError FrozenSink FrozenSource ImageProcessor Layout Lora ModelConfig ModelError Part
        Partition Patches Processor Projection PromptLength RawTensor RopeScaling SaveDtype SaveOptions
        StoredWeights TemplateOptions TextConfig TextTokenizer Tower TowerMlp VisionConfig load_model
        load_safetensors load_slabs merged parse_json random_weights resize_bicubic save_adapter save_safetensors
        save_slabs smart_resize to_rgb;
    quorum_model::adapter: merged merged_but_projector peft_format save_adapter;
    quorum_model::checkpoint: Checkpoint SaveOptions;
    quorum_model::config: DeltaConfig ModelConfig RopeScaling TextConfig VisionConfig;
    quorum_model::error: GgufError ModelError;
    quorum_model::families: Activation Arithmetic Bias CONTRASTIVE Decoder DecoderDefaults FAMILIES Family Gguf
        HeadDim Tower TowerDefaults TowerMlp VisionDesign;
    quorum_model::feature_cache: FeatureCache Key;
    quorum_model::frozen: FrozenError FrozenSink FrozenSource;
    quorum_model::gguf: Imported Quant import;
    quorum_model::layout: Entry Layout;
    quorum_model::partition: Lora Part Partition;
    quorum_model::pixels: AlphaMode Crops EncodedImage ImageProcessor Patches resize_bicubic smart_resize to_rgb;
    quorum_model::positions: Positions rope_positions;
    quorum_model::processor: EncodedPrompt Processor PromptLength TemplateOptions;
    quorum_model::rounding: kept_in_bf16;
    quorum_model::spec: Attention AttentionPool Contrast DeltaNet Encoder ImageLayout Layer Linear Mixer Mlp
        ModelSpec Norm PositionKind Step Tensor VisionSpec;
    quorum_model::template: ChatTemplate;
    quorum_model::tokens: TextTokenizer;
    quorum_model::weights: RawTensor SaveDtype Shard StoredWeights load_model load_safetensors load_slabs
        random_weights save_safetensors save_slabs sharded_digest shards;
    quorum_preflight::prepare: PrepareError file_of hash_model looked_at;
    quorum_preflight::prepare::field_table: FieldTable;
    quorum_preflight::prepare::known: Attached MODEL_LABELLED answers_again attach check_for_slips find_reviewed_run
        implies_teacher_run labels_to_keep last_decisions new_answers read read_review unused;
    quorum_preflight::prepare::labels_file: Cells Edits LabelsFile NO_ANSWER_FITS REVISIONS Revisions field_columns
        find_run join_cells may_become run_beside;
    quorum_preflight::prepare::matching: ITEM_LETTERS KEYS Matched Matches RowKeys Stray item_as_letters match_lines
        matched read_keys;
    quorum_preflight::prepare::stored_run: Answers ModelFiles RowIndex RowKey StoredRun VoterKey json_write;
    quorum_proto: PROTOCOL_VERSION SUBMISSIONS;
    quorum_proto::wire: WireError purpose;
    quorum_rollout_worker: Options WorkerError run;
    quorum_rollout_worker::arrivals: Arrivals;
    quorum_rollout_worker::engine_actor: Batching EngineHandle Job Task;
    quorum_rollout_worker::engines: EngineSource Engines;
    quorum_rollout_worker::error: PromptError WorkerError;
    quorum_rollout_worker::generator: Generated Generator LeasedPrompt;
    quorum_rollout_worker::images: Images;
    quorum_rollout_worker::load: LOAD Load;
    quorum_rollout_worker::metrics: group lost of_worker prefilled serves start;
    quorum_rollout_worker::model: Model;
    quorum_rollout_worker::options: Options;
    quorum_rollout_worker::relay: Relay RelayOptions Shelf Tee;
    quorum_rollout_worker::room: Room Share;
    quorum_rollout_worker::sampler: Answer Asked Copies FILES_ONLY Needs Program SampleError Sampler Served Server
        ServerKind Way try_server;
    quorum_rollout_worker::submit: submit;
    quorum_rollout_worker::weights: WeightStore;
    quorum_rollout_worker::worker: Stop run run_on;
}

#[test]
fn released_names_work_as_before() {
    use quorum_coordinator::state::{Phase, Task};
    use quorum_core::purpose::Purpose::EvalGreedy;
    let task = Task { purpose: EvalGreedy, step: 2, slot: 0 };
    assert_eq!(task.purpose.name(), "greedy");
    assert_eq!(Phase::Train { step: task.step }.told().1, Some(("step", 3)));
    assert_eq!(quorum_core::digest::slab_digest(&[0.0]), quorum_core::digest::sha256_hex(&[0; 4]));
}
