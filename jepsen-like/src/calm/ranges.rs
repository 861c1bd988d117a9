//! Ranges of all forms, above all those that end and begin where blobs do.

use super::ask::Calm;
use super::object::Object;

/// What of an object a range names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SelectedBytes {
    /// From this byte to that one, both included.
    Bytes(u64, u64),
    /// It counts for nothing: the whole object is sent.
    Whole,
    /// 416.
    Nothing,
}

/// Ask for ranges of `object`, which stands.
pub(super) async fn work(calm: &mut Calm, object: &Object) {
    let length = object.bytes();
    let mut asked = ranges(length, &[calm.borders.blob_bytes, 2 * calm.borders.blob_bytes, 64 << 10]);
    for _ in 0..6 {
        if length > 0 {
            let first = calm.draws.below(length);
            let last = calm.draws.between(first, length - 1);
            asked.push((format!("bytes={first}-{last}"), SelectedBytes::Bytes(first, last)));
        }
    }
    for (text, named) in asked {
        let request = object.request("GET").header("range", &text);
        match named {
            SelectedBytes::Nothing => {
                let answer = calm.refused(request, 416, "InvalidRange").await;
                calm.same(&answer, "the range", answer.header("content-range"), &format!("bytes */{length}"));
            }
            SelectedBytes::Whole => {
                let answer = calm.good(request).await;
                calm.same(&answer, "the status", answer.status, 200);
                calm.describes(&answer, object);
                calm.holds(&answer, object.contents.clone());
            }
            SelectedBytes::Bytes(first, last) => {
                let answer = calm.good(request).await;
                calm.same(&answer, "the status", answer.status, 206);
                calm.same(&answer, "the range", answer.header("content-range"), &format!("bytes {first}-{last}/{length}"));
                calm.same(&answer, "the length", answer.header("content-length"), &(last - first + 1).to_string());
                calm.describes(&answer, object);
                calm.holds(&answer, object.slice(first, last - first + 1));
            }
        }
    }
    if length > 2 {
        let head = calm.good(object.request("HEAD").header("range", "bytes=1-2")).await;
        calm.same(
            &head,
            "the status, range and length",
            (head.status, head.header("content-range"), head.header("content-length")),
            (206, &format!("bytes 1-2/{length}"), "2"),
        );
        download(calm, object).await;
    }
}

/// As parallel downloaders do: ranges of one size, all of the same version.
async fn download(calm: &mut Calm, object: &Object) {
    let length = object.bytes();
    let step = length.div_ceil(calm.draws.between(2, 5));
    for first in (0..length).step_by(usize::try_from(step).expect("an object that is held")) {
        let last = (first + step - 1).min(length - 1);
        let request = object.request("GET").header("range", format!("bytes={first}-{last}")).header("if-match", &object.etag);
        let answer = calm.good(request).await;
        calm.holds(&answer, object.slice(first, last - first + 1));
    }
}

/// Ranges of an object of `length` bytes, and what each names. Around each border that lies in it: up to it, over it, from it on.
fn ranges(length: u64, borders: &[u64]) -> Vec<(String, SelectedBytes)> {
    let bytes =
        |first: u64, last: u64| if first < length { SelectedBytes::Bytes(first, last.min(length - 1)) } else { SelectedBytes::Nothing };
    let mut all = vec![
        ("bytes=0-0".to_owned(), bytes(0, 0)),
        ("bytes=0-".to_owned(), bytes(0, u64::MAX)),
        (format!("bytes=0-{length}"), bytes(0, length)),
        (format!("bytes={length}-"), SelectedBytes::Nothing),
        (format!("bytes={length}-{}", length + 7), SelectedBytes::Nothing),
        ("bytes=-0".to_owned(), SelectedBytes::Nothing),
        ("bytes=5-2".to_owned(), SelectedBytes::Whole),
        ("bytes=0-0,2-3".to_owned(), SelectedBytes::Whole),
        ("lines=1-2".to_owned(), SelectedBytes::Whole),
        (format!("bytes=-{}", length + 9), bytes(0, u64::MAX)),
        ("bytes=-1".to_owned(), bytes(length.saturating_sub(1), u64::MAX)),
        (format!("bytes={}-{}", length.saturating_sub(1), length.saturating_sub(1)), bytes(length.saturating_sub(1), u64::MAX)),
    ];
    for border in borders.iter().copied().filter(|border| (1..length).contains(border)) {
        for (first, last) in
            [(border - 1, border - 1), (border - 1, border), (border, border), (0, border - 1), (1, border + 1), (border, length - 1)]
        {
            all.push((format!("bytes={first}-{last}"), bytes(first, last)));
        }
        all.push((format!("bytes={border}-"), bytes(border, u64::MAX)));
        all.push((format!("bytes=-{border}"), bytes(length - border, u64::MAX)));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_name_bytes_of_the_object_and_no_others() {
        let of = |length: u64, text: &str| ranges(length, &[4]).into_iter().find(|(asked, _)| asked == text).unwrap().1;
        assert_eq!(of(10, "bytes=0-10"), SelectedBytes::Bytes(0, 9));
        assert_eq!(of(10, "bytes=3-4"), SelectedBytes::Bytes(3, 4));
        assert_eq!(of(10, "bytes=-4"), SelectedBytes::Bytes(6, 9));
        assert_eq!(of(10, "bytes=-1"), SelectedBytes::Bytes(9, 9));
        assert_eq!(of(10, "bytes=10-"), SelectedBytes::Nothing);
        assert!(ranges(0, &[4]).iter().all(|(_, named)| matches!(named, SelectedBytes::Nothing | SelectedBytes::Whole)));
    }
}
