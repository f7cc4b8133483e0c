//! Parses the server-sent events of another region (Ampora cluster) into frames, and adds the region's name to each.

use serde::Deserialize;
use serde_json::value::RawValue;

use super::cursor::{Cursor, is_valid_part};
use super::pages::{with_field, with_region};
use super::{CallError, wire};

/// The maximum size of one event.
const FRAME_BYTES_MAX: usize = 1024 * 1024;

/// Returns `true` if events of this kind are shared with other regions.
pub fn is_shared(kind: &str) -> bool {
    matches!(kind.split('.').next(), Some("agent" | "group" | "rollout" | "summary" | "resync"))
}

/// The `data` of an event.
#[derive(Debug, Deserialize)]
pub struct EventData {
    /// The time of the event, in RFC 3339 format.
    pub at: String,
    /// The kind of the event, such as `agent.changed`.
    pub kind: String,
    /// The object that the event is about, unparsed.
    pub object: Box<RawValue>,
}

/// One frame of an event stream. It holds an event, an id, both, or only a comment.
#[derive(Debug, Default)]
pub struct Frame {
    /// The event, unless the frame only carries an ID.
    pub data: Option<EventData>,
    /// The position from which the stream can resume.
    pub id: Option<String>,
}

impl Frame {
    /// Appends the frame to `text`, a stream that merges the events of several regions. If the frame has an id, it
    /// becomes the position of `region` in `cursor`, and the whole cursor is written as the id.
    pub fn write(self, region: &str, cursor: &mut Cursor, text: &mut String) {
        match self.data {
            Some(data) => {
                // A carriage return is white space in JSON, but ends a line of the stream.
                let object = with_region(data.object.get(), region).replace('\r', "");
                let head = serde_json::json!({"at": data.at, "kind": data.kind});
                let json = with_field(&head.to_string(), "object", &object);
                text.extend(["event: ", &data.kind, "\ndata: ", &json, "\n"]);
            }
            None => text.push_str(": keep-alive\n"),
        }
        if let Some(id) = self.id {
            cursor.set(region, &id);
            text.extend(["id: ", &cursor.to_string(), "\n"]);
        }
        text.push('\n');
    }
}

/// A parser that buffers the chunks of a stream until they form complete frames.
#[derive(Debug, Default)]
pub struct FrameParser {
    line: Vec<u8>,
    frame: Frame,
}

impl FrameParser {
    /// Returns the frames that end in this chunk.
    pub fn push(&mut self, chunk: &[u8]) -> Result<Vec<Frame>, CallError> {
        let mut frames = Vec::new();
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(part);
            if self.line.len() > FRAME_BYTES_MAX {
                return Err(CallError::TooLarge(FRAME_BYTES_MAX));
            }
            let Some(line) = self.line.strip_suffix(b"\n") else {
                break;
            };
            if let Some(json) = line.strip_prefix(b"data: ") {
                self.frame.data = Some(wire::parse(json)?);
            } else if let Some(id) = line.strip_prefix(b"id: ") {
                self.frame.id = Some(String::from_utf8_lossy(id).into_owned());
            } else if line.is_empty() {
                let frame = std::mem::take(&mut self.frame);
                let kind = frame.data.as_ref().map(|data| &data.kind);
                let has_object = frame.data.as_ref().is_none_or(|data| data.object.get().starts_with('{'));
                // The id and the kind are copied into the merged stream, so they must not inject lines or separators.
                if !has_object || !frame.id.iter().chain(kind).all(|word| is_valid_part(word)) {
                    return Err(CallError::invalid("an event is malformed"));
                }
                frames.push(frame);
            }
            self.line.clear();
        }
        Ok(frames)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsing_does_not_depend_on_chunk_boundaries() {
        let stream =
            b"event: x\ndata: {\"at\":\"t\",\"kind\":\"group.deleted\",\"object\":{\r\"a\":1}}\nid: 7\n\n: hi\n\n";
        for size in 1..=stream.len() {
            let (mut parser, mut text) = (FrameParser::default(), String::new());
            let mut cursor = Cursor::parse("us~3").unwrap();
            for frame in stream.chunks(size).flat_map(|chunk| parser.push(chunk).unwrap()) {
                frame.write("eu", &mut cursor, &mut text);
            }
            let data = r#"{"at":"t","kind":"group.deleted","object":{"a":1,"region":"eu"}}"#;
            assert_eq!(text, format!("event: group.deleted\ndata: {data}\nid: eu~7~us~3\n\n: keep-alive\n\n"));
        }
    }

    #[test]
    fn oversized_and_injected_lines_are_refused() {
        let injected = "data: {\"at\":\"\",\"kind\":\"agent.\\nid: 1\",\"object\":{}}\n\n";
        let refusal = |stream: &str| FrameParser::default().push(stream.as_bytes()).unwrap_err();
        for stream in [injected, "id: 1~us~2\n\n"] {
            assert!(matches!(refusal(stream), CallError::Invalid(why) if why == "an event is malformed"), "{stream}");
        }
        assert!(matches!(refusal(&"x".repeat(FRAME_BYTES_MAX + 1)), CallError::TooLarge(FRAME_BYTES_MAX)));
    }
}
