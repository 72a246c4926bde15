//! Forms: their fields, and the conversion of what was typed into the JSON that an action takes.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorumfence_node_client::operation::Outcome;
use quorumfence_node_client::{Failure, duration};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use crate::api::web::call::{Call, Parameters, decode};
use crate::service::api_tokens::hash;

type Act = Box<dyn Fn(Call, Value) -> BoxFuture<'static, Result<Outcome, Failure>> + Send + Sync>;

pub(super) struct Form {
    pub(super) title: String,
    /// What it does, a paragraph each.
    pub(super) intro: Vec<String>,
    pub(super) fields: Vec<Field>,
    /// The page that it returns to.
    pub(super) back: String,
    /// Only fields that were changed are sent, so that the rest stays as it is, inherited values too.
    pub(super) is_edit: bool,
    /// What the user's decision rests on, beside the fields' values.
    pub(super) basis: String,
    pub(super) act: Act,
}

#[derive(Debug, Clone)]
pub(super) struct Field {
    /// Its key in the action's JSON.
    pub(super) name: &'static str,
    pub(super) label: String,
    pub(super) help: &'static str,
    pub(super) kind: Kind,
    pub(super) value: String,
    pub(super) is_required: bool,
    /// The key that is sent as true when an edit empties the field. Without one, it cannot be emptied.
    pub(super) unset_key: Option<&'static str>,
    pub(super) error: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    /// Never sent back to the browser.
    Password,
    Number(u64, u64),
    /// Such as 30s; milliseconds in JSON.
    Duration,
    /// On or off.
    Switch,
    Checkbox,
    /// An empty choice reads "any".
    Choice(Vec<String>),
    /// An empty choice reads "none", and is sent as it is.
    OptionalChoice(Vec<String>),
    /// Checkboxes, each with its value and its label. The field's value has the checked ones, separated by spaces.
    Checklist(Vec<(String, String)>),
    /// A text of several lines.
    Lines,
    /// One item on each line.
    LineList,
    /// Separated by commas or spaces.
    List,
    /// `name=value`, one on each line.
    Pairs,
    /// One `name=value`, treated as a password.
    SecretPair,
    /// This name must be typed.
    Confirm(String),
}

impl Form {
    pub(super) fn new<B, F>(title: impl Into<String>, back: impl Into<String>, act: fn(Call, B) -> F) -> Self
    where
        B: DeserializeOwned + Send + 'static,
        F: Future<Output = Result<Outcome, Failure>> + Send + 'static,
    {
        let act: Act = Box::new(move |call, body| async move { act(call, decode(body)?).await }.boxed());
        let (title, back) = (title.into(), back.into());
        Self { title, back, act, intro: Vec::new(), fields: Vec::new(), is_edit: false, basis: String::new() }
    }

    #[must_use]
    pub(super) fn says(mut self, paragraph: impl Into<String>) -> Self {
        self.intro.push(paragraph.into());
        self
    }

    #[must_use]
    pub(super) fn fields(mut self, fields: impl IntoIterator<Item = Field>) -> Self {
        self.fields.extend(fields);
        self
    }

    #[must_use]
    pub(super) fn edits(self, fields: impl IntoIterator<Item = Field>) -> Self {
        Self { is_edit: true, ..self.fields(fields) }
    }

    #[must_use]
    pub(super) fn based_on(self, basis: impl std::fmt::Debug) -> Self {
        Self { basis: format!("{basis:?}"), ..self }
    }

    #[must_use]
    pub(super) fn asks_why(self) -> Self {
        self.fields([reason().required()])
    }

    /// Asks for a reason, and for a name to be typed.
    #[must_use]
    pub(super) fn dangerous(self, name: impl ToString) -> Self {
        self.asks_why().fields([confirmation(&name.to_string())])
    }

    pub(super) fn is_dangerous(&self) -> bool {
        self.fields.iter().any(|field| matches!(field.kind, Kind::Confirm(_)))
    }

    /// Changes whenever something that the form shows has changed. A plain button has none.
    pub(super) fn revision(&self) -> String {
        let shown = Vec::from_iter(self.fields.iter().map(|field| (field.name, &field.value)));
        if shown.is_empty() { String::new() } else { hex::encode(&hash(&format!("{shown:?}{}", self.basis))[..12]) }
    }

    /// Takes what was typed. Returns the action's JSON, unless a field has an error now.
    pub(super) fn fill(&mut self, typed: &Parameters) -> Option<Map<String, Value>> {
        let mut body = Map::new();
        for field in &mut self.fields {
            let before = field.parsed().ok().flatten();
            field.value = field.typed(typed);
            match field.parsed() {
                Ok(Some(value)) if !self.is_edit || before.as_ref() != Some(&value) => {
                    body.insert(field.name.into(), value);
                }
                Ok(None) if self.is_edit && before.is_some() => match field.unset_key {
                    Some(key) => drop(body.insert(key.into(), true.into())),
                    None => field.error = Some("This cannot be emptied.".into()),
                },
                Ok(_) => {}
                Err(why) => field.error = Some(why),
            }
        }
        self.fields.iter().all(|field| field.error.is_none()).then_some(body)
    }

    /// Shows a failure at the field that it is about. Returns whether the form has that field.
    pub(super) fn mark_invalid_field(&mut self, failure: &Failure) -> bool {
        let Some(field) = self.fields.iter_mut().find(|field| failure.field.as_deref() == Some(field.name)) else {
            return false;
        };
        // Beside the field, its name would be noise.
        let prefix = format!("field '{}': ", field.name);
        field.error = Some(super::page::sentence(failure.message.trim_start_matches(&prefix)));
        true
    }
}

pub(super) fn confirmation(name: &str) -> Field {
    Field::new("confirm", format!("Type {name} to confirm"), Kind::Confirm(name.into())).required()
}

pub(super) fn reason() -> Field {
    Field::new("reason", "Reason", Kind::Text).help("Recorded with your name in the audit trail.")
}

impl Field {
    pub(super) fn new(name: &'static str, label: impl Into<String>, kind: Kind) -> Self {
        Self {
            name,
            label: label.into(),
            help: "",
            kind,
            value: String::new(),
            is_required: false,
            unset_key: None,
            error: None,
        }
    }

    pub(super) fn switch(name: &'static str, label: &str, is_on: bool) -> Self {
        Self::new(name, label, Kind::Switch).value(if is_on { "on" } else { "off" })
    }

    pub(super) fn duration(name: &'static str, label: &str, millis: u64) -> Self {
        Self::new(name, label, Kind::Duration).value(duration::written(millis))
    }

    pub(super) fn choice(name: &'static str, label: &str, choices: impl IntoIterator<Item = impl ToString>) -> Self {
        Self::new(name, label, Kind::Choice(choices.into_iter().map(|choice| choice.to_string()).collect()))
    }

    pub(super) fn list(name: &'static str, label: &str, items: impl IntoIterator<Item = impl ToString>) -> Self {
        Self::new(name, label, Kind::List)
            .value(Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(", "))
    }

    /// Returns checkboxes whose labels are their values.
    pub(super) fn checklist<'a>(
        name: &'static str,
        label: &str,
        all: impl IntoIterator<Item = &'a str>,
        checked: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let boxes = all.into_iter().map(|value| (value.into(), value.into()));
        Self::new(name, label, Kind::Checklist(boxes.collect())).value(Vec::from_iter(checked).join(" "))
    }

    #[must_use]
    pub(super) fn value(self, value: impl ToString) -> Self {
        Self { value: value.to_string(), ..self }
    }

    #[must_use]
    pub(super) fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    #[must_use]
    pub(super) fn unset_by(self, key: &'static str) -> Self {
        Self { unset_key: Some(key), ..self }
    }

    #[must_use]
    pub(super) fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    /// Returns the choices of a drop-down list; none for other fields.
    pub(super) fn choices(&self) -> Vec<String> {
        if let Kind::Choice(choices) | Kind::OptionalChoice(choices) = &self.kind {
            return choices.clone();
        }
        if self.kind == Kind::Switch { vec!["on".into(), "off".into()] } else { Vec::new() }
    }

    pub(super) fn is_choice(&self) -> bool {
        matches!(self.kind, Kind::Switch | Kind::Choice(_) | Kind::OptionalChoice(_))
    }

    pub(super) fn empty_choice(&self) -> &'static str {
        if matches!(self.kind, Kind::OptionalChoice(_)) { "none" } else { "any" }
    }

    pub(super) fn has_lines(&self) -> bool {
        matches!(self.kind, Kind::Pairs | Kind::Lines | Kind::LineList)
    }

    pub(super) fn is_checklist(&self) -> bool {
        matches!(self.kind, Kind::Checklist(_))
    }

    /// Returns the value and the label of each box of a checklist, and whether it is checked.
    pub(super) fn checkboxes(&self) -> Vec<(&str, &str, bool)> {
        let Kind::Checklist(boxes) = &self.kind else { return Vec::new() };
        let checked = Vec::from_iter(self.value.split(' '));
        boxes.iter().map(|(value, label)| (value.as_str(), label.as_str(), checked.contains(&value.as_str()))).collect()
    }

    /// Returns what a browser has sent for it.
    pub(super) fn typed(&self, typed: &Parameters) -> String {
        let Kind::Checklist(boxes) = &self.kind else { return typed.get(self.name).cloned().unwrap_or_default() };
        let values = boxes.iter().map(|(value, _)| value.as_str());
        Vec::from_iter(values.filter(|value| typed.contains_key(&format!("{}.{value}", self.name)))).join(" ")
    }

    pub(super) fn is_secret(&self) -> bool {
        matches!(self.kind, Kind::Password | Kind::SecretPair)
    }

    /// Returns its value as JSON; `None` if it is empty or not for the action.
    fn parsed(&self) -> Result<Option<Value>, String> {
        // A blank is a valid character in a password.
        let text = if self.is_secret() { &self.value } else { self.value.trim() };
        if text.is_empty() && self.is_required {
            return Err("This is required.".into());
        }
        Ok(Some(match &self.kind {
            Kind::List => json!(Vec::from_iter(text.split([',', ' ']).filter(|item| !item.is_empty()))),
            Kind::LineList => text.lines().map(str::trim).filter(|line| !line.is_empty()).collect(),
            Kind::Checkbox => json!(!text.is_empty()),
            Kind::Checklist(_) => {
                self.checkboxes().into_iter().filter(|(.., is_checked)| *is_checked).map(|(value, ..)| value).collect()
            }
            Kind::OptionalChoice(_) if text.is_empty() => json!(""),
            _ if text.is_empty() => return Ok(None),
            Kind::Text | Kind::Password | Kind::Lines => json!(text),
            Kind::Number(least, most) => {
                let number = text.parse::<u64>().ok().filter(|number| (least..=most).contains(&number));
                json!(number.ok_or_else(|| format!("Give a whole number from {least} to {most}."))?)
            }
            Kind::Duration => json!(duration::millis_or_zero(text).map_err(|why| super::page::sentence(&why))?.0),
            Kind::Switch | Kind::Choice(_) | Kind::OptionalChoice(_)
                if !self.choices().iter().any(|choice| choice == text) =>
            {
                return Err("Choose from the list.".into());
            }
            Kind::Switch => json!(text == "on"),
            Kind::Choice(_) | Kind::OptionalChoice(_) => json!(text),
            Kind::Pairs | Kind::SecretPair => {
                let pair =
                    |line: &str| line.split_once('=').map(|(name, value)| (name.trim().to_string(), json!(value)));
                let pairs: Option<Map<_, _>> = text.lines().filter(|line| !line.trim().is_empty()).map(pair).collect();
                pairs.ok_or("Write a name, '=' and a value.")?.into()
            }
            Kind::Confirm(name) => return if text == name { Ok(None) } else { Err(format!("Type {name} exactly.")) },
        }))
    }
}
