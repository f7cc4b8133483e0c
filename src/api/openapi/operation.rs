//! A builder that describes the parameters, request body and responses of an operation.

use std::collections::{BTreeMap, BTreeSet};

use http::{Method, StatusCode};
use serde_json::{Value, json};
use utoipa::openapi::path::ParameterIn;
use utoipa::openapi::{RefOr, Schema};
use utoipa::{IntoParams, ToSchema};

use crate::problem::Code;
use crate::regions;

/// The named schemas that a type refers to.
pub(super) type Schemas = Vec<(String, RefOr<Schema>)>;

/// The OpenAPI description of a route.
pub(crate) struct Operation {
    pub(super) method: Method,
    pub(super) path: &'static str,
    pub(super) id: &'static str,
    pub(super) tag: &'static str,
    pub(super) summary: &'static str,
    /// The long description.
    pub(super) text: &'static str,
    /// Query parameters. Common pagination details are added when the document is built.
    pub(super) query: Vec<Value>,
    pub(super) headers: Vec<&'static str>,
    /// Request bodies by media type.
    pub(super) body: BTreeMap<&'static str, Value>,
    pub(super) responses: BTreeMap<u16, ResponseSpec>,
    /// The error codes that the operation can return, apart from those of the middleware.
    pub(super) codes: BTreeSet<Code>,
    pub(super) request_schemas: Schemas,
    pub(super) response_schemas: Schemas,
}

/// A response whose body is not an RFC 9457 problem document.
pub(super) struct ResponseSpec {
    pub(super) text: &'static str,
    /// The media type and schema of the body.
    pub(super) content: Option<(&'static str, Value)>,
    pub(super) headers: BTreeMap<&'static str, HeaderSpec>,
}

/// A response header.
#[derive(Clone, Copy)]
pub(super) struct HeaderSpec {
    pub(super) text: &'static str,
    /// Whether the header is always present.
    pub(super) required: bool,
}

impl Operation {
    /// Describes a route. `id` is the operation's name in generated clients.
    pub(crate) fn new(method: Method, path: &'static str, id: &'static str, summary: &'static str) -> Operation {
        let tag = path.strip_prefix("/api/v1/").unwrap_or("health");
        Operation {
            method,
            path,
            id,
            tag: tag.split('/').next().unwrap_or(tag),
            summary,
            text: "",
            query: Vec::new(),
            headers: Vec::new(),
            body: BTreeMap::new(),
            responses: BTreeMap::new(),
            codes: BTreeSet::new(),
            request_schemas: Vec::new(),
            response_schemas: Vec::new(),
        }
    }

    /// Describes a `GET` operation.
    pub(crate) fn get(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
        Operation::new(Method::GET, path, id, summary)
    }

    /// Describes an operation that changes the fleet. It accepts an idempotency key, and includes the errors that
    /// submitting a proposal can cause.
    pub(crate) fn write(method: Method, path: &'static str, id: &'static str, summary: &'static str) -> Operation {
        Operation::new(method, path, id, summary)
            .header("Idempotency-Key")
            .errors(&[
                Code::IdempotencyKeyInvalid,
                Code::IdempotencyKeyReused,
                Code::LimitReached,
                Code::PayloadTooLarge,
                Code::RequestTimeout,
                Code::UnsupportedMediaType,
            ])
            .with_proposal_errors()
    }

    /// Adds the errors that submitting a proposal can cause.
    pub(crate) fn with_proposal_errors(self) -> Operation {
        self.errors(&[Code::NodeStopping, Code::NotLeader, Code::OutcomeUnknown, Code::Overloaded, Code::Unavailable])
    }

    /// Overrides the tag under which the operation is listed.
    pub(crate) fn tag(mut self, tag: &'static str) -> Operation {
        self.tag = tag;
        self
    }

    /// Sets the long description.
    pub(crate) fn description(mut self, text: &'static str) -> Operation {
        self.text = text;
        self
    }

    /// Sets the query parameters to the fields of `T`.
    pub(crate) fn query<T: IntoParams>(mut self) -> Operation {
        let parameters = T::into_params(|| Some(ParameterIn::Query));
        self.query = parameters.iter().map(|parameter| json!(parameter)).collect();
        for parameter in &mut self.query {
            remove_null_type(&mut parameter["schema"]);
            add_maximum(&mut parameter["schema"]);
        }
        if self.query.iter().any(|parameter| parameter["name"] == "continue") {
            self.codes.insert(Code::ContinueInvalid);
        }
        self.errors(&[Code::InvalidParameter])
    }

    /// Adds the parameter `region` if the route can be addressed to other clusters.
    pub(super) fn with_region(mut self) -> Operation {
        if let Some((parameter, codes)) = regions::describe_parameter(&self.method, self.path) {
            self.query.push(parameter);
            self.codes.extend(codes);
        }
        self
    }

    /// Adds a request header.
    pub(crate) fn header(mut self, name: &'static str) -> Operation {
        self.headers.push(name);
        self
    }

    /// Adds a JSON request body of type `T`.
    pub(crate) fn json_body<T: ToSchema>(mut self, example: &Value) -> Operation {
        let content = json!({"schema": register_schema::<T>(&mut self.request_schemas), "example": example});
        self.body.insert("application/json", content);
        self.errors(&[Code::InvalidJson, Code::UnsupportedMediaType, Code::ValidationFailed])
    }

    /// Adds a text request body.
    pub(crate) fn text_body(mut self, media: &'static str, example: &str) -> Operation {
        let content = json!({"schema": {"type": "string"}, "example": example});
        self.body.insert(media, content);
        self
    }

    /// Adds a JSON response of type `T`.
    pub(crate) fn response<T: ToSchema>(self, status: u16, text: &'static str) -> Operation {
        self.response_as::<T>(status, "application/json", text)
    }

    /// Adds a response with the given media type.
    pub(crate) fn response_as<T: ToSchema>(
        mut self,
        status: u16,
        media: &'static str,
        text: &'static str,
    ) -> Operation {
        let schema = register_schema::<T>(&mut self.response_schemas);
        self.add_response(status, text, Some((media, schema)))
    }

    /// Adds a response without a body.
    pub(crate) fn empty_response(self, status: u16, text: &'static str) -> Operation {
        self.add_response(status, text, None)
    }

    fn add_response(mut self, status: u16, text: &'static str, content: Option<(&'static str, Value)>) -> Operation {
        let headers = BTreeMap::new();
        let response = ResponseSpec { text, content, headers };
        self.responses.insert(status, response);
        self
    }

    /// Adds a required header to the responses declared so far.
    pub(crate) fn response_header(self, name: &'static str, text: &'static str) -> Operation {
        let required = true;
        self.add_response_header(name, HeaderSpec { text, required })
    }

    /// Adds an optional header to the responses declared so far.
    pub(crate) fn optional_response_header(self, name: &'static str, text: &'static str) -> Operation {
        let required = false;
        self.add_response_header(name, HeaderSpec { text, required })
    }

    fn add_response_header(mut self, name: &'static str, header: HeaderSpec) -> Operation {
        for response in self.responses.values_mut() {
            response.headers.insert(name, header);
        }
        self
    }

    /// Adds error codes.
    pub(crate) fn errors(mut self, codes: &[Code]) -> Operation {
        self.codes.extend(codes);
        self
    }

    /// Returns the error codes grouped by status.
    pub(super) fn errors_by_status(&self) -> BTreeMap<StatusCode, Vec<Code>> {
        let mut codes_by_status: BTreeMap<StatusCode, Vec<Code>> = BTreeMap::new();
        for code in &self.codes {
            codes_by_status.entry(code.status()).or_default().push(*code);
        }
        codes_by_status
    }
}

/// Removes `null` from the type of an optional parameter, because a query string cannot express `null`.
fn remove_null_type(schema: &mut Value) {
    if let Some(types) = schema["type"].as_array() {
        let mut types = types.clone();
        types.retain(|type_name| *type_name != "null");
        if let [type_name] = types.as_slice() {
            schema["type"] = type_name.clone();
        }
    }
}

/// Sets the maximum of an unsigned integer to `u64::MAX`, unless it already has one.
fn add_maximum(schema: &mut Value) {
    if schema["type"] == "integer" && schema["minimum"] == 0 && schema["maximum"].is_null() {
        schema["maximum"] = json!(u64::MAX);
    }
}

/// Registers the schema of a struct or union and returns a reference to it. Other schemas are
/// returned inline.
fn register_schema<T: ToSchema>(registry: &mut Schemas) -> Value {
    let schema = T::schema();
    T::schemas(registry);
    let value = json!(schema);
    if value.get("properties").is_none() && value.get("oneOf").is_none() {
        return value;
    }
    let name = T::name().into_owned();
    let reference = json!({"$ref": format!("#/components/schemas/{name}")});
    registry.push((name, schema));
    reference
}
