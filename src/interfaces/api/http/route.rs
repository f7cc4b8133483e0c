//! Routes. A route gives an endpoint its handler, the role that it needs, its behavior across regions, and its
//! description. The router and the OpenAPI document are both built from the routes.

use std::collections::{BTreeMap, BTreeSet};

use ampora_api_types::change_requests::ChangeRequest;
use ampora_api_types::endpoint::{DescribeType, Endpoint, Signature, describe_type};
use ampora_fleet::records::Role;
use axum::handler::Handler;
use axum::routing::{MethodFilter, MethodRouter, on};
use serde_json::Value;
use utoipa::ToSchema;

use super::auth::Access;
use super::problem::Code;
use crate::Api;

pub(crate) const VIEWER: Access = Access::Needs(Role::Viewer);
pub(crate) const OPERATOR: Access = Access::Needs(Role::Operator);
pub(crate) const ADMIN: Access = Access::Needs(Role::Admin);

/// An endpoint as this node serves it.
pub(crate) struct Route {
    pub(crate) endpoint: &'static Signature,
    pub(crate) access: Access,
    /// Whether a viewer may call the route with `dry_run=true`, whatever `access` says.
    pub(crate) has_open_dry_run: bool,
    /// Whether a caller with a team may call the route. The route's resource decides that.
    pub(crate) is_open_to_teams: bool,
    /// Whether a request must have the body that the endpoint describes.
    pub(crate) needs_body: bool,
    pub(crate) handler: MethodRouter<Api>,
    /// Without a value, other clusters may not call the route, and it rejects the parameter `region`.
    pub(crate) across_regions: Option<AcrossRegions>,
    /// The long description.
    pub(crate) text: &'static str,
    pub(crate) headers: Vec<&'static str>,
    /// Examples of the request body, by media type.
    pub(crate) examples: BTreeMap<&'static str, Value>,
    pub(crate) responses: BTreeMap<u16, ResponseSpec>,
    /// The error codes that the route can return, apart from those that follow from its endpoint and the middleware.
    pub(crate) codes: BTreeSet<Code>,
}

/// The kind of a route that accepts the parameter `region`. It determines how the regions' answers are combined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcrossRegions {
    /// Lists items. The pages from all requested regions are merged into one page.
    List,
    /// Counts agents. The counts from all requested regions are added up.
    Counts,
    /// Summarizes the fleet. The summaries from all requested regions are added up.
    Summary,
    /// Shows the flow of data. The rates from all requested regions are added up.
    Flow,
    /// Streams events. The events from all requested regions are interleaved.
    Events,
    /// Reads one agent, either from a named region or from whichever region has it.
    Agent,
    /// Reads an object from a single named region.
    Object,
    /// Promotes, cancels, pauses, resumes or rolls back a rollout in a single named region.
    RolloutCommand,
}

impl AcrossRegions {
    /// Returns `true` if the route accepts `region=*`.
    pub(crate) fn allows_all_regions(self) -> bool {
        !matches!(self, Self::Object | Self::RolloutCommand)
    }
}

/// A response whose body is not an RFC 9457 problem document.
pub(crate) struct ResponseSpec {
    pub(crate) text: &'static str,
    /// The media type and schema of the body.
    pub(crate) content: Option<(&'static str, DescribeType)>,
    pub(crate) headers: BTreeMap<&'static str, HeaderSpec>,
}

/// A response header.
#[derive(Clone, Copy)]
pub(crate) struct HeaderSpec {
    pub(crate) text: &'static str,
    /// Whether the header is always present.
    pub(crate) required: bool,
}

impl Route {
    /// Creates a route that does not change the fleet.
    pub(crate) fn new<const N: usize, R, Q, B, T: 'static>(
        endpoint: Endpoint<N, R, Q, B>,
        access: Access,
        handler: impl Handler<T, Api>,
    ) -> Route {
        let method =
            MethodFilter::try_from(endpoint.signature.method.clone()).expect("endpoints have standard methods");
        let endpoint = endpoint.signature;
        Route {
            endpoint,
            access,
            has_open_dry_run: false,
            is_open_to_teams: false,
            needs_body: true,
            handler: on(method, handler),
            across_regions: None,
            text: "",
            headers: Vec::new(),
            examples: BTreeMap::new(),
            responses: BTreeMap::new(),
            codes: BTreeSet::new(),
        }
    }

    /// Creates a route that changes the fleet. It accepts an idempotency key, and has the errors of a proposal.
    pub(crate) fn write<const N: usize, R, Q, B, T: 'static>(
        endpoint: Endpoint<N, R, Q, B>,
        access: Access,
        handler: impl Handler<T, Api>,
    ) -> Route {
        Route::new(endpoint, access, handler).header("Idempotency-Key").with_proposal_errors().errors(&[
            Code::IdempotencyKeyInvalid,
            Code::IdempotencyKeyReused,
            Code::LimitReached,
            Code::PayloadTooLarge,
            Code::RequestTimeout,
            Code::TeamNotFound,
            Code::UnsupportedMediaType,
            Code::ValidationFailed,
        ])
    }

    /// Creates a route that plans a change. It needs the role `operator`, except for a dry run, whose answer must then
    /// depend on no secret.
    pub(crate) fn change<const N: usize, R, Q, B, T: 'static>(
        endpoint: Endpoint<N, R, Q, B>,
        handler: impl Handler<T, Api>,
    ) -> Route {
        let route = Route::write(endpoint, OPERATOR, handler).errors(&[
            Code::CommentRequired,
            Code::PackageNotFound,
            Code::PolicyDenied,
        ]);
        Route { has_open_dry_run: true, ..route }
    }

    /// States that the change may need approval.
    pub(crate) fn with_approval(mut self) -> Route {
        let location = HeaderSpec { text: "The path of the change request.", required: true };
        let response = ResponseSpec {
            text: "The change needs approval and has not been made. If it was requested before, this is that request",
            content: Some(("application/json", describe_type::<ChangeRequest>)),
            headers: BTreeMap::from([("Location", location)]),
        };
        self.responses.insert(202, response);
        self.errors(&[Code::ValidationFailed])
    }

    /// Lets other clusters call the route, and lets operators direct it to other clusters.
    pub(crate) fn across_regions(mut self, kind: AcrossRegions) -> Route {
        self.across_regions = Some(kind);
        self
    }

    /// Adds the errors that submitting a proposal can cause.
    pub(crate) fn with_proposal_errors(self) -> Route {
        self.errors(&[Code::NodeStopping, Code::NotLeader, Code::OutcomeUnknown, Code::Overloaded, Code::Unavailable])
    }

    /// Sets the long description.
    pub(crate) fn description(mut self, text: &'static str) -> Route {
        self.text = text;
        self
    }

    /// Adds a request header.
    pub(crate) fn header(mut self, name: &'static str) -> Route {
        self.headers.push(name);
        self
    }

    /// Returns `true` if a request may have a body, of any media type.
    pub(crate) fn takes_body(&self) -> bool {
        self.endpoint.body.is_some() || !self.examples.is_empty()
    }

    /// States that a request may leave the body out.
    pub(crate) fn optional_body(self) -> Route {
        Route { needs_body: false, ..self }
    }

    /// Gives an example of the endpoint's JSON body.
    pub(crate) fn example(mut self, body: Value) -> Route {
        self.examples.insert("application/json", body);
        self
    }

    /// Adds a text request body.
    pub(crate) fn text_body(mut self, media: &'static str, example: &str) -> Route {
        self.examples.insert(media, example.into());
        self
    }

    /// Adds a status with the endpoint's response.
    pub(crate) fn returns(self, status: u16, text: &'static str) -> Route {
        let content = self.endpoint.response.map(|describe| ("application/json", describe));
        self.add_response(status, text, content)
    }

    /// Adds a status with another JSON response than that of the endpoint, such as the result of a dry run.
    pub(crate) fn response<T: ToSchema>(self, status: u16, text: &'static str) -> Route {
        self.response_as::<T>(status, "application/json", text)
    }

    /// Adds a status with a response of the given media type.
    pub(crate) fn response_as<T: ToSchema>(self, status: u16, media: &'static str, text: &'static str) -> Route {
        self.add_response(status, text, Some((media, describe_type::<T>)))
    }

    fn add_response(mut self, status: u16, text: &'static str, content: Option<(&'static str, DescribeType)>) -> Route {
        self.responses.insert(status, ResponseSpec { text, content, headers: BTreeMap::new() });
        self
    }

    /// Adds a required header to the responses declared so far.
    pub(crate) fn response_header(self, name: &'static str, text: &'static str) -> Route {
        let required = true;
        self.add_response_header(name, HeaderSpec { text, required })
    }

    /// Adds an optional header to the responses declared so far.
    pub(crate) fn optional_response_header(self, name: &'static str, text: &'static str) -> Route {
        let required = false;
        self.add_response_header(name, HeaderSpec { text, required })
    }

    fn add_response_header(mut self, name: &'static str, header: HeaderSpec) -> Route {
        for response in self.responses.values_mut() {
            response.headers.insert(name, header);
        }
        self
    }

    /// Adds error codes.
    pub(crate) fn errors(mut self, codes: &[Code]) -> Route {
        self.codes.extend(codes);
        self
    }
}
