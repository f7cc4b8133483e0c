//! The description of this API.

endpoints! {
    /// Get the OpenAPI document
    OPENAPI = GET "/api/v1/openapi.json" -> serde_json::Value;
    /// Browse the API documentation
    DOCS = GET "/api/docs";
}
