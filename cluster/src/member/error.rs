//! Errors between a process and its coordinator, classified by how the process must react.

use super::handshake::explain_failed_handshake;
use tonic::{Code, Status};

/// Exit status of a worker or learner whose run has failed.
/// The process is not at fault; if restarted, it waits for the run to resume.
pub const RUN_FAILED: u8 = 70;

/// Every message names the coordinator's address or the file concerned.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ClientError {
    /// The address given on the command line cannot be used.
    #[error("coordinator address `{url}`: {reason}; give it as http://HOST:PORT, or https://HOST:PORT with TLS")]
    Address { url: String, reason: String },
    /// A token or CA file cannot be used.
    #[error("{what} {path}: {reason}")]
    File { what: &'static str, path: String, reason: String },
    /// This executable or its GPU cannot use the requested fabric.
    #[error("--fabric {name}: {reason}")]
    Fabric { name: String, reason: String },
    /// The coordinator did not reply in time.
    #[error(
        "coordinator {url} did not answer {call} within {seconds:.0} s (last: {last}); is it running, and is this its \
         gRPC address?"
    )]
    Unreachable { url: String, call: &'static str, seconds: f64, last: String },
    /// The coordinator rejected this process permanently.
    #[error("coordinator {url} refused {call}: {reason}")]
    Refused { url: String, call: &'static str, reason: String },
    /// The coordinator no longer knows the caller (it restarted, or declared the caller dead). Join again.
    #[error("coordinator {url} does not know this process any more: {reason}")]
    Fenced { url: String, reason: String },
    /// The coordinator has ended the run with an error.
    #[error("the run at coordinator {url} has failed: {reason}")]
    RunFailed { url: String, reason: String },
    /// The requested item does not exist, or no longer does.
    #[error("coordinator {url} has no {what}: {reason}")]
    Missing { url: String, what: String, reason: String },
    /// A temporary failure; a retry may succeed.
    #[error("{call} at coordinator {url} failed: {reason}")]
    Transient { url: String, call: &'static str, reason: String },
    /// The received bytes do not match the expected digest.
    #[error("{what} from coordinator {url} arrived damaged: {reason}")]
    Damaged { url: String, what: String, reason: String },
    /// The coordinator sent a reply that this build does not understand.
    #[error("coordinator {url} sent an unusable answer to {call}: {reason}; run processes of one Quorum version")]
    Protocol { url: String, call: &'static str, reason: String },
    /// The secret is malformed, or does not go with the other flags.
    #[error("{0}")]
    Secret(String),
    /// This process and the coordinator do not trust each other, or only one of them speaks TLS.
    #[error("cannot connect to coordinator {url}: {cause}")]
    Handshake { url: String, cause: &'static str },
}

impl ClientError {
    /// Classifies a gRPC status by how the caller must react.
    pub(crate) fn from_status(url: &str, call: &'static str, status: &Status) -> Self {
        let url = url.to_owned();
        let mut reason = describe(status);
        let is_first_contact = matches!(call, "Join" | "Status");
        // Only an error of the transport has a source.
        if let Some(cause) = explain_failed_handshake(&reason).filter(|_| std::error::Error::source(status).is_some()) {
            if is_first_contact {
                return Self::Handshake { url, cause };
            }
            // Another server may hold the address for a while.
            cause.clone_into(&mut reason);
        }
        match status.code() {
            Code::FailedPrecondition => Self::Fenced { url, reason },
            Code::Aborted => Self::RunFailed { url, reason },
            Code::NotFound => Self::Missing { url, what: call.to_owned(), reason },
            // The token was valid at Join, so it is being rotated.
            // The new file may reach one side a minute after the other.
            Code::Unauthenticated if !is_first_contact => Self::Transient { url, call, reason },
            Code::Unauthenticated if reason.contains("--token-file") || reason.contains("secret") => {
                Self::Refused { url, call, reason }
            }
            Code::Unauthenticated => {
                let reason = format!("{reason}; give --token-file with the coordinator's token");
                Self::Refused { url, call, reason }
            }
            Code::Unimplemented if reason.contains("grpc-status header missing") => {
                let reason = "this address serves web pages, and is probably the dashboard; give the address that the \
                              coordinator prints after \"workers join at\" (port 7070 by default)";
                Self::Refused { url, call, reason: reason.to_owned() }
            }
            Code::PermissionDenied
            | Code::InvalidArgument
            | Code::OutOfRange
            | Code::Unimplemented
            | Code::AlreadyExists => Self::Refused { url, call, reason },
            _ => Self::Transient { url, call, reason },
        }
    }

    /// Whether the same call may succeed later without joining again.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Transient { .. } | Self::Damaged { .. } | Self::Unreachable { .. })
    }

    /// Whether the run is over because it failed.
    pub fn is_run_failed(&self) -> bool {
        matches!(self, Self::RunFailed { .. })
    }

    /// Whether the process must join again.
    pub fn is_fenced(&self) -> bool {
        matches!(self, Self::Fenced { .. })
    }
}

/// Returns the status message with its innermost cause. tonic hides "connection refused" two sources down.
fn describe(status: &Status) -> String {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = std::error::Error::source(status);
    let mut innermost = None;
    while let Some(error) = cause {
        innermost = Some(error.to_string());
        cause = error.source();
    }
    match (status.message(), innermost) {
        ("", None) => format!("{:?}", status.code()).to_lowercase(),
        ("", Some(cause)) => cause,
        (message, Some(cause)) if !message.contains(&cause) => format!("{message}: {cause}"),
        (message, _) => message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_say_what_to_do() {
        let sort = |code| ClientError::from_status("http://x", "Lease", &Status::new(code, "because"));
        assert!(sort(Code::FailedPrecondition).is_fenced());
        assert!(!sort(Code::PermissionDenied).is_fenced());
        assert!(sort(Code::Unavailable).is_transient());
        assert!(sort(Code::DeadlineExceeded).is_transient());
        assert!(!sort(Code::PermissionDenied).is_transient());
        let failed = sort(Code::Aborted);
        assert!(failed.is_run_failed(), "{failed}");
        assert!(!failed.is_transient(), "{failed}");
        assert!(!failed.is_fenced(), "{failed}");
        assert!(sort(Code::Unauthenticated).is_transient());
        let token = ClientError::from_status("http://x", "Join", &Status::unauthenticated("because")).to_string();
        assert!(token.contains("http://x") && token.contains("--token-file"), "{token}");
    }
}
