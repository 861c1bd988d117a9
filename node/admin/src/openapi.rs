//! The OpenAPI document, made from the table of routes.

use crate::fault::KINDS;
use crate::routes::{PREFIX, ROUTES, Route};
use crate::schema::Schema;
use crate::session::Audience;
use serde_json::{Value, json};

/// The OpenAPI 3.1 description of the admin API, as JSON with one line for each path.
pub fn document() -> String {
    let mut paths = serde_json::Map::new();
    for route in ROUTES {
        paths.entry(format!("{PREFIX}{}", route.path)).or_insert(json!({}))[route.method.to_lowercase()] = operation(route);
    }
    let codes: Vec<String> = KINDS.iter().map(|(status, code, meaning)| format!("- {status} `{code}`: {meaning}.")).collect();
    let error = Schema::Object(&[("code", Schema::Text), ("message", Schema::Text)]).json(false);
    let components = json!({
        "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        "responses": { "Error": { "description": codes.join("\n"), "content": content(error) } },
    });
    let description = "Times are milliseconds since 1970. Requests name an account by its name or number. Answers may gain fields.";
    let about = json!({ "title": "Keepstone admin API", "version": "1", "description": description });
    let paths = paths.iter().map(|(path, item)| format!("\"{path}\":{item}")).collect::<Vec<_>>().join(",\n");
    format!("{{\"openapi\":\"3.1.0\",\n\"info\":{about},\n\"components\":{components},\n\"paths\":{{\n{paths}\n}}}}\n")
}

fn operation(route: &Route) -> Value {
    let (tag, name) = route.name.split_once("::").expect("a module and a function");
    let in_path = route.path.split('/').filter_map(|part| part.strip_circumfix('{', '}'));
    let in_path =
        in_path.map(|name| json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string", "minLength": 1 } }));
    let in_query = route.input.iter().filter(|_| !route.has_body()).map(|(name, schema)| {
        json!({ "name": name.trim_end_matches('?'), "in": "query", "required": !name.ends_with('?'), "schema": schema.json(true) })
    });
    let scopes = route.audience.scopes().iter().filter(|_| route.audience != Audience::Public);
    let mut operation = json!({
        "operationId": name,
        "tags": [tag],
        "summary": route.summary,
        "security": scopes.map(|scope| json!({ "token": [scope] })).collect::<Vec<_>>(),
        "parameters": in_path.chain(in_query).collect::<Vec<_>>(),
        "responses": {
            "200": { "description": "Success", "content": content(route.output.json(false)) },
            "default": { "$ref": "#/components/responses/Error" },
        },
    });
    if route.has_body() {
        let required = route.input.iter().any(|(name, _)| !name.ends_with('?'));
        operation["requestBody"] = json!({ "required": required, "content": content(Schema::Object(route.input).json(true)) });
    }
    operation
}

fn content(schema: Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}
