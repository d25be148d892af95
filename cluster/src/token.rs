//! The shared token of a cluster: read from a file, sent as `Authorization: Bearer …`, compared in constant time.
//! The file may change at any time.

use crate::member::ClientError;
use crate::secret::Secret;
use crate::watched::{lines, watch};
use std::path::Path;
use tokio::sync::watch::Receiver;
use tonic::metadata::AsciiMetadataValue;

/// Minimum token length, in bytes.
const SHORTEST: usize = 16;
const UNFIT: &str = "a token needs at least 16 visible ASCII characters, on a line of its own that does not begin \
                     with #; make one with `quorum certs DIR` or `openssl rand -hex 32`";

/// The accepted tokens, as header values. Every caller must present one. Cheap to clone, and never printed.
#[derive(Clone)]
pub struct Token(Receiver<Vec<AsciiMetadataValue>>);

impl Token {
    /// Reads a file with one token per line. The first is sent, and all are accepted.
    ///
    /// # Errors
    /// The file cannot be read, or a line is not a valid token. The message names `what` and the file.
    pub fn read(what: &'static str, path: &Path) -> Result<Self, ClientError> {
        watch(what, path, update).map(Self)
    }

    /// A token that accepts these secrets, and sends the first.
    pub fn from_secrets<'a>(secrets: impl IntoIterator<Item = &'a Secret>) -> Self {
        let headers = secrets.into_iter().filter_map(|secret| format!("Bearer {}", secret.expose()).parse().ok());
        let (_, receiver) = tokio::sync::watch::channel(headers.collect());
        Self(receiver)
    }

    /// The `authorization` header to send.
    pub fn header(&self) -> Option<AsciiMetadataValue> {
        let mut header = self.0.borrow().first().cloned()?;
        // This keeps it out of the HTTP/2 library's debug log.
        header.set_sensitive(true);
        Some(header)
    }

    /// Whether an `authorization` header has an accepted token.
    /// Compares hashes, so timing reveals neither the first difference nor the length.
    pub fn matches(&self, header: Option<&[u8]>) -> bool {
        let Some(given) = header.map(blake3::hash) else { return false };
        self.0.borrow().iter().any(|accepted| blake3::hash(accepted.as_bytes()) == given)
    }
}

/// Keeps the old tokens if the file is invalid, so a half-written file locks no one out.
fn update(headers: &mut Vec<AsciiMetadataValue>, text: &str) -> Result<(), &'static str> {
    let header = |token: &str| {
        let fit = token.len() >= SHORTEST && token.bytes().all(|b| b.is_ascii_graphic());
        format!("Bearer {token}").parse().ok().filter(|_| fit)
    };
    let read: Option<Vec<_>> = lines(text).map(header).collect();
    *headers = read.filter(|read| !read.is_empty()).ok_or(UNFIT)?;
    Ok(())
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_is_no_token_and_a_broken_file_changes_nothing() {
        let mut headers = Vec::new();
        update(&mut headers, "#0123456789abcdef\nfedcba9876543210\r\n\n# old\n0000000000000000").unwrap();
        assert!(update(&mut headers, "0123456789abcdef\nhalf").is_err());
        assert!(update(&mut headers, "").is_err());
        assert_eq!(headers, ["Bearer fedcba9876543210", "Bearer 0000000000000000"]);
    }

    #[test]
    fn only_the_token_opens() {
        let file = std::env::temp_dir().join(format!("quorum-token-{}", std::process::id()));
        std::fs::write(&file, "0123456789abcdef\n").unwrap();
        let token = Token::read("cluster.token_file", &file).unwrap();
        assert!(token.matches(Some(b"Bearer 0123456789abcdef")));
        let wrong: [Option<&[u8]>; 5] = [
            None,
            Some(b"Bearer 0123456789abcdeF"),
            Some(b"0123456789abcdef"),
            Some(b"Bearer "),
            Some(b"bearer 0123456789abcdef"),
        ];
        assert!(wrong.iter().all(|w| !token.matches(*w)));
        assert!(!format!("{token:?}").contains("0123"));
        for bad in ["short", "with space in the middle", ""] {
            std::fs::write(&file, bad).unwrap();
            let error = Token::read("cluster.token_file", &file).unwrap_err().to_string();
            assert!(error.contains("cluster.token_file") && error.contains("16"), "{error}");
        }
        std::fs::remove_file(&file).unwrap();
        assert!(Token::read("--token-file", &file).unwrap_err().to_string().contains("--token-file"));
    }
}
