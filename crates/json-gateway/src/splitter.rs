//! Finds the ends of the JSON objects in a request body, without parsing them.

use tonic::Status;

/// White space, and the bytes of a byte-order mark.
const SKIPPED: &[u8] = b" \t\r\n\xef\xbb\xbf";

/// Collects the text of one JSON object from chunks of any size.
#[derive(Default)]
pub(crate) struct Splitter {
    /// The object so far. Empty until it begins.
    pub(crate) text: Vec<u8>,
    /// Number of objects in `text`, including the outer one.
    pub(crate) objects: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Splitter {
    /// Takes bytes from `chunk` up to the end of the object. Returns how many it has taken.
    pub(crate) fn push(&mut self, chunk: &[u8]) -> Result<usize, Status> {
        let mut start = 0;
        if self.text.is_empty() {
            start = chunk.iter().take_while(|b| SKIPPED.contains(b)).count();
            if chunk.get(start).is_some_and(|byte| *byte != b'{') {
                let text = "invalid JSON request: expected an object";
                return Err(Status::invalid_argument(text));
            }
        }
        let last = chunk[start..].iter().position(|byte| self.closes(*byte));
        let end = last.map_or(chunk.len(), |last| start + last + 1);
        self.text.extend_from_slice(&chunk[start..end]);
        Ok(end)
    }

    /// Whether the object has ended.
    pub(crate) fn is_complete(&self) -> bool {
        self.objects > 0 && self.depth == 0
    }

    /// Processes one byte. Returns whether it ends the object.
    fn closes(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => self.is_escaped = byte == b'\\',
            b'{' => {
                self.depth += 1;
                self.objects += 1;
            }
            b'}' => self.depth -= 1,
            _ => {}
        }
        self.depth == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_found_however_the_bytes_are_split() {
        let objects = [r#"{"a":{"b":[{}]}}"#, r#"{"}":"\"{\\"}"#, "{}"];
        let body = format!("\u{feff}{}\r\n {}{}\n", objects[0], objects[1], objects[2]);
        for step in 1..=body.len() {
            let (mut splitter, mut found) = (Splitter::default(), Vec::new());
            for mut chunk in body.as_bytes().chunks(step) {
                while !chunk.is_empty() {
                    chunk = &chunk[splitter.push(chunk).unwrap()..];
                    if splitter.is_complete() {
                        let text = std::mem::take(&mut splitter).text;
                        found.push(String::from_utf8(text).unwrap());
                    }
                }
            }
            assert_eq!(found, objects, "chunks of {step} bytes");
            assert!(splitter.text.is_empty());
        }
    }

    #[test]
    fn other_values_are_rejected() {
        for body in ["null", " []", "}", "\"{}\"", "key=a"] {
            assert!(Splitter::default().push(body.as_bytes()).is_err(), "{body}");
        }
    }
}
