//! The bodies of chat messages. In each format, a guest's name stays text: it mentions nobody and hides no link.

use reqwest::Url;
use serde_json::{Value, json};

use super::channel::{line, shortened};
use super::message::Message;

/// Discord takes 2,000 characters, the least of all these services.
const CHARS_MAX: usize = 1900;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Slack,
    Teams,
    GoogleChat,
}

impl Format {
    /// Returns the format for a target of the protocol `slack`. A workflow of Teams would accept that body, and drop it.
    pub(super) fn for_slack_target(url: &Url) -> Self {
        let host = url.host_str().unwrap_or_default();
        if host == "chat.googleapis.com" {
            Self::GoogleChat
        } else if host.ends_with(".api.powerplatform.com") {
            Self::Teams
        } else {
            Self::Slack
        }
    }

    /// Returns how many of the messages fit into one chat message, and its text. One that does not fit alone is shortened.
    pub(super) fn text(self, cluster: &str, messages: &[Message]) -> (usize, String) {
        let mut parts = Vec::new();
        let mut length = 0;
        for message in messages {
            let link = message.link.as_ref().map(|link| format!("\n{link}")).unwrap_or_default();
            let room = CHARS_MAX.saturating_sub(link.len()).max(1);
            let part = shortened(&self.escaped(&format!("[{cluster}] {}", line(message))), room) + link.as_str();
            length += part.chars().count() + usize::from(!parts.is_empty());
            if length > CHARS_MAX && !parts.is_empty() {
                break;
            }
            parts.push(part);
        }
        (parts.len(), parts.join("\n"))
    }

    pub(super) fn body(self, cluster: &str, messages: &[Message]) -> Value {
        let (_, text) = self.text(cluster, messages);
        match self {
            Self::Slack => json!({ "text": text, "mrkdwn": false }),
            // It refuses any key that it does not know.
            Self::GoogleChat => json!({ "text": text }),
            Self::Teams => card(&text, messages),
        }
    }

    /// Zero-width spaces break mentions, links and markup.
    fn escaped(self, text: &str) -> String {
        match self {
            Self::Slack => {
                let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                text.replace('@', "@\u{200b}").replace("](", "]\u{200b}(")
            }
            Self::GoogleChat => ["<", "*", "~", "`"]
                .iter()
                .fold(text.into(), |text: String, mark| text.replace(mark, &format!("\u{200b}{mark}\u{200b}"))),
            Self::Teams => text.replace("{{", "{\u{200b}{"),
        }
    }
}

/// Returns an Adaptive Card. Unlike a `TextBlock`, a `TextRun` is not read as Markdown.
fn card(text: &str, messages: &[Message]) -> Value {
    let block =
        |line| json!({ "type": "RichTextBlock", "spacing": "None", "inlines": [{ "type": "TextRun", "text": line }] });
    let link = messages.iter().rev().find_map(|message| message.link.as_ref());
    let button = link.map(|url| json!({ "type": "Action.OpenUrl", "title": "Open the console", "url": url }));
    let card = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": "1.2",
        "fallbackText": text.lines().next(),
        "msteams": { "width": "Full" },
        "body": Vec::from_iter(text.lines().map(block)),
        "actions": Vec::from_iter(button),
    });
    let attachment = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "content": card });
    json!({ "type": "message", "summary": text.lines().next(), "attachments": [attachment] })
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::WallMillis;

    use super::*;

    fn message(text: String) -> Message {
        Message::new("test", String::new(), WallMillis(0), text)
    }

    #[test]
    fn a_chat_message_holds_what_fits_and_at_least_one() {
        let of = |lengths: &[usize]| {
            let messages = Vec::from_iter(lengths.iter().map(|length| message("é".repeat(*length))));
            let (count, text) = Format::Slack.text("c", &messages);
            (count, text.chars().count() <= CHARS_MAX)
        };
        assert_eq!([of(&[900, 900, 900]), of(&[5000, 1]), of(&[1, 5000])], [(2, true), (1, true), (1, true)]);
    }

    #[test]
    fn a_shortened_message_keeps_its_link() {
        let mut long = message("x".repeat(5000));
        long.link = Some("https://ha.example.org/incidents/7".into());
        assert!(Format::Slack.text("c", &[long]).1.ends_with("x…\nhttps://ha.example.org/incidents/7"));
    }

    #[test]
    fn google_chat_gets_only_a_text_that_mentions_nobody() {
        let format = Format::for_slack_target(&"https://chat.googleapis.com/v1/spaces/a/messages".parse().unwrap());
        let body = format.body("c", &[message("<users/all>".into())]);
        assert_eq!(body, json!({ "text": "[c] test: \u{200b}<\u{200b}users/all>" }));
    }
}
