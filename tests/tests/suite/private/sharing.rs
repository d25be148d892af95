//! What `report.html` and the trackers learn of a run whose data is private.

use super::LIMIT;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use image::codecs::jpeg::JpegEncoder;
use image::{ImageEncoder, Rgb, RgbImage};
use quorum_tests::{Cluster, TINY_MODEL, coordinator, repository, small, stdout};
use serde_json::{Value, json};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const PLACE: &[u8] = b"48.8584 N, 2.2945 E";

/// A wide photograph whose EXIF data says where it was taken, and that it is to be turned upright.
fn make_photograph(shade: u8) -> Vec<u8> {
    let orientation = b"II*\0\x08\0\0\0\x01\0\x12\x01\x03\0\x01\0\0\0\x06\0\0\0\0\0\0\0";
    let mut bytes = Vec::new();
    let mut encoder = JpegEncoder::new(&mut bytes);
    encoder.set_exif_metadata([&orientation[..], PLACE].concat()).unwrap();
    RgbImage::from_pixel(800, 400, Rgb([shade; 3])).write_with_encoder(encoder).unwrap();
    bytes
}

fn write_data(dir: &Path) {
    let mut rows = String::new();
    for row in 0..8 {
        let image = dir.join(format!("Doe-{row}.jpg"));
        fs::write(&image, make_photograph(row * 30)).unwrap();
        let system = format!("Patient Doe {row}");
        rows +=
            &format!("{}\n", json!({"question": "What is the sum?", "image": image, "system": system, "answer": "3"}));
    }
    fs::write(dir.join("rows.jsonl"), rows).unwrap();
}

/// Stands in for the trackers' Python, and keeps what it is told.
fn write_fake_python(dir: &Path) {
    let script = dir.join("python3");
    fs::write(&script, "#!/bin/sh\ncat > \"$0.input\"\n").unwrap();
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
}

fn read_report(run: &Path) -> (String, Value) {
    stdout(coordinator(&["report"]).arg(run));
    let html = fs::read_to_string(run.join("report.html")).unwrap();
    let (_, rest) = html.split_once("window.QUORUM_REPORT = ").unwrap();
    let data = serde_json::from_str(rest.split_once(";</script>").unwrap().0).unwrap();
    (html, data)
}

#[test]
fn reports_and_trackers_get_no_path_no_metadata_and_no_rows_own_system_message() {
    let scratch = tempfile::tempdir().unwrap();
    let home = scratch.path().join("Jane Roe");
    fs::create_dir(&home).unwrap();
    write_data(&home);
    write_fake_python(scratch.path());
    let rows = home.join("rows.jsonl");
    let settings = [
        format!("model.path={}", repository().join(TINY_MODEL).display()),
        format!("data.train={}", rows.display()),
        format!("data.test={}", rows.display()),
        "data.max_pixels=3136".to_owned(),
        "run.steps=1".to_owned(),
    ];
    let run = home.join("run");
    let mut command = small(&run, 1, &settings.each_ref().map(String::as_str));
    command.env("PATH", format!("{}:/usr/bin:/bin", scratch.path().display())).arg("--report-to=mlflow");
    Cluster::spawn(&run, &mut command).status(LIMIT);

    let (html, data) = read_report(&run);
    assert!(html.contains("This report holds examples") && html.contains("What is the sum?"));
    let images = data["images"].as_object().unwrap();
    assert!(!images.is_empty());
    for url in images.values() {
        let bytes = BASE64_STANDARD.decode(url.as_str().unwrap().split_once(',').unwrap().1).unwrap();
        assert!(!bytes.windows(PLACE.len()).any(|window| window == PLACE));
        let thumbnail = image::load_from_memory(&bytes).unwrap();
        assert_eq!((thumbnail.width(), thumbnail.height()), (256, 512));
    }

    // Without its data, a report has notes that name the missing file.
    fs::remove_file(&rows).unwrap();
    let (without_data, _) = read_report(&run);
    let sent = fs::read_to_string(scratch.path().join("python3.input")).unwrap();
    for shared in [html, without_data, sent] {
        assert!(shared.contains("rows.jsonl"));
        for private in ["Roe", "Doe-", "Patient", scratch.path().to_str().unwrap(), repository().to_str().unwrap()] {
            let line = shared.match_indices(private).next().map(|(at, _)| &shared[at..(at + 100).min(shared.len())]);
            assert_eq!(line, None);
        }
    }
}
