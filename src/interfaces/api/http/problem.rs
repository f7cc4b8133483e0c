//! API errors as RFC 9457 problem details with stable codes.
//!
//! A handler chooses a [`Code`] and a message. The outermost middleware renders the body, because
//! it has the request ID.

use std::fmt;

use ampora_api_types::policies::Violation;
pub use ampora_api_types::problem::{Code, ProblemDetail};
use ampora_api_types::problem::{MEDIA_TYPE, ProblemBody};
use axum::Json;
use axum::response::{IntoResponse, Response};
use http::{HeaderName, HeaderValue, StatusCode, header};

/// Maximum number of entries in `errors`.
pub(crate) const DETAILS_MAX: usize = 32;

/// An API error that is yet to be rendered as a response.
#[derive(Clone, Debug)]
pub struct Problem {
    code: Code,
    detail: String,
    errors: Vec<ProblemDetail>,
    policies: Box<[Violation]>,
    headers: Vec<(HeaderName, HeaderValue)>,
}

impl Problem {
    /// Creates a problem with a description of this occurrence.
    pub fn new(code: Code, detail: impl fmt::Display) -> Problem {
        let mut headers = Vec::new();
        if code.is_retryable() && code.status() == StatusCode::SERVICE_UNAVAILABLE {
            headers.push((header::RETRY_AFTER, HeaderValue::from_static("1")));
        }
        Problem { code, detail: detail.to_string(), errors: Vec::new(), policies: Box::default(), headers }
    }

    /// Creates the refusal of a change by policies.
    pub(crate) fn denial(mut violations: Vec<Violation>) -> Problem {
        violations.truncate(DETAILS_MAX);
        let detail = |violation: &Violation| ProblemDetail {
            line: violation.line.map(|line| line as u64),
            detail: violation.to_string(),
            ..ProblemDetail::default()
        };
        let errors: Vec<_> = violations.iter().map(detail).collect();
        let problem = Problem::new(Code::PolicyDenied, errors.first().map_or("", |first| &first.detail));
        Problem { errors, policies: violations.into(), ..problem }
    }

    /// Creates a problem that points to one location in the request.
    pub fn at(code: Code, pointer: impl Into<String>, detail: impl fmt::Display) -> Problem {
        let detail = detail.to_string();
        Problem::new(code, &detail).with(ProblemDetail {
            pointer: Some(pointer.into()),
            detail,
            ..ProblemDetail::default()
        })
    }

    /// Adds an entry to `errors`. Entries beyond 32 are dropped.
    #[must_use]
    pub fn with(mut self, detail: ProblemDetail) -> Problem {
        if self.errors.len() < DETAILS_MAX {
            self.errors.push(detail);
        }
        self
    }

    /// Prefixes each error location with `pointer`. A problem without locations gets `pointer` as its location.
    #[must_use]
    pub(crate) fn within(mut self, pointer: &str) -> Problem {
        if self.errors.is_empty() {
            return Problem::at(self.code, pointer, self.detail);
        }
        for error in &mut self.errors {
            error.pointer.get_or_insert_default().insert_str(0, pointer);
        }
        self
    }

    /// Returns the description of this occurrence.
    pub(crate) fn detail(&self) -> &str {
        &self.detail
    }

    /// Adds a response header.
    #[must_use]
    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Problem {
        self.headers.push((name, value));
        self
    }

    /// Returns the error code.
    #[must_use]
    pub fn code(&self) -> Code {
        self.code
    }

    /// Returns the response body.
    #[must_use]
    pub fn body(&self, request_id: &str) -> ProblemBody {
        ProblemBody {
            code: self.code.as_str().to_owned(),
            detail: self.detail.clone(),
            errors: self.errors.clone(),
            may_have_taken_effect: self.code.may_have_taken_effect().to_owned(),
            policies: self.policies.to_vec(),
            request_id: request_id.to_owned(),
            retryable: self.code.is_retryable(),
            status: self.code.status().as_u16(),
            title: self.code.title().to_owned(),
            r#type: format!("urn:ampora:problem:{}", self.code.as_str()),
        }
    }

    /// Renders the complete response.
    #[must_use]
    pub fn render(self, request_id: &str) -> Response {
        let body = Json(self.body(request_id));
        let mut response = (self.code.status(), body).into_response();
        let media = HeaderValue::from_static(MEDIA_TYPE);
        response.headers_mut().insert(header::CONTENT_TYPE, media);
        for (name, value) in self.headers {
            response.headers_mut().insert(name, value);
        }
        response
    }
}

impl IntoResponse for Problem {
    /// Passes the problem to the outermost middleware, which renders it with the request ID.
    fn into_response(self) -> Response {
        let mut response = self.code.status().into_response();
        response.extensions_mut().insert(self);
        response
    }
}

/// Returns the code for an error response that the framework produced, which carries no [`Problem`].
#[must_use]
pub fn code_of_status(status: StatusCode) -> Code {
    match status {
        StatusCode::NOT_FOUND => Code::NotFound,
        StatusCode::METHOD_NOT_ALLOWED => Code::MethodNotAllowed,
        StatusCode::PAYLOAD_TOO_LARGE => Code::PayloadTooLarge,
        StatusCode::UNSUPPORTED_MEDIA_TYPE => Code::UnsupportedMediaType,
        StatusCode::URI_TOO_LONG => Code::UriTooLong,
        status if status.is_client_error() => Code::InvalidParameter,
        _ => Code::Internal,
    }
}

#[cfg(test)]
mod tests {

    use serde_json::json;

    use super::*;

    #[test]
    fn a_problem_has_every_documented_field() {
        let problem = Problem::at(Code::InvalidParameter, "/query/limit", "must be 1 to 1000");
        let body = json!(problem.body("r1"));
        assert_eq!(
            body,
            json!({
                "type": "urn:ampora:problem:invalid_parameter",
                "title": "a parameter is not valid",
                "status": 400,
                "detail": "must be 1 to 1000",
                "code": "invalid_parameter",
                "retryable": false,
                "may_have_taken_effect": "no",
                "request_id": "r1",
                "errors": [{"pointer": "/query/limit", "line": null, "column": null, "detail": "must be 1 to 1000"}],
            })
        );
    }
}
