//! Turns a store's failures into [`Error`]s that keep its explanation and contain no secret.

use archive::Error;
use http::request::Parts;
use serde_json::Value;
use url::form_urlencoded;

const EXPLANATION_CHARS_MAX: usize = 400;
/// Replacing a shorter value would garble ordinary words.
const SECRET_BYTES_MIN: usize = 6;
/// Denials that come with another status than 401 or 403, or inside the result of a listing or a batch.
const DENIALS: [&str; 12] = [
    "401 Unauthorized",
    "403 Forbidden",
    "code: 403",
    "Permission denied",
    "AccessDenied",
    "ExpiredToken",
    "InvalidToken",
    "InvalidIdentityToken",
    "invalid_grant",
    "AuthorizationPermissionMismatch",
    "BlobImmutable",
    "WORM protected",
];

/// The credentials in a request, which may come from a metadata service and not from the settings.
pub(super) fn secrets_of(request: &Parts) -> Vec<String> {
    let is_secret = |name: &str| {
        ["authorization", "token", "-key", "sig"].iter().any(|it| name.to_ascii_lowercase().ends_with(*it))
    };
    let headers = request.headers.iter().filter(|(name, _)| is_secret(name.as_str()));
    // The signature or token is the last word of a header.
    let headers =
        headers.filter_map(|(_, it)| it.to_str().ok()?.trim_end_matches('=').rsplit([' ', '=', ':']).next());
    let query = form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes());
    let query = query.filter(|(name, _)| is_secret(name)).map(|(_, value)| value.into_owned());
    headers.map(str::to_owned).chain(query).collect()
}

pub(super) fn hide(mut text: String, secrets: &[String]) -> String {
    for secret in secrets.iter().filter(|it| it.len() >= SECRET_BYTES_MIN) {
        let encoded: String = form_urlencoded::byte_serialize(secret.as_bytes()).collect();
        text = text.replace(secret.as_str(), "[redacted]").replace(&encoded, "[redacted]");
    }
    text
}

/// The code and message of an error response. Its other fields can echo the signed request.
pub(super) fn explain(body: &str, secrets: &[String]) -> String {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let element = |name: &str| body.split_once(&format!("<{name}>"))?.1.split('<').next();
    let field = |path: &str| json.pointer(path)?.as_str();
    let elements =
        ["Code", "Message", "Details", "Region", "Endpoint", "title"].into_iter().filter_map(element);
    let fields = ["/error", "/error/message", "/error_description", "/message"].into_iter().filter_map(field);
    let plain = body.lines().next().filter(|_| !body.contains(['<', '{']));
    let mut text = elements.chain(fields).chain(plain).collect::<Vec<_>>().join(": ");
    for (entity, character) in
        [("&quot;", "\""), ("&#34;", "\""), ("&apos;", "'"), ("&#39;", "'"), ("&amp;", "&")]
    {
        text = text.replace(entity, character);
    }
    hide(text, secrets).chars().take(EXPLANATION_CHARS_MAX).collect()
}

/// Whether the error says that an object does not exist. A missing bucket has the same status, and is an outage.
pub(super) fn is_absent(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::NotFound { .. })
        && !["NoSuchBucket", "ContainerNotFound"].iter().any(|it| error.to_string().contains(*it))
}

/// Whether a read has failed with the code that S3 or Azure gives for an object in an archive tier.
pub(super) fn is_in_archive_tier(error: &object_store::Error) -> bool {
    ["InvalidObjectState", "BlobArchived", "BlobBeingRehydrated"]
        .iter()
        .any(|it| error.to_string().contains(*it))
}

/// Listings report every failure as `Generic`, so the text has to decide too.
pub(super) fn classify(error: &object_store::Error) -> Error {
    use object_store::Error::{NotImplemented, PermissionDenied, Unauthenticated};
    let text = shorten(&error.to_string());
    if DENIALS.iter().any(|it| text.contains(*it))
        || matches!(error, PermissionDenied { .. } | Unauthenticated { .. })
    {
        Error::Denied(text)
    } else if text.contains("x-amz-") && text.contains("checksum") && !text.contains("Object Lock") {
        Error::Unavailable(format!(
            "{text}; to send no checksums, set AWS_REQUEST_CHECKSUM_CALCULATION=when_required"
        ))
    } else if matches!(error, NotImplemented { .. })
        || (text.starts_with("PUT") && text.contains("501 Not Implemented"))
    {
        Error::NoCreateOnly
    } else if text.contains("UnknownIssuer") {
        Error::Unavailable(format!("{text}; name the store's CA in SSL_CERT_FILE"))
    } else {
        Error::Unavailable(text)
    }
}

/// Keeps the request and the cause. Drops URL queries, which can hold a SAS token, and any unparsed XML.
fn shorten(text: &str) -> String {
    let parts = text.split_once(" - ").and_then(|(head, cause)| {
        let (request, _timing) = head.rsplit_once("Error performing ")?.1.split_once(" in ")?;
        Some(format!(
            "{request} failed: {}",
            cause.trim_start_matches("Server returned non-2xx status code: ")
        ))
    });
    let text =
        parts.as_deref().unwrap_or(text).split('<').next().unwrap_or_default().replace(char::is_control, " ");
    let words = text.split_whitespace().filter_map(|word| word.split('?').next());
    words.take(100).collect::<Vec<_>>().join(" ").trim_end_matches(':').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_its_explanation_and_loses_its_secrets() {
        let request =
            http::Request::put("http://h/o?sig=hunter%2B1").header("x-amz-security-token", "hunter2");
        let secrets = secrets_of(&request.body(()).unwrap().into_parts().0);
        for body in [
            "<Error><Code>ExpiredToken</Code><Message>hunter2\nor hunter%2B1</Message><T>hunter3</T></Error>",
            r#"{"error": "ExpiredToken", "error_description": "hunter2 or hunter+1", "token": "hunter3"}"#,
            "ExpiredToken: hunter2 or hunter+1\nhunter3",
        ] {
            let text = format!(
                "Error performing PUT http://h/o?sig=hunter in 1s - 400: {}",
                explain(body, &secrets)
            );
            assert_eq!(
                classify(&object_store::Error::Generic { store: "S3", source: text.into() }),
                Error::Denied("PUT http://h/o failed: 400: ExpiredToken: [redacted] or [redacted]".into())
            );
        }
    }

    #[test]
    fn a_missing_bucket_is_not_a_missing_object() {
        let absent =
            |code: &str| is_absent(&object_store::Error::NotFound { path: "o".into(), source: code.into() });
        assert_eq!(["NoSuchKey", "NoSuchBucket", "ContainerNotFound"].map(absent), [true, false, false]);
    }
}
