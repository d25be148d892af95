//! Puts a failed TLS handshake into plain words. It goes by the error's text, because the HTTP/2 library passes on the
//! text of a TLS error but not its type.

/// What an error's text contains, and what that means. The first match counts.
const CAUSES: [(&[&str], &str); 7] = [
    (
        &["certificate not valid for name", "NotValidForName"],
        "its certificate is for another name; give --coordinator a name that `quorum certs --host` was given",
    ),
    (
        &["certificate expired", "certificate not valid yet", "peer certificate: Expired", "NotValidYet"],
        "its certificate has expired or is not valid yet; compare the clocks of both machines, or renew it",
    ),
    (
        &["invalid peer certificate"],
        "its certificate is from another CA than the one that this process's secret or --tls-ca names; use the join \
         line that this coordinator prints, or its certificates",
    ),
    (
        &["fatal alert: CertificateRequired"],
        "it asks for a certificate; give --tls-cert and --tls-key from the folder that `quorum certs` made for this \
         role",
    ),
    (
        &["alert: UnknownCA", "alert: BadCertificate", "alert: DecryptError", "alert: CertificateExpired"],
        "it does not accept this process's certificate, which has expired or is from another CA; give the --tls-cert \
         and --tls-key that were made with the coordinator's own",
    ),
    (
        &["InvalidContentType"],
        "it does not speak TLS; start it with --host NAME, or join it at http://HOST:PORT without a secret or \
         certificates",
    ),
    (
        &["frame with invalid size", "FRAME_SIZE_ERROR"],
        "it does not answer in plain gRPC. If it uses TLS, join with its secret or certificates at https://HOST:PORT; \
         otherwise check the port (7070 by default)",
    ),
];

/// Returns the cause of a connection error that no retry will fix.
pub(super) fn explain_failed_handshake(error: &str) -> Option<&'static str> {
    let matching = CAUSES.into_iter().find(|(marks, _)| marks.iter().any(|mark| error.contains(mark)));
    matching.map(|(_, cause)| cause)
}
