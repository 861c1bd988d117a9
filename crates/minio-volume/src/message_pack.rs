//! [`Unpacker`] reads MessagePack values from the front of a slice.
//!
//! Always holds: it allocates nothing and does not recurse, so no length or depth in the input can exhaust memory or the stack.

use crate::error::Error;
use rmp::{Marker, decode};

const MALFORMED: Error = Error::Damaged("its MessagePack is malformed");
/// The extension type of a time: 64 bits of seconds and 32 of nanoseconds, both big endian.
const TIME_TYPE: i8 = 5;

pub(crate) struct Unpacker<'a>(&'a [u8]);

impl<'a> Unpacker<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Unpacker<'a> {
        Unpacker(bytes)
    }

    pub(crate) fn rest(&self) -> &'a [u8] {
        self.0
    }

    pub(crate) fn integer<T: TryFrom<i128>>(&mut self) -> Result<T, Error> {
        let number: i128 = decode::read_int(&mut self.0).map_err(|_| MALFORMED)?;
        T::try_from(number).map_err(|_| Error::Damaged("a number is out of range"))
    }

    pub(crate) fn boolean(&mut self) -> Result<bool, Error> {
        decode::read_bool(&mut self.0).map_err(|_| MALFORMED)
    }

    /// Milliseconds since 1970, or `None` for an earlier time, which MinIO writes for "never".
    pub(crate) fn time_ms(&mut self) -> Result<Option<u64>, Error> {
        let extension = decode::read_ext_meta(&mut self.0).map_err(|_| MALFORMED)?;
        let (seconds, nanoseconds) = self.take(extension.size as usize)?.split_first_chunk().ok_or(MALFORMED)?;
        let nanoseconds = nanoseconds.try_into().ok().filter(|_| extension.typeid == TIME_TYPE).ok_or(MALFORMED)?;
        let seconds = u64::try_from(i64::from_be_bytes(*seconds)).ok();
        Ok(seconds.and_then(|seconds| seconds.checked_mul(1000)?.checked_add(u64::from(u32::from_be_bytes(nanoseconds)) / 1_000_000)))
    }

    /// A text or a byte string. Nil counts as empty, here and for arrays and maps.
    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], Error> {
        let length = self.bytes_header()?;
        self.take(length)
    }

    /// Only the length of a text or a byte string, which may exceed the slice.
    pub(crate) fn bytes_header(&mut self) -> Result<usize, Error> {
        let length = match self.peek()? {
            Marker::Null => return self.take(1).map(|_| 0),
            Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => decode::read_bin_len(&mut self.0),
            _ => decode::read_str_len(&mut self.0),
        };
        Ok(length.map_err(|_| MALFORMED)? as usize)
    }

    /// The number of elements that follow. The input only claims it: never reserve memory by it.
    pub(crate) fn array(&mut self) -> Result<usize, Error> {
        if self.skip_nil() { Ok(0) } else { Ok(decode::read_array_len(&mut self.0).map_err(|_| MALFORMED)? as usize) }
    }

    /// The number of pairs that follow, as for [`Self::array`].
    pub(crate) fn map(&mut self) -> Result<usize, Error> {
        if self.skip_nil() { Ok(0) } else { Ok(decode::read_map_len(&mut self.0).map_err(|_| MALFORMED)? as usize) }
    }

    /// Skips the next value if it is nil.
    pub(crate) fn skip_nil(&mut self) -> bool {
        self.peek() == Ok(Marker::Null) && self.take(1).is_ok()
    }

    /// Skips one value with all that it contains.
    pub(crate) fn skip(&mut self) -> Result<(), Error> {
        let mut values_left = 1_u64;
        while values_left > 0 {
            let inner = match self.peek()? {
                Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => self.array()? as u64,
                Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => 2 * self.map()? as u64,
                scalar => self.skip_scalar(scalar).map(|()| 0)?,
            };
            values_left = (values_left - 1).saturating_add(inner);
        }
        Ok(())
    }

    fn skip_scalar(&mut self, marker: Marker) -> Result<(), Error> {
        let bytes = match marker {
            Marker::Null | Marker::True | Marker::False => 1,
            Marker::F32 => 5,
            Marker::F64 => 9,
            Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => self.bytes_header()?,
            Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => self.bytes_header()?,
            Marker::Ext8 | Marker::Ext16 | Marker::Ext32 => self.extension_header()?,
            Marker::FixExt1 | Marker::FixExt2 | Marker::FixExt4 | Marker::FixExt8 | Marker::FixExt16 => self.extension_header()?,
            _ => return self.integer::<i128>().map(drop),
        };
        self.take(bytes).map(drop)
    }

    fn extension_header(&mut self) -> Result<usize, Error> {
        Ok(decode::read_ext_meta(&mut self.0).map_err(|_| MALFORMED)?.size as usize)
    }

    fn peek(&self) -> Result<Marker, Error> {
        self.0.first().map(|byte| Marker::from_u8(*byte)).ok_or(MALFORMED)
    }

    fn take(&mut self, bytes: usize) -> Result<&'a [u8], Error> {
        self.0.split_off(..bytes).ok_or(MALFORMED)
    }
}
