//! A hub that delivers nothing for a while.

use super::mock::scripted_hub;
use super::*;
use std::sync::atomic::{AtomicBool, Ordering};

#[test]
fn a_silent_connection_is_opened_again_and_a_file_goes_on_where_it_stopped() {
    // Each request stalls once, after these bytes.
    let cases = [
        ("/revision/", ""),
        ("/tree/", "HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n[{"),
        ("/model.safetensors", ""),
        ("/model.safetensors", "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\nwei"),
    ];
    for (path, start) in cases {
        let tmp = tempfile::tempdir().unwrap();
        let stalled = AtomicBool::new(false);
        let (endpoint, _) = scripted_hub(&FILES, move |request| {
            if !request.path.contains(path) {
                return false;
            }
            // The only way to the rest of a file that has begun is to ask for the rest.
            let starts_over = start.ends_with("wei") && request.header("range: bytes=") != Some("3-");
            (!stalled.swap(true, Ordering::Relaxed) || starts_over) && request.stall_after(start)
        });
        let hub = Hub { read_timeout: Duration::from_millis(300), ..at(&endpoint, tmp.path()) };
        let dir = hub.snapshot(&name("a/model", false), Part::Whole).unwrap();
        assert_eq!(std::fs::read(dir.join("model.safetensors")).unwrap(), b"weights", "{path} {start}");
    }
}

#[test]
fn a_mirror_that_always_answers_late_is_given_more_time() {
    let tmp = tempfile::tempdir().unwrap();
    let (endpoint, _) = scripted_hub(&FILES, |request| {
        if request.path.ends_with("/model.safetensors") {
            std::thread::sleep(Duration::from_millis(400));
        }
        false
    });
    let hub = Hub { read_timeout: Duration::from_millis(250), ..at(&endpoint, tmp.path()) };
    assert_eq!(names(&hub.snapshot(&name("a/model", false), Part::Whole).unwrap()).len(), 3);
}

#[test]
fn a_hub_that_stays_silent_is_given_up() {
    let tmp = tempfile::tempdir().unwrap();
    let hub = Hub { read_timeout: Duration::from_millis(5), ..at(&hub(true).0, tmp.path()) };
    let error = hub.snapshot(&name("a/model", false), Part::Whole).unwrap_err();
    assert!(error.starts_with("nothing came from the hub") && error.contains("HF_HUB_DOWNLOAD_TIMEOUT"), "{error}");
}

#[test]
fn an_outage_of_four_seconds_is_outlasted() {
    let tmp = tempfile::tempdir().unwrap();
    let began = std::sync::OnceLock::new();
    let (endpoint, _) = scripted_hub(&FILES, move |request| {
        let is_down = began.get_or_init(Instant::now).elapsed() < Duration::from_secs(4);
        is_down && request.reply("503 Service Unavailable", "")
    });
    let dir = at(&endpoint, tmp.path()).snapshot(&name("a/model", false), Part::Whole).unwrap();
    assert_eq!(std::fs::read(dir.join("model.safetensors")).unwrap(), b"weights");
}
