//! JSON that keeps the order of fields, which `serde_json::Value` does not. Requests are sent in the order of the
//! scenario, and transcripts show the order of the response.

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// An object with the given fields.
macro_rules! object {
    ($($name:literal: $value:expr),* $(,)?) => {
        Json::object(vec![$(($name.to_owned(), Json::from($value))),*])
    };
}
pub(super) use object;

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(untagged)]
pub enum Json {
    #[default]
    Null,
    Bool(bool),
    Integer(i64),
    OtherNumber(serde_json::Number),
    Text(String),
    List(Vec<Json>),
    Object(#[serde(deserialize_with = "read_fields", serialize_with = "write_fields")] Vec<(String, Json)>),
}

impl Json {
    /// Returns `None` if the text is not JSON.
    pub fn parse(text: &str) -> Option<Json> {
        serde_json::from_str(text).ok()
    }

    /// If a name occurs twice, the last value counts.
    pub fn object(fields: impl IntoIterator<Item = (String, Json)>) -> Json {
        let mut object = Json::Object(Vec::new());
        fields.into_iter().for_each(|(name, value)| object.set(&name, value));
        object
    }

    pub fn get(&self, name: &str) -> Option<&Json> {
        self.fields().iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    /// Replaces or appends a field of an object.
    pub fn set(&mut self, name: &str, value: impl Into<Json>) {
        let Json::Object(fields) = self else { panic!("invariant: only objects have fields") };
        match fields.iter_mut().find(|(known, _)| known == name) {
            Some(field) => field.1 = value.into(),
            None => fields.push((name.to_owned(), value.into())),
        }
    }

    pub fn fields(&self) -> &[(String, Json)] {
        if let Json::Object(fields) = self { fields } else { &[] }
    }

    pub fn sorted_fields(&self) -> Vec<(String, Json)> {
        let mut fields = self.fields().to_vec();
        fields.sort_by(|a, b| a.0.cmp(&b.0));
        fields
    }

    pub fn items(&self) -> &[Json] {
        if let Json::List(items) = self { items } else { &[] }
    }

    pub fn integer(&self) -> Option<i64> {
        if let Json::Integer(number) = self { Some(*number) } else { None }
    }

    /// A string without quotes, and any other value as JSON.
    pub fn text(&self) -> String {
        if let Json::Text(text) = self { text.clone() } else { self.to_string() }
    }

    /// Changes all strings except the names of fields.
    pub fn map_strings(&self, change: &impl Fn(&str) -> String) -> Json {
        match self {
            Json::Text(text) => change(text).into(),
            Json::List(items) => items.iter().map(|item| item.map_strings(change)).collect(),
            Json::Object(fields) => {
                Json::object(fields.iter().map(|(name, value)| (name.clone(), value.map_strings(change))))
            }
            other => other.clone(),
        }
    }

    /// One line with a space after each comma and colon.
    pub fn spaced(&self) -> String {
        let field = |(name, value): &(String, Json)| format!("{}: {}", Json::from(name.as_str()), value.spaced());
        match self {
            Json::List(items) => format!("[{}]", items.iter().map(Json::spaced).collect::<Vec<_>>().join(", ")),
            Json::Object(fields) => format!("{{{}}}", fields.iter().map(field).collect::<Vec<_>>().join(", ")),
            other => other.to_string(),
        }
    }
}

impl std::fmt::Display for Json {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&serde_json::to_string(self).map_err(|_| std::fmt::Error)?)
    }
}

impl std::ops::Index<&str> for Json {
    type Output = Json;

    fn index(&self, name: &str) -> &Json {
        self.get(name).unwrap_or(&Json::Null)
    }
}

macro_rules! conversions {
    ($($source:ty => $variant:ident),*) => {$(
        impl From<$source> for Json {
            fn from(value: $source) -> Json {
                Json::$variant(value.into())
            }
        }
    )*};
}
conversions!(bool => Bool, u16 => Integer, i32 => Integer, i64 => Integer, &str => Text, String => Text, Vec<Json> => List);

impl<T: Into<Json>> FromIterator<T> for Json {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Json {
        Json::List(items.into_iter().map(Into::into).collect())
    }
}

fn write_fields<S: Serializer>(fields: &[(String, Json)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(fields.iter().map(|(name, value)| (name, value)))
}

fn read_fields<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<(String, Json)>, D::Error> {
    struct Fields;
    impl<'de> Visitor<'de> for Fields {
        type Value = Vec<(String, Json)>;

        fn expecting(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            out.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            std::iter::from_fn(|| map.next_entry().transpose()).collect()
        }
    }
    deserializer.deserialize_map(Fields)
}
