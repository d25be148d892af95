//! Damage of every kind is found, and the newest checkpoint that is whole is the one loaded.

use super::{load as load_part, load_newest as newest_of, *};
use quorum_core::digest::sha256_hex;
use quorum_engine::OptimState;

fn parts() -> Partition {
    let tensors = [("a.weight".to_owned(), vec![8, 16]), ("b.bias".to_owned(), vec![5])];
    Partition::full(std::sync::Arc::new(Layout::new(tensors)))
}

/// As the ledger names it.
fn to_reference(written: &Written) -> CheckpointRef {
    CheckpointRef { name: written.name.clone(), step: 0, manifest: written.manifest_sha256.clone() }
}

fn load(dir: &Path, written: &Written, parts: &Partition) -> Result<Loaded, CheckpointError> {
    load_part(dir, &to_reference(written), parts, &(0..parts.trainable.total()))
}

fn test_params(seed: f32) -> Vec<f32> {
    (0..parts().trainable.total()).map(|i| (i as f32 * 0.37 + seed).sin()).collect()
}

fn write_step(dir: &Path, step: u64) -> Written {
    let weights = test_params(step as f32);
    let m = test_params(0.5);
    let v = test_params(0.25);
    let state = state(step, step * 2, &params_digest(&weights), "run", "config");
    let contents = Contents { parts: &parts(), state: &state, weights: &weights, teacher: None };
    write(dir, contents, OptimState { m: &m, v: &v, t: step * 2 }).unwrap()
}

#[test]
fn a_checkpoint_comes_back_bit_for_bit() {
    let dir = tempfile::tempdir().unwrap();
    let written = write_step(dir.path(), 7);
    assert_eq!(written.name, "step-000007");
    let manifest = fs::read(dir.path().join("checkpoints/step-000007/MANIFEST.json")).unwrap();
    assert_eq!(written.manifest_sha256, sha256_hex(&manifest));
    let manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap();
    let files = manifest["files"].as_object().unwrap();
    assert_eq!(files.keys().collect::<Vec<_>>(), [MODEL, OPTIMIZER, STATE]);
    for (name, entry) in files {
        assert_eq!(entry["bytes"], fs::metadata(dir.path().join("checkpoints/step-000007").join(name)).unwrap().len());
    }
    let loaded = load(dir.path(), &written, &parts()).unwrap();
    assert_eq!((loaded.weights, loaded.m, loaded.v), (test_params(7.0), test_params(0.5), test_params(0.25)));
    assert_eq!((loaded.state.step, loaded.state.adam_steps), (7, 14));
    let names: Vec<_> = fs::read_dir(dir.path().join("checkpoints")).unwrap().map(|e| e.unwrap().file_name()).collect();
    assert_eq!(names, ["step-000007"], "no temporary directory is left");
}

#[test]
fn moments_in_several_files_come_back() {
    let dir = tempfile::tempdir().unwrap();
    let weights = test_params(1.0);
    let m = test_params(0.5);
    let v = test_params(0.25);
    let draft = draft::Draft::begin(dir.path(), 3).unwrap();
    let moments = sharded::write_all(&draft.temporary, 4, OptimState { m: &m, v: &v, t: 6 }).unwrap();
    // Shards consist of whole blocks, and so few parameters fit in one.
    assert_eq!(moments.keys().collect::<Vec<_>>(), ["optimizer-00001-of-00004.safetensors"]);
    let contents = Contents {
        parts: &parts(),
        state: &state(3, 6, &params_digest(&weights), "run", "config"),
        weights: &weights,
        teacher: None,
    };
    let written = draft.finish(contents, moments).unwrap();
    let loaded = load(dir.path(), &written, &parts()).unwrap();
    assert_eq!((loaded.weights, loaded.m, loaded.v), (weights, m, v));
}

#[test]
fn a_teacher_of_its_own_weights_comes_back_and_its_damage_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let weights = test_params(1.0);
    let teacher = test_params(9.0);
    let m = test_params(0.5);
    let contents = Contents {
        parts: &parts(),
        state: &state(4, 8, &params_digest(&weights), "run", "config"),
        weights: &weights,
        teacher: Some(&teacher),
    };
    let written = write(dir.path(), contents, OptimState { m: &m, v: &m, t: 8 }).unwrap();
    let loaded = load(dir.path(), &written, &parts()).unwrap();
    assert_eq!((loaded.weights, loaded.teacher), (weights, Some(teacher)));
    let path = dir.path().join("checkpoints/step-000004").join(TEACHER);
    let mut bytes = fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&path, bytes).unwrap();
    let error = load(dir.path(), &written, &parts()).unwrap_err().to_string();
    assert!(error.contains("teacher.safetensors has SHA-256"), "{error}");
}

#[test]
fn writing_again_replaces() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("checkpoints/.tmp-step-000003/old")).unwrap();
    let first = write_step(dir.path(), 3);
    assert_eq!(first, write_step(dir.path(), 3), "the same state gives the same bytes");
    assert!(load(dir.path(), &first, &parts()).is_ok());
}

#[test]
fn every_flipped_byte_and_every_truncation_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let written = write_step(dir.path(), 1);
    let at = dir.path().join("checkpoints/step-000001");
    for file in [MODEL, OPTIMIZER, STATE, MANIFEST] {
        let path = at.join(file);
        let good = fs::read(&path).unwrap();
        assert!(!good.is_empty(), "{file}");
        for i in (0..good.len()).step_by(if file == MANIFEST { 1 } else { 13 }) {
            let mut bad = good.clone();
            bad[i] ^= 0x10;
            fs::write(&path, &bad).unwrap();
            assert!(load(dir.path(), &written, &parts()).is_err(), "{file} byte {i}");
            fs::write(&path, &good[..i]).unwrap();
            assert!(load(dir.path(), &written, &parts()).is_err(), "{file} cut at {i}");
        }
        fs::remove_file(&path).unwrap();
        assert!(load(dir.path(), &written, &parts()).is_err(), "{file} missing");
        fs::write(&path, &good).unwrap();
        assert!(load(dir.path(), &written, &parts()).is_ok());
    }
}

#[test]
fn older_files_under_their_own_manifest_are_found() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().join("checkpoints/step-000002");
    let weights = test_params(2.0);
    let older = test_params(0.125);
    let state = state(2, 4, &params_digest(&weights), "run", "config");
    let contents = Contents { parts: &parts(), state: &state, weights: &weights, teacher: None };
    let write = |m: &[f32]| write(dir.path(), contents, OptimState { m, v: &older, t: 4 }).unwrap();
    write(&older);
    let saved = [MANIFEST, OPTIMIZER].map(|name| (name, fs::read(at.join(name)).unwrap()));
    let written = write(&test_params(0.5));
    assert!(load(dir.path(), &written, &parts()).is_ok());
    for (name, bytes) in saved {
        fs::write(at.join(name), bytes).unwrap();
    }
    let error = load(dir.path(), &written, &parts()).unwrap_err().to_string();
    assert!(error.contains("MANIFEST.json") && error.contains("the ledger says"), "{error}");
}

#[test]
fn the_newest_whole_one_is_loaded() {
    let dir = tempfile::tempdir().unwrap();
    let names = [2, 4, 6].map(|step| to_reference(&write_step(dir.path(), step)));
    let names: Vec<CheckpointRef> = names.into_iter().rev().collect();
    let newest_step = |run_id| {
        let whole = 0..parts().trainable.total();
        let mut group = Group::alone(&Default::default());
        let loaded = newest_of(dir.path(), &names, &parts(), run_id, &whole, &mut group).unwrap();
        loaded.map(|l| l.state.step)
    };
    assert_eq!(newest_step("another"), None, "whole, but of another run");
    let newest = || newest_step("run");
    assert_eq!(newest(), Some(6));
    fs::remove_file(dir.path().join("checkpoints/step-000006/MANIFEST.json")).unwrap();
    assert_eq!(newest(), Some(4));
    fs::write(dir.path().join("checkpoints/step-000004/optimizer.safetensors"), b"").unwrap();
    assert_eq!(newest(), Some(2));
    fs::remove_dir_all(dir.path().join("checkpoints/step-000002")).unwrap();
    assert_eq!(newest(), None);
}

#[test]
fn another_model_or_a_strange_name_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let written = write_step(dir.path(), 1);
    let other = Layout::new([("a.weight".to_owned(), vec![16, 8]), ("b.bias".to_owned(), vec![5])]);
    assert!(load(dir.path(), &written, &Partition::full(std::sync::Arc::new(other))).is_err());
    let as_step = |name: &str| Written { name: name.into(), ..written.clone() };
    for name in ["../step-000001", "step-1", "step-000001/..", "", "step-00000x"] {
        assert!(matches!(load(dir.path(), &as_step(name), &parts()), Err(CheckpointError::Name(_))), "{name}");
    }
    fs::rename(dir.path().join("checkpoints/step-000001"), dir.path().join("checkpoints/step-000009")).unwrap();
    assert!(load(dir.path(), &as_step("step-000009"), &parts()).unwrap_err().to_string().contains("says step 1"));
}

#[test]
fn a_checkpoint_that_cannot_be_written_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("checkpoints")).unwrap();
    // A file blocks the directory's path, which is only discovered after all files are written.
    fs::write(dir.path().join("checkpoints/step-000001"), b"").unwrap();
    let weights = test_params(1.0);
    let state = state(1, 2, &params_digest(&test_params(1.0)), "run", "config");
    let contents = Contents { parts: &parts(), state: &state, weights: &weights, teacher: None };
    let error = write(dir.path(), contents, OptimState { m: &weights, v: &weights, t: 2 }).unwrap_err();
    assert!(!error.is_full(), "{error}");
    assert!(error.to_string().contains("step-000001"), "{error}");
    assert_eq!(fs::read_dir(dir.path().join("checkpoints")).unwrap().count(), 1, "no draft is left");
    let full = io_error(dir.path(), "write it")(std::io::ErrorKind::StorageFull.into());
    assert!(full.is_full(), "{full}");
}

#[test]
fn files_of_moments_must_be_those_of_all_ranks() {
    let name = |rank: &str| format!("optimizer-{rank}-of-00002.safetensors");
    assert_eq!(["00002", "00003", "2"].map(|rank| sharded::is_shard(&name(rank))), [true, false, false]);
    let load = |rank, total| sharded::load(Path::new("d"), &[name(rank)], total, &(0..0)).is_ok();
    assert_eq!([load("00001", 2), load("00001", 1), load("00002", 2)], [true, false, false]);
}
