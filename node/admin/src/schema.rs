//! The types of requests and answers. One description both checks a value and documents it, so the two cannot disagree.

use serde_json::{Map, Value, json};

/// Most items of a list in a request.
const ITEMS_MAX: usize = 100;

/// The fields of an object. A name that ends in `?` may be absent or null.
pub(crate) type Fields = &'static [(&'static str, Schema)];

pub(crate) enum Schema {
    Flag,
    /// A whole number from the first to the second.
    Whole(u64, u64),
    Number,
    Text,
    /// Text that is never logged.
    Secret,
    OneOf(&'static [&'static str]),
    List(&'static Schema),
    Object(Fields),
    /// `items` with these fields, and the cursor `next`.
    Page(Fields),
    /// An object that the manual describes. The text says where.
    Described(&'static str),
    /// The same, with some of its fields.
    Partly(&'static str, Fields),
    /// One of these words. Later releases add more.
    Code(fn() -> Vec<&'static str>),
}

/// Any count, size, id or time.
pub(crate) const COUNT: Schema = Schema::Whole(0, i64::MAX as u64);
pub(crate) const TEXTS: Schema = Schema::List(&Schema::Text);

impl Schema {
    /// Why `value`, which is called `name`, does not fit. The reason quotes no value. A field that is not described never fits.
    /// Only a request is `strict`: its lists have a limit.
    pub(crate) fn check(&self, name: &str, value: &Value, strict: bool) -> Result<(), String> {
        let expected = match (self, value) {
            (Schema::Flag, Value::Bool(_)) | (Schema::Number, Value::Number(_)) | (Schema::Described(_), Value::Object(_)) => return Ok(()),
            (Schema::Text | Schema::Secret, Value::String(_)) => return Ok(()),
            (Schema::Whole(min, max), _) if value.as_u64().is_some_and(|number| (*min..=*max).contains(&number)) => return Ok(()),
            (Schema::OneOf(words), Value::String(word)) if words.contains(&word.as_str()) => return Ok(()),
            (Schema::List(item), Value::Array(items)) if !strict || items.len() <= ITEMS_MAX => {
                return items.iter().try_for_each(|value| item.check(&format!("each of {name}"), value, strict));
            }
            (Schema::Object(fields), Value::Object(object)) => return check_fields(fields, object, strict),
            (Schema::Partly(_, fields), Value::Object(object)) => return check_values(fields, object, strict),
            (Schema::Code(codes), Value::String(code)) if codes().contains(&code.as_str()) => return Ok(()),
            (Schema::Page(fields), _) if value["items"].is_array() => {
                return value["items"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .try_for_each(|item| Schema::Object(fields).check(name, item, strict));
            }
            (Schema::Flag, _) => "true or false".to_owned(),
            (Schema::Whole(min, max), _) => format!("a whole number from {min} to {max}"),
            (Schema::Number, _) => "a number".to_owned(),
            (Schema::Text | Schema::Secret, _) => "a string".to_owned(),
            (Schema::OneOf(words), _) => words.join(" or "),
            (Schema::List(_), _) => format!("an array of at most {ITEMS_MAX} items"),
            (Schema::Object(_) | Schema::Page(_) | Schema::Described(_) | Schema::Partly(..), _) => "an object".to_owned(),
            (Schema::Code(_), _) => "a known code".to_owned(),
        };
        Err(format!("{name} must be {expected}"))
    }

    /// As JSON Schema.
    pub(crate) fn json(&self, strict: bool) -> Value {
        match self {
            Schema::Flag => json!({ "type": "boolean" }),
            Schema::Whole(min, max) if strict => json!({ "type": "integer", "format": "int64", "minimum": min, "maximum": max }),
            Schema::Whole(..) => json!({ "type": "integer", "format": "int64" }),
            Schema::Number => json!({ "type": "number" }),
            Schema::Text => json!({ "type": "string" }),
            Schema::Secret => json!({ "type": "string", "format": "password" }),
            Schema::OneOf(words) => json!({ "type": "string", "enum": words }),
            Schema::List(item) if strict => json!({ "type": "array", "items": item.json(strict), "maxItems": ITEMS_MAX }),
            Schema::List(item) => json!({ "type": "array", "items": item.json(strict) }),
            Schema::Object(fields) => {
                let property = |(name, schema): &(&str, Schema)| match name.strip_suffix('?') {
                    Some(name) => (name.to_owned(), json!({ "anyOf": [schema.json(strict), { "type": "null" }] })),
                    None => ((*name).to_owned(), schema.json(strict)),
                };
                let required: Vec<&str> = fields.iter().map(|(name, _)| *name).filter(|name| !name.ends_with('?')).collect();
                let properties: Map<String, Value> = fields.iter().map(property).collect();
                json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": !strict })
            }
            Schema::Page(fields) => {
                let mut page = Schema::Object(&[("items", TEXTS), ("next?", Schema::Text)]).json(strict);
                page["properties"]["items"]["items"] = Schema::Object(fields).json(strict);
                page
            }
            Schema::Described(place) => json!({ "type": "object", "description": place }),
            Schema::Partly(place, fields) => {
                json!({ "type": "object", "description": place, "allOf": [Schema::Object(fields).json(false)] })
            }
            Schema::Code(codes) => json!({ "type": "string", "examples": codes() }),
        }
    }
}

/// The type of the field `name`.
pub(crate) fn field(fields: Fields, name: &str) -> Option<&'static Schema> {
    fields.iter().find(|(known, _)| known.trim_end_matches('?') == name).map(|(_, schema)| schema)
}

fn check_fields(fields: Fields, object: &Map<String, Value>, strict: bool) -> Result<(), String> {
    if let Some(unknown) = object.keys().find(|name| field(fields, name).is_none()) {
        if !strict {
            return Err(format!("`{unknown}` is not described"));
        }
        let known: Vec<&str> = fields.iter().map(|(name, _)| name.trim_end_matches('?')).collect();
        return Err(format!("`{unknown:.64}` is not one of this request's fields: [{}]", known.join(", ")));
    }
    check_values(fields, object, strict)
}

fn check_values(fields: Fields, object: &Map<String, Value>, strict: bool) -> Result<(), String> {
    fields.iter().try_for_each(|(marked, schema)| {
        let name = marked.trim_end_matches('?');
        match object.get(name).unwrap_or(&Value::Null) {
            Value::Null if name != *marked => Ok(()),
            value => schema.check(&format!("`{name}`"), value, strict),
        }
    })
}
