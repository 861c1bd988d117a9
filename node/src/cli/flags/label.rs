//! The names that an operator gives to zones, racks and kinds of media.

/// Parses the name of a zone, a rack or a kind of media.
pub(crate) fn parse(text: &str) -> Result<String, String> {
    control::live_map::check_name("zone, rack or kind of media", text).map(|()| text.to_owned())
}
