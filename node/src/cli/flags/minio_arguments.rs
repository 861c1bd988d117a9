//! The forms of MinIO's command line in which `server` is not the first word. Pure.

use std::ffi::OsString;

/// The flags that MinIO also takes before its command.
const GLOBAL_FLAGS: [&str; 7] = ["-S", "--certs-dir", "-C", "--config-dir", "--quiet", "--anonymous", "--json"];

/// Turns `PROGRAM [minio] [FLAGS] server ...` into `PROGRAM server [FLAGS] ...`. The entry point of MinIO's image takes the extra word.
pub(crate) fn translate(mut arguments: Vec<OsString>) -> Vec<OsString> {
    if arguments.get(1).is_some_and(|word| word == "minio") {
        arguments.remove(1);
    }
    let first = arguments.get(1).and_then(|word| word.to_str()?.split('=').next());
    if first.is_some_and(|flag| GLOBAL_FLAGS.contains(&flag))
        && let Some(flags) = arguments[1..].iter().position(|word| word == "server")
    {
        arguments[1..][..=flags].rotate_right(1);
    }
    arguments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_minios_forms_change() {
        let words = |line: &str| Vec::from_iter(line.split(' ').map(OsString::from));
        assert_eq!(translate(words("k minio -S certs server minio")), words("k server -S certs minio"));
        for line in ["k", "k server minio", "k --log info bucket create server"] {
            assert_eq!(translate(words(line)), words(line));
        }
    }
}
