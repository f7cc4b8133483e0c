//! The page of a list, and the queries that many endpoints share.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use utoipa::openapi::schema::SchemaType;
use utoipa::openapi::{ArrayBuilder, ObjectBuilder, Ref, RefOr, Schema, Type};
use utoipa::{IntoParams, PartialSchema, ToSchema};

use crate::endpoint::Schemas;

/// Declares the [`Page`] of a type, with its name and description in the OpenAPI document.
macro_rules! page {
    ($name:ident of $item:ty: $description:literal) => {
        #[doc = $description]
        pub type $name = $crate::paging::Page<$item>;

        impl $crate::paging::Listed for $item {
            const PAGE_NAME: &str = stringify!($name);
            const PAGE_DESCRIPTION: &str = $description;
        }
    };
}

/// The default number of items on a page.
pub const LIMIT_DEFAULT: usize = 100;
/// The largest number of items on a page.
pub const LIMIT_MAX: usize = 1000;

/// A page of a list. A list with further fields has a struct of its own.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Page<T> {
    pub applied_index: u64,
    pub r#continue: Option<String>,
    pub items: Vec<T>,
}

/// The item of a [`Page`]. The macro `page!` implements it.
pub trait Listed: ToSchema {
    const PAGE_NAME: &str;
    const PAGE_DESCRIPTION: &str;
}

impl<T: Listed> PartialSchema for Page<T> {
    fn schema() -> RefOr<Schema> {
        page_schema(&T::name(), T::PAGE_DESCRIPTION)
    }
}

impl<T: Listed> ToSchema for Page<T> {
    fn name() -> Cow<'static, str> {
        T::PAGE_NAME.into()
    }

    fn schemas(schemas: &mut Schemas) {
        schemas.push((T::name().into_owned(), T::schema()));
        T::schemas(schemas);
    }
}

fn page_schema(item: &str, description: &str) -> RefOr<Schema> {
    let token = ObjectBuilder::new().schema_type(SchemaType::from_iter([Type::String, Type::Null]));
    let items = ArrayBuilder::new().items(Ref::from_schema_name(item));
    let page = ObjectBuilder::new().description(Some(description)).property("continue", token);
    page.property("applied_index", u64::schema())
        .required("applied_index")
        .property("items", items)
        .required("items")
        .into()
}

/// The query of a list without filters.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct PageQuery {
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

/// The query of an endpoint that rejects every parameter.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct NoQuery {}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::endpoint::{DescribeType, describe_type};
    use crate::tokens::{self, Token};

    /// A page of tokens, by id.
    #[derive(Serialize, ToSchema)]
    struct TokenList {
        applied_index: u64,
        r#continue: Option<String>,
        items: Vec<Token>,
    }

    #[test]
    fn a_page_has_the_schema_of_a_struct_with_its_fields() {
        let described = |describe: DescribeType| {
            let mut referenced = Schemas::new();
            json!([describe(&mut referenced), referenced])
        };
        assert_eq!(described(describe_type::<tokens::TokenList>), described(describe_type::<TokenList>));
    }
}
