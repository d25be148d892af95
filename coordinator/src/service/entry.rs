//! Sanitises requests before anything else sees them: names are validated, texts are made printable and truncated, and
//! checkpoint names must match their step. Every service reads its requests through here.

use quorum_cluster::foreign::{LONGEST_ID, REASON, is_id, printable, to_id};
use quorum_core::digest::is_sha256;
use quorum_proto::v1;

/// Maximum relay failures reported in one call.
const FAILURES: usize = 32;
/// Maximum metrics that a learner can report for one step.
const MAX_METRICS: usize = 256;
/// Maximum characters of a member's fatal error, whose remedy usually comes last.
const LONGEST_ERROR: usize = 2000;
/// The run waits for a lost member for at most a week, whatever that member says.
const LONGEST_OUTAGE_SECONDS: u64 = 7 * 24 * 3600;

/// Sanitises the caller's identity.
pub(super) fn caller(caller: Option<v1::Caller>) -> v1::Caller {
    let caller = caller.unwrap_or_default();
    v1::Caller {
        run_id: name(&caller.run_id),
        caller_id: name(&caller.caller_id),
        idempotency_key: String::new(),
        ..caller
    }
}

/// Sanitises a name or an address.
pub(super) fn name(text: &str) -> String {
    printable(text, LONGEST_ID)
}

/// Sanitises a free-form reason.
pub(super) fn reason(text: &str) -> String {
    printable(text, REASON)
}

/// Sanitises a member's fatal error.
pub(super) fn error_message(text: &str) -> String {
    printable(&text.lines().map(str::trim).collect::<Vec<_>>().join(" "), LONGEST_ERROR)
}

/// Validates and sanitises a join request.
///
/// # Errors
/// The caller id is invalid.
pub(super) fn join(request: v1::JoinRequest) -> Result<v1::JoinRequest, String> {
    if !is_id(&request.caller_id) {
        return Err(format!(
            "caller_id `{}` cannot name a process: give --id 1 to {LONGEST_ID} letters, digits and any of . _ - : @",
            name(&request.caller_id)
        ));
    }
    Ok(v1::JoinRequest {
        run_id: name(&request.run_id),
        config_digest: name(&request.config_digest),
        instruction_set: reason(&request.instruction_set),
        quorum_version: name(&request.quorum_version),
        metrics_address: reason(&request.metrics_address),
        relay_address: reason(&request.relay_address),
        host: to_id(&request.host),
        reconnect_seconds: request.reconnect_seconds.min(LONGEST_OUTAGE_SECONDS),
        ..request
    })
}

/// Sanitises and truncates a worker's list of failed relays.
pub(super) fn failures(failed: Vec<v1::RelayFailure>) -> Vec<v1::RelayFailure> {
    let one = |f: v1::RelayFailure| v1::RelayFailure { caller_id: name(&f.caller_id), reason: name(&f.reason) };
    failed.into_iter().take(FAILURES).map(one).collect()
}

/// Validates a commit. Its checkpoint must be the run's directory named after the version, so that no other name can
/// enter the ledger.
///
/// # Errors
/// Describes what is invalid.
pub(super) fn commit(request: v1::CommitRequest) -> Result<v1::CommitRequest, String> {
    let step = request.step.checked_add(1).ok_or("the commit names a step that no run has")?;
    let wrong = |what: String| Err(format!("the commit of step {step} {what}"));
    if !is_sha256(&request.weights_digest) {
        return wrong(format!("has weights digest `{}`, which is no SHA-256 in hex", name(&request.weights_digest)));
    }
    let checkpoint = &request.checkpoint;
    let manifest = &request.checkpoint_manifest;
    if !checkpoint.is_empty() {
        let expected = format!("step-{:06}", request.version);
        if *checkpoint != expected {
            return wrong(format!(
                "names checkpoint `{}`; that of version {} is {expected}",
                name(checkpoint),
                request.version
            ));
        }
        if !is_sha256(manifest) {
            return wrong(format!("has manifest digest `{}`, which is no SHA-256 in hex", name(manifest)));
        }
    }
    let metric_names = request.metrics.keys().chain(request.timings.keys());
    let odd = |key: &&String| key.len() > LONGEST_ID || !key.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    if let Some(key) = metric_names.clone().find(odd) {
        return wrong(format!("has a metric named `{}`; names are letters, digits and _", name(key)));
    }
    match metric_names.count() {
        n if n > MAX_METRICS => wrong(format!("has {n} metrics; at most {MAX_METRICS} are kept")),
        _ => Ok(v1::CommitRequest { caller: Some(caller(request.caller.clone())), ..request }),
    }
}

/// Sanitises a learner's rejection of groups.
pub(super) fn refuse(request: v1::RefuseRequest) -> v1::RefuseRequest {
    let one = |g: v1::RefusedGroup| v1::RefusedGroup { reason: reason(&g.reason), ..g };
    v1::RefuseRequest {
        caller: Some(caller(request.caller)),
        groups: request.groups.into_iter().map(one).collect(),
        ..request
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_is_that_of_its_step() {
        let digest = "0a".repeat(32);
        let good = v1::CommitRequest {
            step: 11,
            version: 12,
            weights_digest: digest.clone(),
            checkpoint: "step-000012".into(),
            checkpoint_manifest: digest.clone(),
            metrics: [("loss".to_owned(), 0.5)].into(),
            ..Default::default()
        };
        commit(good.clone()).unwrap();
        commit(v1::CommitRequest { checkpoint: String::new(), checkpoint_manifest: String::new(), ..good.clone() })
            .unwrap();
        for name in ["step-000011", "step-12", "../step-000012", "step-000012/..", "..", "/etc", "step-000012\n"] {
            let e = commit(v1::CommitRequest { checkpoint: name.into(), ..good.clone() }).unwrap_err();
            assert!(e.contains("step 12") && e.contains("is step-000012") && !e.contains('\n'), "{e}");
        }
        for manifest in ["", "m", &digest.to_uppercase(), &format!("{digest}0")] {
            let e = commit(v1::CommitRequest { checkpoint_manifest: manifest.into(), ..good.clone() }).unwrap_err();
            assert!(e.contains("manifest digest"), "{e}");
        }
        let e = commit(v1::CommitRequest { weights_digest: "\x1b[2J".into(), ..good.clone() }).unwrap_err();
        assert!(e.contains("weights digest") && !e.contains('\x1b'), "{e}");
        let e = commit(v1::CommitRequest { timings: [("a b".to_owned(), 1.0)].into(), ..good }).unwrap_err();
        assert!(e.contains("`a b`"), "{e}");
    }

    #[test]
    fn names_are_plain_and_texts_short() {
        let request =
            |id: &str| v1::JoinRequest { caller_id: id.into(), quorum_version: "\x07".into(), ..Default::default() };
        assert_eq!(join(request("worker-0")).unwrap().quorum_version, "\\u{7}");
        let e = join(request("w\n2026 ERROR forged")).unwrap_err();
        assert!(e.contains("--id") && !e.contains('\n'), "{e}");
        assert!(reason(&"x".repeat(1 << 20)).len() < REASON + 50);
        assert_eq!(failures(vec![v1::RelayFailure::default(); 100_000]).len(), FAILURES);
    }
}
