//! Header values that are stored with an object and returned byte for byte. HTTP allows bytes that are not UTF-8, but records hold UTF-8.
//!
//! Always holds: [`shown`] returns exactly what [`kept`] was given.

use http::HeaderValue;

/// Bytes that are not valid UTF-8 are stored as private-use characters from here on, 0x80 as U+F780. If a client sends such a character,
/// its bytes are escaped too, so the mapping is unambiguous.
const STRAY: u32 = 0xf700;

/// The value as a record keeps it.
pub(crate) fn kept(value: &HeaderValue) -> String {
    let mut text = String::with_capacity(value.len());
    for chunk in value.as_bytes().utf8_chunks() {
        for character in chunk.valid().chars() {
            match byte_of(character) {
                None => text.push(character),
                Some(_) => text.extend(character.encode_utf8(&mut [0; 4]).bytes().map(stray)),
            }
        }
        text.extend(chunk.invalid().iter().copied().map(stray));
    }
    text
}

/// The value as it came, if that is another one than that of the record.
pub fn shown(value: &HeaderValue) -> Option<HeaderValue> {
    let text = std::str::from_utf8(value.as_bytes()).ok()?;
    if !text.chars().any(|character| byte_of(character).is_some()) {
        return None;
    }
    let mut bytes = Vec::with_capacity(text.len());
    for character in text.chars() {
        match byte_of(character) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend(character.encode_utf8(&mut [0; 4]).bytes()),
        }
    }
    HeaderValue::from_bytes(&bytes).ok()
}

/// The value as its client signed it, if its bytes are no UTF-8: HTTP libraries send text as ISO 8859-1, SDKs sign it as UTF-8.
pub(crate) fn signed(value: &HeaderValue) -> Option<HeaderValue> {
    if std::str::from_utf8(value.as_bytes()).is_ok() {
        return None;
    }
    let text: String = value.as_bytes().iter().copied().map(char::from).collect();
    HeaderValue::try_from(text.into_bytes()).ok()
}

/// The encodings of an object: as they came, but for `aws-chunked`, which says how its request is framed.
pub(crate) fn without_aws_chunked(encodings: String) -> Option<String> {
    let is_framing = |encoding: &&str| encoding.trim().eq_ignore_ascii_case("aws-chunked");
    if !encodings.split(',').any(|encoding| is_framing(&encoding)) {
        return Some(encodings);
    }
    let kept: Vec<&str> = encodings.split(',').filter(|encoding| !is_framing(encoding)).collect();
    Some(kept.join(",").trim().to_owned()).filter(|kept| !kept.is_empty())
}

fn stray(byte: u8) -> char {
    char::from_u32(STRAY + u32::from(byte)).expect("for private use, and no surrogate")
}

fn byte_of(character: char) -> Option<u8> {
    let byte = u8::try_from(u32::from(character).checked_sub(STRAY)?).ok()?;
    (byte >= 0x80).then_some(byte)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quickcheck::quickcheck;

    fn value(bytes: &[u8]) -> HeaderValue {
        HeaderValue::from_bytes(bytes).unwrap()
    }

    #[test]
    fn text_of_either_encoding_comes_back_and_is_readable_where_it_can_be() {
        assert_eq!(kept(&value("filename=\"é.pdf\"".as_bytes())), "filename=\"é.pdf\"");
        let latin = value(b"filename=\"\xe9.pdf\"");
        assert_eq!(kept(&latin), "filename=\"\u{f7e9}.pdf\"");
        assert_eq!(shown(&value(kept(&latin).as_bytes())), Some(latin.clone()));
        assert_eq!(signed(&latin).unwrap(), value("filename=\"é.pdf\"".as_bytes()));
        assert_eq!(signed(&value("é".as_bytes())), None);
    }

    #[test]
    fn aws_chunked_is_no_encoding_of_the_object() {
        for (came, kept) in [
            ("aws-chunked", None),
            ("aws-chunked,gzip", Some("gzip")),
            ("gzip, AWS-Chunked", Some("gzip")),
            ("gzip,aws-chunked,br", Some("gzip,br")),
            ("deflate, gzip", Some("deflate, gzip")),
            ("deflate, gzip, aws-chunked", Some("deflate, gzip")),
            ("aws-chunked, deflate, gzip", Some("deflate, gzip")),
        ] {
            assert_eq!(without_aws_chunked(came.to_owned()).as_deref(), kept, "{came}");
        }
    }

    quickcheck! {
        fn every_value_comes_back(bytes: Vec<u8>, private: Vec<u16>) -> bool {
            let private: String = private.iter().filter_map(|unit| char::from_u32(0xf680 + u32::from(*unit % 512))).collect();
            let bytes: Vec<u8> = bytes.into_iter().filter(|byte| *byte >= 32 && *byte != 127).chain(private.bytes()).collect();
            let came = value(&bytes);
            let record = value(kept(&came).as_bytes());
            shown(&record).unwrap_or(record) == came
        }
    }
}
