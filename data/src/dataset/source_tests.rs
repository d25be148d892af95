//! Which files a path stands for, by names alone.

use super::*;

fn tree(names: &[&str]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for name in names {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "").unwrap();
    }
    dir
}

fn found(dir: &tempfile::TempDir, split: &str) -> Result<Vec<String>, String> {
    let path = if split.is_empty() {
        dir.path().to_path_buf()
    } else {
        PathBuf::from(format!("{}#{split}", dir.path().display()))
    };
    let source = find(&path).map_err(|e| e.to_string())?;
    let name = |f: Input| f.path.strip_prefix(dir.path()).unwrap().display().to_string();
    Ok(source.files.into_iter().map(name).collect())
}

#[test]
fn published_directories_fall_into_splits() {
    let hub = tree(&[
        "README.md",
        ".cache/train-00000-of-00001.parquet",
        "data/train-00001-of-00002.parquet",
        "data/train-00000-of-00002-a09b74b3ef9c3b56.parquet",
        "data/testmini-00000-of-00001.parquet",
        "data/validation-00000-of-00001.parquet",
        "images/a.png",
    ]);
    let train = ["data/train-00000-of-00002-a09b74b3ef9c3b56.parquet", "data/train-00001-of-00002.parquet"];
    assert_eq!(found(&hub, "train").unwrap(), train);
    assert_eq!(found(&hub, "testmini").unwrap(), ["data/testmini-00000-of-00001.parquet"]);
    assert_eq!(found(&hub, "val").unwrap(), ["data/validation-00000-of-00001.parquet"]);
    let several = found(&hub, "").unwrap_err();
    assert!(several.contains("testmini, train, validation") && several.contains("#testmini"), "{several}");
    let none = found(&hub, "dev2").unwrap_err();
    assert!(none.contains("dev2") && none.contains("testmini, train, validation"), "{none}");
}

#[test]
fn words_and_directories_name_splits_too() {
    let dir = tree(&["my_train.jsonl", "test/0000.parquet", "test/0001.parquet"]);
    assert_eq!(found(&dir, "train").unwrap(), ["my_train.jsonl"]);
    assert_eq!(found(&dir, "test").unwrap(), ["test/0000.parquet", "test/0001.parquet"]);
    let images = tree(&["train/cat/1.png", "train/dog/1.JPG", "test/cat/2.webp", "notes.txt"]);
    assert_eq!(found(&images, "train").unwrap(), ["train/cat/1.png", "train/dog/1.JPG"]);
    let plain = tree(&["b.parquet", "a.parquet"]);
    assert_eq!(found(&plain, "").unwrap(), ["a.parquet", "b.parquet"]);
    assert_eq!(found(&tree(&["only/train.csv"]), "").unwrap(), ["only/train.csv"]);
}

#[test]
fn a_missing_file_of_a_numbered_set_is_named() {
    let names = ["train-00000-of-00003-ab.parquet", "train-00002-of-00003-cd.parquet", "test-00000-of-00001.parquet"];
    let dir = tree(&names);
    let message = found(&dir, "train").unwrap_err();
    assert!(message.contains("files 00001 of 3 of `train`"), "{message}");
    assert!(found(&dir, "test").is_ok(), "the other split is whole");
    let one = find(&dir.path().join(names[0])).unwrap();
    assert_eq!(one.files.len(), 1, "a file that is named is wanted alone");
}

#[test]
fn the_hint_of_a_directory_with_split_and_unsplit_files_works() {
    let dir = tree(&["questions.parquet", "test.parquet"]);
    let message = found(&dir, "").unwrap_err();
    assert!(message.contains("(test, questions)") && message.contains("#test; files of no split go by"), "{message}");
    assert_eq!(found(&dir, "test").unwrap(), ["test.parquet"]);
    assert_eq!(found(&dir, "questions").unwrap(), ["questions.parquet"]);
}

#[test]
fn subsets_are_never_mixed() {
    let dir = tree(&["algebra/train-00000-of-00001.parquet", "geometry/train-00000-of-00001.parquet"]);
    let message = found(&dir, "train").unwrap_err();
    assert!(message.contains("algebra, geometry"), "{message}");
}

#[test]
fn a_directory_with_the_sign_in_its_name_is_itself() {
    let dir = tree(&["a#train/x.jsonl"]);
    assert_eq!(find(&dir.path().join("a#train")).unwrap().files.len(), 1);
    assert!(matches!(find(&dir.path().join("b#train")), Err(DataError::Missing { .. })));
}

#[test]
fn a_list_is_data_only_where_there_are_no_tables() {
    let beside = tree(&["data/testmini-00000-of-00001-ab.parquet", "testmini.json", "nodes.json"]);
    assert_eq!(found(&beside, "testmini").unwrap(), ["data/testmini-00000-of-00001-ab.parquet"]);
    assert_eq!(found(&beside, "").unwrap(), ["data/testmini-00000-of-00001-ab.parquet"]);
    assert_eq!(found(&tree(&["train.json", "dataset_info.json"]), "").unwrap(), ["train.json"]);
    let saved = tree(&["data-00000-of-00001.arrow", "dataset_info.json", "state.json"]);
    assert_eq!(found(&saved, "").unwrap(), ["data-00000-of-00001.arrow"]);
    let splits = tree(&["dataset_dict.json", "train/data-00000-of-00001.arrow", "train/state.json"]);
    assert_eq!(found(&splits, "train").unwrap(), ["train/data-00000-of-00001.arrow"]);
}

#[test]
fn files_go_by_their_names_too() {
    let dir = tree(&["testmini.parquet", "testmini_text_only.parquet", "images.zip"]);
    assert_eq!(found(&dir, "testmini").unwrap(), ["testmini.parquet"]);
    assert_eq!(found(&dir, "testmini_text_only").unwrap(), ["testmini_text_only.parquet"]);
    let none = found(&dir, "mini").unwrap_err();
    assert!(none.contains("`mini`; there are: testmini, testmini_text_only"), "{none}");
}

#[cfg(unix)]
#[test]
fn linked_directories_are_entered_once() {
    let dir = tree(&["train/a.parquet"]);
    let elsewhere = tree(&["b.parquet", "more/c.parquet"]);
    std::os::unix::fs::symlink(dir.path(), dir.path().join("train/circle")).unwrap();
    std::os::unix::fs::symlink(dir.path().join("train"), dir.path().join("again")).unwrap();
    assert_eq!(found(&dir, "").unwrap(), ["train/a.parquet"]);
    let only = tree(&[]);
    std::os::unix::fs::symlink(elsewhere.path().join("more"), only.path().join("data")).unwrap();
    assert_eq!(found(&only, "").unwrap(), ["data/c.parquet"]);
}

fn find(path: &Path) -> Result<Source, DataError> {
    super::find(path, &OpenOptions::default())
}
