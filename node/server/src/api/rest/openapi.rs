//! The OpenAPI document, built by utoipa from the types that the routes take and return.

use axum::http::Method;
use quorumfence_node_client::output::{API_VERSION, Printed};
use utoipa::openapi::path::{OperationBuilder, Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::openapi::{
    ArrayBuilder, ComponentsBuilder, Content, HttpMethod, Info, ObjectBuilder, OneOfBuilder, OpenApiBuilder, Paths,
    Ref, RefOr, Required, ResponseBuilder, Schema, SecurityRequirement, Server, Type,
};
use utoipa::{IntoParams, ToSchema};

use super::PREFIX;
use super::endpoint::{ChangeOptions, IDEMPOTENCY_KEY, Paging, Problem};

type Schemas = Vec<(String, RefOr<Schema>)>;

#[derive(Default)]
pub(super) struct Description {
    paths: Paths,
    schemas: Schemas,
}

/// A document of one kind.
pub(super) struct Shape {
    kind: &'static str,
    register: fn(&mut Schemas) -> Ref,
}

impl Shape {
    pub(super) fn of<T: Printed + ToSchema>() -> Self {
        Self { kind: T::KIND, register: register::<T> }
    }
}

fn register<T: ToSchema>(schemas: &mut Schemas) -> Ref {
    T::schemas(schemas);
    schemas.push((T::name().into(), T::schema()));
    Ref::from_schema_name(T::name())
}

fn text() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String)
}

impl Description {
    pub(super) fn read(&mut self, path: &str, summary: &str, query: Vec<Parameter>, shape: Shape) {
        let answer = ("application/json", self.document(&shape).into());
        let operation = self.operation(path, summary, [query, Paging::into_params(|| None)].concat(), answer);
        self.paths.add_path_operation(path, vec![HttpMethod::Get], operation);
    }

    pub(super) fn stream(&mut self, path: &str, summary: &str, query: Vec<Parameter>) {
        let operation = self.operation(path, summary, query, ("text/event-stream", text().into()));
        self.paths.add_path_operation(path, vec![HttpMethod::Get], operation);
    }

    pub(super) fn change<B: ToSchema>(&mut self, method: &Method, path: &str, summary: &str, shapes: Vec<Shape>) {
        let answers: RefOr<Schema> = match &shapes[..] {
            [only] => self.document(only).into(),
            several => several.iter().fold(OneOfBuilder::new(), |all, shape| all.item(self.document(shape))).into(),
        };
        let key = ParameterBuilder::new().name(IDEMPOTENCY_KEY).parameter_in(ParameterIn::Header);
        let key = key.description(Some("A retry with the same key and body changes nothing more."));
        let key = key.required(Required::False).schema(Some(text().min_length(Some(1)).max_length(Some(255)))).build();
        let parameters = [vec![key], ChangeOptions::into_params(|| None)].concat();
        let body = Content::new(Some(register::<B>(&mut self.schemas)));
        let body = RequestBodyBuilder::new().content("application/json", body).required(Some(Required::True));
        let operation = self.operation(path, summary, parameters, ("application/json", answers));
        let method = match *method {
            Method::PUT => HttpMethod::Put,
            Method::PATCH => HttpMethod::Patch,
            Method::DELETE => HttpMethod::Delete,
            _ => HttpMethod::Post,
        };
        self.paths.add_path_operation(path, vec![method], operation.request_body(Some(body.build())));
    }

    /// Registers the document around the items of one type. Generated clients name their classes after it.
    fn document(&mut self, shape: &Shape) -> Ref {
        let item = (shape.register)(&mut self.schemas);
        let name = format!("{}Document", item.ref_location.rsplit('/').next().unwrap_or_default());
        let document = ObjectBuilder::new()
            .property("apiVersion", text().enum_values(Some([API_VERSION])))
            .property("kind", text().enum_values(Some([shape.kind])))
            .property("items", ArrayBuilder::new().items(item))
            .property("total", ObjectBuilder::new().schema_type(Type::Integer).description(Some("Items on all pages.")))
            .property("next", text().description(Some("The path of the next page, if there is one.")))
            .required("apiVersion")
            .required("kind")
            .required("items");
        self.schemas.push((name.clone(), document.into()));
        Ref::from_schema_name(name)
    }

    fn operation(
        &mut self,
        path: &str,
        summary: &str,
        others: Vec<Parameter>,
        (media_type, answer): (&str, RefOr<Schema>),
    ) -> OperationBuilder {
        let names = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
        let named = names.map(|name| {
            let parameter = ParameterBuilder::new().name(name).parameter_in(ParameterIn::Path);
            parameter.required(Required::True).schema(Some(text().min_length(Some(1)))).build()
        });
        let problem = Content::new(Some(register::<Problem>(&mut self.schemas)));
        OperationBuilder::new()
            .summary(Some(summary))
            .operation_id(Some(operation_id(summary)))
            .tags(path.split('/').nth(1).map(|tag| [tag]))
            .parameters(Some(named.chain(others)))
            .response(
                "200",
                ResponseBuilder::new().description("Done.").content(media_type, Content::new(Some(answer))),
            )
            .response(
                "default",
                ResponseBuilder::new().description("An error.").content("application/problem+json", problem),
            )
    }

    pub(super) fn into_json(self, base: &str) -> String {
        let bearer = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
        let components = ComponentsBuilder::new().schemas_from_iter(self.schemas).security_scheme("token", bearer);
        let document = OpenApiBuilder::new()
            .info(Info::new("Quorumfence", env!("CARGO_PKG_VERSION")))
            .servers(Some([Server::new(format!("{base}{PREFIX}"))]))
            .security(Some([SecurityRequirement::new("token", [""; 0])]))
            .paths(self.paths)
            .components(Some(components.build()));
        document.build().to_pretty_json().expect("it has text keys")
    }
}

/// Generated clients name their functions after it, so a released one stays when its summary changes.
fn operation_id(summary: &str) -> String {
    match summary {
        "Show a host's last drain" => "show_the_drain_that_this_controller_runs".into(),
        _ => summary.to_lowercase().replace('\'', "").replace(' ', "_"),
    }
}
