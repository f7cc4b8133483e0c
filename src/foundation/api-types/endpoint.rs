//! Endpoints, which tie a method and a path to the types of a request and its response, and calls of them.

use std::marker::PhantomData;

use bytes::Bytes;
use http::{HeaderValue, Method, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use utoipa::openapi::path::{Parameter, ParameterIn};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{IntoParams, ToSchema};

/// Declares endpoints: `NAME = METHOD "path" [query(Type)] [body(Type)] [-> Type];`.
///
/// The comment is the summary of the operation in the OpenAPI document, and the name in lower case is its ID. An
/// endpoint without `-> Type` has no JSON in its response.
macro_rules! endpoints {
    ($(
        $(#[doc = $summary:literal])+
        $name:ident = $method:ident $path:literal $(query($query:ty))? $(body($body:ty))? $(-> $response:ty)?;
    )+) => {$(
        $(#[doc = $summary])+
        pub const $name: $crate::endpoint::Endpoint<
            { $crate::endpoint::count_parameters($path) },
            endpoints!(@type $($response)?),
            endpoints!(@type $($query)?),
            endpoints!(@type $($body)?),
        > = $crate::endpoint::Endpoint::new(&$crate::endpoint::Signature {
            name: stringify!($name),
            summary: concat!($($summary),+).trim_ascii(),
            method: http::Method::$method,
            path: $path,
            query: endpoints!(@describe describe_query $($query)?),
            body: endpoints!(@describe describe_type $($body)?),
            response: endpoints!(@describe describe_type $($response)?),
        });
    )+};
    (@type) => { () };
    (@type $given:ty) => { $given };
    (@describe $function:ident) => { None };
    (@describe $function:ident $given:ty) => { Some($crate::endpoint::$function::<$given>) };
}

/// The characters that are escaped in a path parameter: all but the unreserved ones of RFC 3986 §2.3.
const ESCAPED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The header that makes it safe to repeat a change.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// The header of a response that may be outdated, because the node knows no leader with a quorum.
pub const STALE: &str = "ampora-stale";

/// A method and a path with `N` parameters. It answers with `R`, and takes the query `Q` and the JSON body `B`.
#[derive(Debug)]
pub struct Endpoint<const N: usize, R, Q, B> {
    pub signature: &'static Signature,
    types: PhantomData<fn(Q, B) -> R>,
}

/// The description of an [`Endpoint`] for the router and the OpenAPI document.
#[derive(Debug)]
pub struct Signature {
    /// The name of the constant.
    pub name: &'static str,
    pub summary: &'static str,
    pub method: Method,
    /// The path, with its parameters in braces.
    pub path: &'static str,
    pub query: Option<fn() -> Vec<Parameter>>,
    pub body: Option<DescribeType>,
    pub response: Option<DescribeType>,
}

/// Schemas with their names.
pub type Schemas = Vec<(String, RefOr<Schema>)>;

/// Returns the name and schema of a type, and adds the schemas to which it refers.
pub type DescribeType = fn(&mut Schemas) -> (String, RefOr<Schema>);

/// The [`DescribeType`] of `T`.
pub fn describe_type<T: ToSchema>(referenced: &mut Schemas) -> (String, RefOr<Schema>) {
    T::schemas(referenced);
    (T::name().into_owned(), T::schema())
}

/// Describes the fields of `T` as query parameters.
pub fn describe_query<T: IntoParams>() -> Vec<Parameter> {
    T::into_params(|| Some(ParameterIn::Query))
}

/// Returns the number of parameters in a path.
pub const fn count_parameters(path: &str) -> usize {
    let mut rest = path.as_bytes();
    let mut count = 0;
    while let [first, others @ ..] = rest {
        count += (*first == b'{') as usize;
        rest = others;
    }
    count
}

impl<const N: usize, R, Q, B> Endpoint<N, R, Q, B> {
    pub(crate) const fn new(signature: &'static Signature) -> Self {
        Self { signature, types: PhantomData }
    }

    /// Begins a call with these path parameters.
    pub fn at(&self, parameters: [&str; N]) -> Call<R, Q, B> {
        Call::from(Request::new(self.signature.method.clone(), fill_path(self.signature.path, &parameters)))
    }
}

impl<R, Q, B> Endpoint<0, R, Q, B> {
    /// Begins a call.
    pub fn call(&self) -> Call<R, Q, B> {
        self.at([])
    }
}

fn fill_path(template: &str, parameters: &[&str]) -> String {
    let mut parameters = parameters.iter();
    let segments = template.split('/').map(|segment| match segment.starts_with('{').then(|| parameters.next()) {
        Some(Some(parameter)) => utf8_percent_encode(parameter, ESCAPED_IN_PATH).to_string(),
        Some(None) | None => segment.to_owned(),
    });
    segments.collect::<Vec<_>>().join("/")
}

/// A request to an [`Endpoint`] that answers with `R`.
#[derive(Debug)]
pub struct Call<R, Q = (), B = ()> {
    pub request: Request,
    types: PhantomData<fn(Q, B) -> R>,
}

impl<R, Q, B> From<Request> for Call<R, Q, B> {
    fn from(request: Request) -> Self {
        Self { request, types: PhantomData }
    }
}

impl<R, Q, B> Clone for Call<R, Q, B> {
    fn clone(&self) -> Self {
        Self::from(self.request.clone())
    }
}

impl<R, Q: Serialize, B: Serialize> Call<R, Q, B> {
    /// Adds the fields of `query` that are not `None`.
    #[must_use]
    pub fn query(mut self, query: &Q) -> Self {
        self.request.add_query(serde_json::json!(query));
        self
    }

    /// Sets the JSON body.
    #[must_use]
    pub fn body(self, body: &B) -> Self {
        self.raw_body("application/json", serde_json::json!(body).to_string().into())
    }
}

impl<R, Q, B> Call<R, Q, B> {
    /// Sets a body of another media type that the endpoint accepts.
    #[must_use]
    pub fn raw_body(mut self, media_type: &'static str, bytes: Bytes) -> Self {
        self.request.body = Some((media_type, bytes));
        self
    }

    /// Makes the call fail unless the resource meets a precondition.
    #[must_use]
    pub fn at_resource_version(mut self, resource_version: Option<Precondition>) -> Self {
        self.request.resource_version = resource_version;
        self
    }

    /// Addresses another region, or all regions with `*`.
    #[must_use]
    pub fn in_region(self, region: &str) -> Self {
        self.with("region", region)
    }

    /// Makes a read include every change that was acknowledged before it.
    #[must_use]
    pub fn consistent(self) -> Self {
        self.with("consistent", "true")
    }

    /// Sets the number of items on a page of a list.
    #[must_use]
    pub fn limit(self, items: usize) -> Self {
        self.with("limit", &items.to_string())
    }

    /// Asks for the page of a list that follows the page with this `continue` token.
    #[must_use]
    pub fn after(self, token: &str) -> Self {
        self.with("continue", token)
    }

    fn with(mut self, name: &str, value: &str) -> Self {
        self.request.set(name, Some(value.to_owned()));
        self
    }

    /// Expects another type of response, which a parameter such as `dry_run` selects.
    pub fn returning<Other>(self) -> Call<Other, Q, B> {
        Call::from(self.request)
    }
}

/// A [`Call`] without its types. It does not depend on a transport, and has neither credentials nor an idempotency key.
#[derive(Clone, Debug)]
pub struct Request {
    pub method: Method,
    /// The percent-encoded path.
    pub path: String,
    /// The query parameters, not yet encoded.
    pub query: Vec<(String, String)>,
    /// The media type and the content of the body.
    pub body: Option<(&'static str, Bytes)>,
    /// See [`Call::at_resource_version`].
    pub resource_version: Option<Precondition>,
}

/// The state that a resource must have for a request to succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// It must not exist.
    Absent,
    /// It must have this resource version.
    At(u64),
}

impl Request {
    /// Creates a request without a query or a body.
    pub fn new(method: Method, path: String) -> Self {
        Self { method, path, query: Vec::new(), body: None, resource_version: None }
    }

    /// Sets a query parameter, or removes it if `value` is `None`.
    pub fn set(&mut self, name: &str, value: Option<String>) {
        self.query.retain(|(other, _)| other != name);
        self.query.extend(value.map(|value| (name.to_owned(), value)));
    }

    /// Returns a copy in which a query parameter is set or removed. The parameters are sorted.
    #[must_use]
    pub fn with(&self, name: &str, value: Option<&str>) -> Self {
        let mut changed = self.clone();
        changed.set(name, value.map(str::to_owned));
        changed.query.sort();
        changed
    }

    /// Returns the first value of a query parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    fn add_query(&mut self, query: serde_json::Value) {
        for (name, value) in query.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null()) {
            self.set(name, Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned)));
        }
    }

    /// Returns the path with the encoded query.
    pub fn target(&self) -> String {
        match url::form_urlencoded::Serializer::new(String::new()).extend_pairs(&self.query).finish() {
            query if query.is_empty() => self.path.clone(),
            // Leave commas unescaped, because lists of UIDs could otherwise exceed the maximum URI length.
            query => format!("{}?{}", self.path, query.replace("%2C", ",")),
        }
    }

    /// Returns the headers that describe the body and the expected resource version.
    pub fn headers(&self) -> http::HeaderMap {
        let media_type = self.body.as_ref().map(|(media, _)| (header::CONTENT_TYPE, HeaderValue::from_static(media)));
        let condition = self.resource_version.and_then(|precondition| match precondition {
            Precondition::Absent => Some((header::IF_NONE_MATCH, HeaderValue::from_static("*"))),
            Precondition::At(resource_version) => {
                Some((header::IF_MATCH, HeaderValue::try_from(format!("\"{resource_version}\"")).ok()?))
            }
        });
        media_type.into_iter().chain(condition).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::paging::PageQuery;
    use crate::tokens::{DELETE_TOKEN, LIST_TOKENS};

    #[test]
    fn parameters_are_escaped_and_absent_ones_are_left_out() {
        assert_eq!(DELETE_TOKEN.at(["a b/c?"]).request.target(), "/api/v1/tokens/a%20b%2Fc%3F");
        let query = PageQuery { limit: None, r#continue: Some("a&b".to_owned()) };
        assert_eq!(LIST_TOKENS.call().query(&query).request.target(), "/api/v1/tokens?continue=a%26b");
    }

    #[test]
    fn a_precondition_becomes_a_header() {
        let headers = |resource_version| DELETE_TOKEN.at(["a"]).at_resource_version(resource_version).request.headers();
        assert_eq!(headers(Some(Precondition::Absent))[header::IF_NONE_MATCH], "*");
        assert_eq!(headers(Some(Precondition::At(7)))[header::IF_MATCH], "\"7\"");
        assert!(headers(None).is_empty());
    }
}
