//! The table of failures against what providers send, one behaviour a line.

use super::failure::Action::{Refuse, Skip, Stop};
use super::*;

/// What a provider sends, and how the client must react.
struct Behaviour {
    provider: &'static str,
    status: u16,
    body: &'static str,
    retries: u32,
    action: Action,
    /// Words that the remedy must contain.
    remedy: &'static str,
}

const fn case(
    provider: &'static str,
    status: u16,
    body: &'static str,
    retries: u32,
    action: Action,
    remedy: &'static str,
) -> Behaviour {
    Behaviour { provider, status, body, retries, action, remedy }
}

#[rustfmt::skip]
const FAILURES: &[Behaviour] = &[
    case("OpenAI", 401, r#"{"error":{"message":"Incorrect API key provided","code":"invalid_api_key"}}"#, 0, Stop, "in KEY"),
    case("OpenAI", 429, r#"{"error":{"message":"You exceeded your current quota","type":"insufficient_quota"}}"#, 0, Stop, "add credit"),
    case("OpenAI", 429, r#"{"error":{"message":"Rate limit reached; see billing","code":"rate_limit_exceeded"}}"#, 6, Stop, "slower"),
    case("OpenAI", 404, r#"{"error":{"message":"The model does not exist","code":"model_not_found"}}"#, 0, Stop, "model's name"),
    case("OpenAI", 400, r#"{"error":{"message":"image_url is only supported by certain models."}}"#, 0, Stop, "takes images"),
    case("OpenAI", 400, r#"{"error":{"message":"You uploaded an unsupported image.","code":"image_parse_error"}}"#, 0, Skip, ""),
    case("OpenAI", 400, r#"{"error":{"message":"Not allowed.","code":"content_policy_violation"}}"#, 0, Refuse, ""),
    case("OpenAI", 200, r#"{"choices":[{"finish_reason":"length","message":{"content":""}}]}"#, 0, Skip, "max_tokens"),
    case("OpenAI", 503, r#"{"error":{"message":"The engine is currently overloaded"}}"#, 6, Skip, "works again"),
    case("OpenAI", 400, r#"{"error":{"message":"Could not finish because max_tokens or model output limit was reached."}}"#, 0, Skip, "more tokens"),
    case("Gemini", 429, r#"[{"error":{"code":429,"message":"Your prepayment credits are depleted."}}]"#, 0, Stop, "add credit"),
    case("Azure", 400, r#"{"error":{"code":"content_filter","innererror":{"code":"ResponsibleAIPolicyViolation"}}}"#, 0, Refuse, ""),
    case("Azure", 404, r#"{"error":{"code":"DeploymentNotFound","message":"No such deployment."}}"#, 0, Stop, "model's name"),
    case("Gemini", 400, r#"[{"error":{"code":400,"message":"API key not valid.","status":"INVALID_ARGUMENT"}}]"#, 0, Stop, "in KEY"),
    case("Gemini", 429, r#"[{"error":{"code":429,"message":"You exceeded your current quota","details":["RequestsPerMinute"]}}]"#, 6, Stop, "slower"),
    case("Gemini", 429, r#"[{"error":{"code":429,"message":"You exceeded your current quota","details":["RequestsPerDay"]}}]"#, 0, Stop, "quota"),
    case("Gemini", 200, r#"{"choices":[{"finish_reason":"stop","message":{"role":"assistant"}}]}"#, 2, Skip, ""),
    case("Anthropic", 400, r#"{"error":{"type":"invalid_request_error","message":"Your credit balance is too low"}}"#, 0, Stop, "add credit"),
    case("Anthropic", 413, r#"{"error":{"type":"request_too_large","message":"Request too large"}}"#, 0, Skip, ""),
    case("Anthropic", 529, r#"{"error":{"type":"overloaded_error","message":"Overloaded"}}"#, 6, Skip, "works again"),
    case("OpenRouter", 402, r#"{"error":{"code":402,"message":"This request requires more credits, or fewer max_tokens."}}"#, 0, Stop, "add credit"),
    case("OpenRouter", 403, r#"{"error":{"code":403,"message":"No.","metadata":{"reasons":["violence"],"flagged_input":"x"}}}"#, 0, Refuse, ""),
    case("OpenRouter", 403, r#"{"error":{"code":403,"message":"Key limit exceeded"}}"#, 0, Stop, "quota"),
    case("OpenRouter", 404, r#"{"error":{"code":404,"message":"No endpoints found that support image input"}}"#, 0, Stop, "takes images"),
    case("OpenRouter", 200, r#"{"error":{"code":429,"message":"Provider returned error"}}"#, 6, Stop, "slower"),
    case("OpenRouter", 200, r#"{"choices":[{"error":{"code":502,"message":"Gone"},"message":{"content":"app"}}]}"#, 6, Skip, ""),
    case("OpenRouter", 200, r#"{"choices":[{"finish_reason":"error","message":{"content":"app"}}]}"#, 2, Skip, ""),
    case("OpenRouter", 200, "\n \n", 2, Skip, ""),
    case("Mistral", 400, r#"{"object":"error","message":"Invalid model: x","type":"invalid_model"}"#, 0, Stop, "model's name"),
    case("Mistral", 422, r#"{"detail":[{"msg":"Too long","input":"What is the credit balance?"}]}"#, 0, Skip, ""),
    case("Ollama", 500, r#"{"error":{"message":"model runner has unexpectedly stopped"}}"#, 3, Skip, ""),
    case("Ollama", 404, "404 page not found", 0, Stop, "add /v1"),
    case("Ollama", 200, r#"{"choices":[{"finish_reason":"stop","message":{"content":"<think>Hm.</think>"}}]}"#, 2, Skip, ""),
    case("vLLM", 400, r#"{"object":"error","message":"x is not a multimodal model"}"#, 0, Stop, "takes images"),
    case("llama-server", 500, r#"{"error":{"code":500,"message":"image input is not supported - hint: provide the mmproj"}}"#, 0, Stop, "--mmproj"),
    case("llama-server", 503, r#"{"error":{"code":503,"message":"Loading model"}}"#, 6, Skip, ""),
    case("LM Studio", 200, r#"{"error":"Unexpected endpoint or method."}"#, 0, Stop, "add /v1"),
    case("OpenAI", 429, r#"{"error":{"message":"Request too large for gpt-4o: Limit 30000, Requested 38792."}}"#, 0, Skip, "tokens a minute"),
    case("Mistral", 400, r#"{"message":"Total number of images exceeds the maximum allowed of 8."}"#, 0, Skip, "smaller images"),
    case("LM Studio", 200, r#"{"choices":[{"finish_reason":"stop","message":{"reasoning":"Maybe {\"a\": 1}"}}]}"#, 2, Skip, ""),
    case("LM Studio", 200, r#"{"choices":[{"finish_reason":"length","message":{"reasoning":"{}"}}]}"#, 0, Skip, "more tokens"),
    case("a web page", 200, "<!doctype html>", 1, Skip, "add /v1"),
    case("a redirect", 307, "", 0, Stop, "URL"),
];

fn read(status: u16, body: &str) -> Result<Completion, Failure> {
    read_completion(status, &parse_body(body))
}

fn fields(extra: Value) -> Fields {
    Fields::new(Some(2048), extra.as_object().unwrap().clone())
}

fn chat(url: &str) -> Chat {
    let settings = ChatSettings {
        key_variable: "KEY".into(),
        timeout: Duration::from_secs(60),
        fields: fields(json!({})),
        rate_remedy: "go slower",
        timeout_remedy: "wait longer",
    };
    Chat::new(url, "model", settings)
}

#[test]
fn each_failure_is_retried_skipped_or_stops_with_its_remedy() {
    let chat = chat("https://example.com");
    for &Behaviour { provider, status, body, retries, action, remedy } in FAILURES {
        let failure = read(status, body).unwrap_err();
        assert_eq!((failure.retries(), failure.action()), (retries, action), "{provider}: {body}");
        assert!(chat.remedy(&failure).contains(remedy), "{provider}: {body}: {}", chat.remedy(&failure));
        let is_raw = failure.description.contains("\"error\"");
        assert!(!is_raw || !body.contains("message"), "{}", failure.description);
    }
}

#[test]
fn a_filter_or_a_refusal_finishes_a_reply() {
    for (choice, why) in [
        (json!({"finish_reason": "content_filter", "message": {"content": "app"}}), "content_filter"),
        (json!({"finish_reason": "content_filter: PROHIBITED_CONTENT"}), "content_filter: PROHIBITED_CONTENT"),
        (json!({"finish_reason": "stop", "message": {"content": null, "refusal": "No."}}), "No."),
    ] {
        let body = json!({"choices": [choice]}).to_string();
        assert_eq!(read(200, &body).unwrap(), Completion::Refusal(why.into()));
    }
}

#[test]
fn a_refused_field_is_the_one_that_changes() {
    let schema = json!({"type": "object"});
    let sent = |fields: &Fields| {
        let mut body = json!({});
        fields.add_to(&mut body, Some(&schema));
        body["response_format"] = body.get("response_format").is_some().into();
        body
    };
    let renamed = json!({"temperature": 0, "max_completion_tokens": 2048, "response_format": true});
    let halved = json!({"temperature": 0, "max_tokens": 1024, "response_format": true});
    let plain = json!({"temperature": 0, "max_tokens": 2048, "response_format": false});
    let with_top_p = json!({"temperature": 0, "top_p": 1, "max_tokens": 2048, "response_format": true});
    let sampled = json!({"max_tokens": 2048, "response_format": true});
    for (status, message, expected) in [
        (
            400,
            "Unsupported parameter: 'max_tokens' is not supported with this model. Use 'max_completion_tokens'.",
            &renamed,
        ),
        (400, "'max_tokens' or 'max_completion_tokens' is too large: 2048.", &halved),
        (400, "This model's maximum context length is 2048 tokens.", &halved),
        (400, "max_tokens: 2048 > 1024, which is the most for this model", &halved),
        (413, "Request too large for model `m` (TPM): Limit 8000, Requested 9000, please reduce", &halved),
        (422, "`inputs` tokens + `max_new_tokens` must be <= 2048", &halved),
        (400, "'response_format' of type 'json_schema' is not supported with this model.", &plain),
        (400, "The specified schema produces a constraint that has too many states for serving.", &plain),
        (400, "top_p must be 1 when using greedy sampling.", &with_top_p),
        (500, "Failed to parse grammar", &plain),
        (400, "Unsupported value: 'temperature' does not support 0 with this model.", &sampled),
    ] {
        let failure = read(status, &json!({"error": {"message": message}}).to_string()).unwrap_err();
        assert_eq!(&sent(&fields(json!({})).adapt(&failure, true).unwrap()), expected, "{message}");
    }
    let hopeless = read(429, "Request too large for gpt-4o: Limit 30000, Requested 38792.").unwrap_err();
    assert_eq!(fields(json!({})).adapt(&hopeless, true), None);
    let echo = json!({"detail": [{"msg": "bad image", "input": {"temperature": 0, "max_tokens": 2048}}]});
    assert_eq!(fields(json!({})).adapt(&read(422, &echo.to_string()).unwrap_err(), true), None);
}

#[test]
fn only_the_first_reply_lowers_the_limit_for_all() {
    let failure = read(400, "maximum context length").unwrap_err();
    let halved = fields(json!({})).adapt(&failure, false).unwrap();
    let mut shared = fields(json!({}));
    assert!(shared.learn(&halved, false).is_empty());
    assert!(shared != halved);
    assert!(shared.learn(&halved, true)[0].contains("1024 tokens"));
    assert!(shared == halved);
    assert_eq!(std::iter::successors(Some(halved), |fields| fields.adapt(&failure, false)).count(), 6);
}

/// Serves a context of 4,096 tokens, and reports each request's limit. The messages are the tokens of prompt and reply.
fn serve_short_context(listener: &std::net::TcpListener, limits: &std::sync::mpsc::Sender<u64>) {
    use std::io::{BufRead, BufReader, Write};
    for stream in listener.incoming() {
        let mut stream = BufReader::new(stream.unwrap());
        while stream.skip_until(b'\n').unwrap() > 2 {}
        let body: Value = serde_json::Deserializer::from_reader(&mut stream).into_iter().next().unwrap().unwrap();
        let [prompt, reply]: [u64; 2] = serde_json::from_value(body["messages"].clone()).unwrap();
        let limit = body["max_tokens"].as_u64().unwrap();
        limits.send(limit).unwrap();
        let reason = if reply > limit { "length" } else { "stop" };
        let answer = match prompt + limit > 4096 {
            true => json!({"error": {"code": 400, "message": "maximum context length"}}),
            false => json!({"choices": [{"finish_reason": reason, "message": {"content": "yes"}}]}),
        };
        write!(stream.get_mut(), "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{answer}").unwrap();
    }
}

#[test]
fn a_long_first_prompt_does_not_cut_off_the_replies_to_short_ones() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let chat = chat(&format!("http://{}", listener.local_addr().unwrap()));
    let (sender, limits) = std::sync::mpsc::channel();
    std::thread::spawn(move || serve_short_context(&listener, &sender));
    for (tokens, expected, fault) in [
        ([3500, 9], &[2048, 1024, 512][..], None),
        ([3500, 600], &[512, 2048, 1024], Some(Event::CutOff)),
        ([100, 600], &[512, 2048], None),
        ([100, 600], &[2048], None),
        ([100, 3000], &[2048], Some(Event::CutOff)),
    ] {
        let outcome = chat.ask(&ChatRequest { messages: json!(tokens), schema: None }, 0);
        assert_eq!(outcome.err().map(|failure| failure.event), fault, "{tokens:?}");
        assert_eq!(Vec::from_iter(limits.try_iter()), expected, "{tokens:?}");
    }
}

#[test]
fn an_object_in_the_place_of_thoughts_is_the_reply() {
    let object = r#"{"total": 5}"#;
    for (key, content, expected) in
        [("reasoning", "", object), ("reasoning_content", "", object), ("reasoning", "6", "6")]
    {
        let body = json!({"choices": [{"finish_reason": "stop", "message": {"content": content, key: object}}]});
        assert_eq!(read_completion(200, &body).unwrap(), Completion::Text(expected.into()));
    }
}

#[test]
fn thinking_counts_as_output() {
    let mut usage = Usage::default();
    usage.add(&json!({"usage": {"prompt_tokens": 100, "completion_tokens": 2, "total_tokens": 152}}));
    usage.add(&json!({"usage": {"prompt_tokens": 10, "completion_tokens": 3}}));
    assert_eq!(usage, Usage { input: 110, output: 55 });
}

#[test]
fn an_unknown_certificate_authority_stops_at_once_and_names_the_variable() {
    use tokio_rustls::rustls::pki_types::PrivateKeyDer;
    use tokio_rustls::rustls::{ServerConfig, ServerConnection};
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    quorum_cluster::tls::choose_provider();
    let provider = tokio_rustls::rustls::crypto::CryptoProvider::get_default().unwrap().clone();
    let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = builder.with_no_client_auth().with_single_cert(vec![made.cert.der().clone()], key);
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let chat = chat(&format!("https://localhost:{}/v1", listener.local_addr().unwrap().port()));
    std::thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        let _ = ServerConnection::new(config.unwrap().into()).unwrap().complete_io(&mut stream);
    });
    let failure = chat.ask(&ChatRequest { messages: json!([]), schema: None }, RETRIES).unwrap_err();
    assert!(failure.action() == Stop, "{failure:?}");
    assert!(chat.remedy(&failure).contains("SSL_CERT_FILE"), "{failure:?}");
}
