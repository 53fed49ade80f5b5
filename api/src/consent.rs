//! Consent on the wire. The accepted ids and the question of a refusal travel in headers, so a call needs no field for them.

use crate::model::Message;
use crate::proto::{ConsentQuestion, Effect};
use crate::text::shell_word;
use crate::{message, status};
use prost::Message as _;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

const ACCEPT_HEADER: &str = "x-cluster-accept-bin";
const QUESTION_HEADER: &str = "x-cluster-question-bin";
/// Number of effects whose texts a refusal has.
const TEXTS_MAX: usize = 10;
/// Number of effects in the text of a refusal, for clients that don't read its question.
const SUMMARY_MAX: usize = 3;
/// Limit of a refusal's question in bytes. HTTP/2 limits the size of headers.
const QUESTION_BYTES_MAX: usize = 8_000;

/// Adds the ids of the accepted effects to a request.
pub fn accept(headers: &mut MetadataMap, ids: &[String]) {
    if !ids.is_empty() {
        let list = ids.join("\0");
        headers.insert_bin(ACCEPT_HEADER, MetadataValue::from_bytes(list.as_bytes()));
    }
}

/// Returns the ids that a request accepts.
#[must_use]
pub fn accepted(headers: &MetadataMap) -> Vec<String> {
    let Some(Ok(bytes)) = headers.get_bin(ACCEPT_HEADER).map(MetadataValue::to_bytes) else {
        return Vec::new();
    };
    let list = String::from_utf8_lossy(&bytes);
    list.split('\0').map(str::to_owned).collect()
}

/// Returns the question of a refusal, or `None` if consent wouldn't help.
#[must_use]
pub fn question(status: &Status) -> Option<ConsentQuestion> {
    let bytes = status
        .metadata()
        .get_bin(QUESTION_HEADER)?
        .to_bytes()
        .ok()?;
    ConsentQuestion::decode(bytes).ok()
}

impl ConsentQuestion {
    /// Returns the ids of the effects, each once.
    #[must_use]
    pub fn ids(&self) -> Vec<String> {
        let mut ids = Vec::new();
        for effect in &self.effects {
            if !ids.contains(&effect.id) {
                ids.push(effect.id.clone());
            }
        }
        ids
    }

    /// Returns the lines that describe the effects to a person.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut further = 0;
        for effect in &self.effects {
            if effect.text.is_empty() {
                further += 1;
                continue;
            }
            lines.push(format!("  {}", effect.text));
            let alternative = format!("    {}", effect.alternative);
            if !effect.alternative.is_empty() && !lines.contains(&alternative) {
                lines.push(alternative);
            }
        }
        if further > 0 {
            lines.push(format!("  and {further} more"));
        }
        if !self.note.is_empty() {
            lines.push(self.note.clone());
        }
        lines
    }

    /// Returns the refusal as one line.
    #[must_use]
    pub fn summary(&self) -> Message {
        let first = self.effects.iter().take(SUMMARY_MAX);
        let texts: Vec<&str> = first.clone().map(|effect| effect.text.as_str()).collect();
        let mut effects = texts.join(". Also, ");
        let mut options = String::new();
        for effect in first {
            let option = format!(" --accept {}", shell_word(&effect.id));
            if !options.ends_with(&option) {
                options += &option;
            }
        }
        if self.effects.len() > SUMMARY_MAX {
            effects += &format!(" (and {} more)", self.effects.len() - SUMMARY_MAX);
        }
        message!(
            "this change needs an administrator's consent: {effects}";
            "if that is intended, repeat the command with{options}"
        )
    }

    /// Returns the status that refuses a call. The effects that don't fit into it come with the next refusal.
    #[must_use]
    pub fn into_status(self) -> Status {
        let mut status = status::refusal(Code::FailedPrecondition, self.summary());
        let mut sent = Self {
            effects: Vec::new(),
            note: self.note,
        };
        for (index, mut effect) in self.effects.into_iter().enumerate() {
            if index >= TEXTS_MAX {
                effect = Effect {
                    id: effect.id,
                    ..Effect::default()
                };
            }
            if index > 0 && sent.encoded_len() + effect.encoded_len() > QUESTION_BYTES_MAX {
                break;
            }
            sent.effects.push(effect);
        }
        let header = MetadataValue::from_bytes(&sent.encode_to_vec());
        status.metadata_mut().insert_bin(QUESTION_HEADER, header);
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_the_ids_of_many_effects_and_the_texts_of_the_first() {
        let effects = (0..200).map(|number| Effect {
            id: format!("no-backup:shop_data{number}"),
            text: format!("volume shop_data{number} gets no more backups"),
            alternative: String::new(),
        });
        let asked = ConsentQuestion {
            effects: effects.collect(),
            note: String::new(),
        };
        let received = question(&asked.clone().into_status()).unwrap();
        assert_eq!(received.ids(), asked.ids());
        assert_eq!(received.lines().last().unwrap(), "  and 190 more");

        let mut headers = MetadataMap::new();
        accept(&mut headers, &received.ids());
        assert_eq!(accepted(&headers), asked.ids());
    }
}
