//! A form of the console, filled in and sent without a browser.

use std::collections::BTreeMap;

use crate::http::{Answer, Http};

/// The fields of a page's form, as a browser would send them.
pub(crate) struct Form {
    pub(crate) path: String,
    pub(crate) fields: BTreeMap<String, String>,
}

impl Form {
    pub(crate) fn open(session: &Http, path: &str) -> Self {
        let page = session.get(path);
        assert_eq!(page.status, 200, "{page:?}");
        let attribute =
            |tag: &str, name: &str| Some(unescaped(tag.split_once(&format!(" {name}=\""))?.1.split_once('"')?.0));
        let (mut fields, mut select) = (BTreeMap::new(), String::new());
        for tag in page.text.split('<').filter_map(|rest| Some(rest.split_once('>')?.0)) {
            if tag.starts_with("select") {
                select = attribute(tag, "name").expect("a name");
            } else if tag.starts_with("option") && tag.ends_with("selected") {
                fields.insert(select.clone(), attribute(tag, "value").expect("a value"));
            } else if tag.starts_with("input") && tag.ends_with("checked") {
                fields.insert(attribute(tag, "name").expect("a name"), "on".into());
            } else if tag.starts_with("input") {
                fields.extend(attribute(tag, "name").zip(attribute(tag, "value")));
            }
        }
        Self { path: path.into(), fields }
    }

    pub(crate) fn send(&self, session: &Http, typed: &[(&str, &str)]) -> Answer {
        let mut fields = self.fields.clone();
        fields.extend(typed.iter().map(|(name, value)| (name.to_string(), value.to_string())));
        session.send(
            "POST",
            &self.path,
            &[],
            &form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish(),
        )
    }
}

fn unescaped(html: &str) -> String {
    ['<', '>', '"', '\'', '&']
        .iter()
        .fold(html.into(), |text, c| text.replace(&format!("&#{};", u32::from(*c)), &c.to_string()))
}
