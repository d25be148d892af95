//! The variables mean what they mean to `huggingface_hub`.

use super::*;

#[test]
fn the_cache_is_where_python_puts_it() {
    let cases = [
        ("HF_HOME", "", "/h/.cache/huggingface/hub"),
        ("HF_HOME", "~/hf", "/h/hf/hub"),
        ("HF_HOME", "~", "/h/hub"),
        ("HF_HOME", "$SCRATCH/hf", "/s/hf/hub"),
        ("XDG_CACHE_HOME", "~/caches", "/h/caches/huggingface/hub"),
        ("HF_HUB_CACHE", "${SCRATCH}_1/$EMPTY$SCRATCH.d", "/s_1/s.d"),
        ("HF_HUB_CACHE", "/a/~/$UNSET/${UNSET}/${SCRATCH/$", "/a/~/$UNSET/${UNSET}/${SCRATCH/$"),
        ("HF_HUB_CACHE", "~no-such-user/c", "~no-such-user/c"),
        ("HUGGINGFACE_HUB_CACHE", "~/old", "/h/old"),
    ];
    for (variable, value, cache) in cases {
        let hub = with_variables(&[("HOME", "/h"), ("SCRATCH", "/s"), ("EMPTY", ""), (variable, value)]);
        assert_eq!(hub.cache, Path::new(cache), "{variable}={value}");
    }
    let all = [("HF_HOME", "/a"), ("HUGGINGFACE_HUB_CACHE", "/b"), ("HF_HUB_CACHE", "/c")];
    assert_eq!(with_variables(&all).cache, Path::new("/c"));
    let of_root = with_variables(&[("HF_HUB_CACHE", "~root/c")]).cache;
    assert!(of_root.is_absolute(), "{}", of_root.display());
    assert!(of_root.ends_with("c"), "{}", of_root.display());
}

#[test]
fn the_token_is_the_one_that_python_sends() {
    let tmp = tempfile::tempdir().unwrap();
    std::fs::write(tmp.path().join("token"), "stored\r\n").unwrap();
    std::fs::write(tmp.path().join("other"), "elsewhere").unwrap();
    let token = |set: &[(&str, &str)]| {
        let home = [("HOME", tmp.path().to_str().unwrap()), ("HF_HOME", "~")];
        with_variables(&[&home, set].concat()).token.map(|token| token.secret).unwrap_or_default()
    };
    assert_eq!(token(&[]), "stored");
    assert_eq!(token(&[("HUGGING_FACE_HUB_TOKEN", "old"), ("HF_TOKEN", " new\n")]), "new");
    assert_eq!(token(&[("HUGGING_FACE_HUB_TOKEN", "old"), ("HF_TOKEN", "")]), "old");
    assert_eq!(token(&[("HF_TOKEN_PATH", "~/other")]), "elsewhere");
    assert_eq!(token(&[("HF_TOKEN_PATH", "~/missing")]), "");
    for (switch, expected) in [("0", "stored"), ("false", "stored"), ("1", ""), ("Yes", "")] {
        assert_eq!(token(&[("HF_HUB_DISABLE_IMPLICIT_TOKEN", switch)]), expected, "{switch}");
    }
}

#[test]
fn the_first_offline_switch_that_is_set_decides() {
    assert!(with_variables(&[("TRANSFORMERS_OFFLINE", "1"), ("HF_HUB_OFFLINE", "")]).offline);
    assert!(!with_variables(&[("TRANSFORMERS_OFFLINE", "1"), ("HF_HUB_OFFLINE", "0")]).offline);
}

#[test]
fn timeouts_are_whole_seconds_and_leave_time_for_a_retry() {
    let slow = with_variables(&[("HF_HUB_DOWNLOAD_TIMEOUT", "600"), ("HF_HUB_ETAG_TIMEOUT", "2")]);
    assert_eq!([slow.read_timeout, slow.cached_silence, slow.silence].map(|time| time.as_secs()), [600, 2, 1200]);
    for unusable in ["0", "-1", "soon"] {
        assert_eq!(with_variables(&[("HF_HUB_DOWNLOAD_TIMEOUT", unusable)]).read_timeout.as_secs(), 10);
    }
}
