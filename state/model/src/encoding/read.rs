//! Reads values in any format. The generic functions exist for hundreds of types, so they do little.

use serde::Deserializer;
use serde::de::value::{StrDeserializer, U32Deserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::known::{self, Names, Owner};
use super::number::{array, split, take, take_signed};
use super::type_names::is_declaration;
use super::{Error, Format, defaults};

/// A struct whose fields are all omitted takes one byte of input, but may take hundreds of bytes in memory. The
/// reader therefore limits the number of such structs. Up to this many are always accepted.
const EMPTY_MIN: usize = 4096;
/// Beyond [`EMPTY_MIN`], the reader accepts one more such struct per `EMPTY_COST` bytes of input.
const EMPTY_COST: usize = 16;

/// Reads a value. Also returns the number of bytes that remain after the value.
pub(super) fn read<T: DeserializeOwned>(format: Format, bytes: &[u8]) -> Result<(T, usize), Error> {
    let empty = EMPTY_MIN + bytes.len() / EMPTY_COST;
    let mut reader = Reader { bytes, format, named: false, empty };
    let value = T::deserialize(&mut reader)?;
    Ok((value, reader.bytes.len()))
}

struct Reader<'de> {
    bytes: &'de [u8],
    format: Format,
    /// Whether the reader is inside a declaration, which is a `TaskTemplate` or a struct whose name ends with
    /// `Spec`. There, fields and variants are written by name instead of by position.
    named: bool,
    /// How many more structs without any written field are accepted.
    empty: usize,
}

impl<'de> Reader<'de> {
    fn number<T: TryFrom<u128>>(&mut self) -> Result<T, Error> {
        T::try_from(take(&mut self.bytes)?)
            .map_err(|_range| Error::invalid("a number is too large"))
    }

    fn signed<T: TryFrom<i128>>(&mut self) -> Result<T, Error> {
        let number = take_signed(&mut self.bytes)?;
        T::try_from(number).map_err(|_range| Error::invalid("a number is out of range"))
    }

    /// Reads a count of elements or bytes. Every element takes at least one byte, so a count that exceeds the
    /// remaining input is refused.
    fn length(&mut self) -> Result<usize, Error> {
        let length = self.number()?;
        if length <= self.bytes.len() { Ok(length) } else { Err(Error::TooShort) }
    }

    fn take_bytes(&mut self) -> Result<&'de [u8], Error> {
        let length = self.length()?;
        split(&mut self.bytes, length)
    }

    fn text(&mut self) -> Result<&'de str, Error> {
        str::from_utf8(self.take_bytes()?).map_err(|error| Error::invalid(error.to_string()))
    }

    fn flag(&mut self) -> Result<bool, Error> {
        match array(&mut self.bytes)? {
            [0] => Ok(false),
            [1] => Ok(true),
            [byte] => Err(Error::invalid(format!("the byte {byte} is not a boolean"))),
        }
    }

    fn char(&mut self) -> Result<char, Error> {
        let width = match self.bytes.first() {
            Some(0..0x80) => 1,
            Some(0x80..0xe0) => 2,
            Some(0xe0..0xf0) => 3,
            Some(_) => 4,
            None => return Err(Error::TooShort),
        };
        let text = str::from_utf8(split(&mut self.bytes, width)?);
        let first = text.ok().and_then(|text| text.chars().next());
        first.ok_or_else(|| Error::invalid("a character is not valid UTF-8"))
    }

    /// Returns `None` if the fields are written by name.
    fn begin_struct(&mut self, owner: Owner, fields: usize) -> Result<Option<Known>, Error> {
        if self.format < Format::Third {
            return Ok(Some(Known::Listed(known::fields(owner))));
        }
        self.named |= is_declaration(owner.0);
        if self.named {
            return Ok(None);
        }
        let count = self.number()?;
        if count > fields {
            return Err(Error::unknown(owner.0, &format!("field number {count}")));
        }
        Ok(Some(Known::First(count)))
    }

    fn variant(
        &mut self,
        name: &'static str,
        variants: &'static [&'static str],
    ) -> Result<Chosen<'_, 'de>, Error> {
        let mut bare = false;
        let at = if self.named {
            let text = self.text()?;
            bare = text.is_empty();
            let at = variants.iter().position(|variant| bare || *variant == text);
            at.ok_or_else(|| Error::unknown(name, text))?
        } else {
            self.number()?
        };
        let Some(variant) = variants.get(at) else {
            return Err(Error::unknown(name, &format!("variant number {at}")));
        };
        Ok(Chosen { reader: self, owner: (name, variant), at, bare })
    }

    fn fields<V: Visitor<'de>>(
        &mut self,
        owner: Owner,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let outer = self.named;
        let Some(known) = self.begin_struct(owner, fields.len())? else {
            let seen = vec![false; fields.len()];
            let value =
                visitor.visit_map(Pairs { reader: self, owner, fields, seen, at: 0, ended: false });
            self.named = outer;
            return value;
        };
        visitor.visit_seq(Positions {
            reader: self,
            owner,
            fields: fields.iter().enumerate(),
            known,
        })
    }
}

/// Reads a field of `owner`: from `written`, or else its default. With one call of the seed, a release build has
/// one copy of the field's code.
fn read_field<'de, S: DeserializeSeed<'de>>(
    written: Option<&mut Reader<'de>>,
    (owner, field): (Owner, &'static str),
    seed: S,
) -> Result<S::Value, Error> {
    let (is_written, mut default) = (written.is_some(), None);
    let reader = written.unwrap_or_else(|| default.insert(default_of(owner, field)));
    seed.deserialize(reader)
        .map_err(|error| if is_written { error } else { lacking(owner, field, &error) })
}

fn default_of<'de>(owner: Owner, field: &'static str) -> Reader<'de> {
    Reader { bytes: defaults::encoded(owner, field), format: Format::NEWEST, named: true, empty: 1 }
}

fn lacking(owner: Owner, field: &str, error: &Error) -> Error {
    Error::invalid(format!("{} lacks the field {field}: {error}", owner.0))
}

macro_rules! values {
    ($($method:ident $visit:ident($read:expr))*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            let read: fn(&mut Reader<'de>) -> Result<_, Error> = $read;
            visitor.$visit(read(self)?)
        }
    )*};
}

macro_rules! self_describing_only {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, Error> {
            Err(Error::invalid("the format does not contain the types of values"))
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    values! {
        deserialize_bool visit_bool(Reader::flag)
        deserialize_u8 visit_u8(|from| array(&mut from.bytes).map(u8::from_le_bytes))
        deserialize_u16 visit_u16(Reader::number)
        deserialize_u32 visit_u32(Reader::number)
        deserialize_u64 visit_u64(Reader::number)
        deserialize_u128 visit_u128(Reader::number)
        deserialize_i8 visit_i8(|from| array(&mut from.bytes).map(i8::from_le_bytes))
        deserialize_i16 visit_i16(Reader::signed)
        deserialize_i32 visit_i32(Reader::signed)
        deserialize_i64 visit_i64(Reader::signed)
        deserialize_i128 visit_i128(Reader::signed)
        deserialize_f32 visit_f32(|from| array(&mut from.bytes).map(f32::from_le_bytes))
        deserialize_f64 visit_f64(|from| array(&mut from.bytes).map(f64::from_le_bytes))
        deserialize_char visit_char(Reader::char)
        deserialize_str visit_borrowed_str(Reader::text)
        deserialize_string visit_borrowed_str(Reader::text)
        deserialize_bytes visit_borrowed_bytes(Reader::take_bytes)
        deserialize_byte_buf visit_borrowed_bytes(Reader::take_bytes)
    }

    self_describing_only! { deserialize_any deserialize_ignored_any deserialize_identifier }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.flag()? { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let left = self.length()?;
        visitor.visit_seq(Elements { reader: self, left })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let left = self.length()?;
        visitor.visit_map(Elements { reader: self, left })
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        left: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Elements { reader: self, left })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        left: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Elements { reader: self, left })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields((name, ""), fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(self.variant(name, variants)?)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Elements of a list, a tuple or a map.
struct Elements<'r, 'de> {
    reader: &'r mut Reader<'de>,
    left: usize,
}

impl<'de> SeqAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// Which of a struct's fields the bytes contain.
enum Known {
    /// The fields that exist in the format being read; `None` means all fields.
    Listed(Option<&'static Names>),
    /// Only the struct's first fields. The value says how many.
    First(usize),
}

/// Reads the fields of a struct by position. Missing fields get their defaults.
struct Positions<'r, 'de> {
    reader: &'r mut Reader<'de>,
    owner: Owner,
    fields: std::iter::Enumerate<std::slice::Iter<'static, &'static str>>,
    known: Known,
}

impl Positions<'_, '_> {
    /// The next field, and whether it was written.
    fn next_field(&mut self) -> Option<(&'static str, bool)> {
        let (at, field) = self.fields.next()?;
        let is_there = match self.known {
            Known::Listed(names) => {
                names.is_none_or(|names| names.since(field) <= self.reader.format)
            }
            Known::First(count) => at < count,
        };
        Some((*field, is_there))
    }
}

impl<'de> SeqAccess<'de> for Positions<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some((field, is_there)) = self.next_field() else { return Ok(None) };
        read_field(is_there.then_some(&mut *self.reader), (self.owner, field), seed).map(Some)
    }
}

/// Reads the written fields by name, in any order, and then supplies defaults for the omitted fields.
struct Pairs<'r, 'de> {
    reader: &'r mut Reader<'de>,
    owner: Owner,
    fields: &'static [&'static str],
    seen: Vec<bool>,
    /// The field whose value is next.
    at: usize,
    ended: bool,
}

impl Pairs<'_, '_> {
    fn next_name(&mut self) -> Result<Option<&'static str>, Error> {
        let mut next = if self.ended { None } else { self.next_written()? };
        if next.is_none() {
            if !self.ended {
                self.end()?;
            }
            next = self.seen.iter().position(|seen| !seen);
        }
        let Some(at) = next else { return Ok(None) };
        (self.at, self.seen[at]) = (at, true);
        Ok(Some(self.fields[at]))
    }

    fn next_written(&mut self) -> Result<Option<usize>, Error> {
        let text = self.reader.text()?;
        if text.is_empty() {
            return Ok(None);
        }
        let at = self.fields.iter().position(|field| *field == text);
        let at = at.ok_or_else(|| Error::unknown(self.owner.0, text))?;
        if self.seen[at] {
            return Err(Error::invalid(format!("{} has the field {text} twice", self.owner.0)));
        }
        Ok(Some(at))
    }

    fn end(&mut self) -> Result<(), Error> {
        self.ended = true;
        if !self.seen.contains(&true) {
            let left = self.reader.empty.checked_sub(1);
            let many = || Error::invalid(format!("too many {} have no fields", self.owner.0));
            self.reader.empty = left.ok_or_else(many)?;
        }
        Ok(())
    }
}

impl<'de> MapAccess<'de> for Pairs<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some(name) = self.next_name()? else { return Ok(None) };
        let name: StrDeserializer<'_, Error> = name.into_deserializer();
        seed.deserialize(name).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        read_field(
            (!self.ended).then_some(&mut *self.reader),
            (self.owner, self.fields[self.at]),
            seed,
        )
    }
}

/// A variant and its content.
struct Chosen<'r, 'de> {
    reader: &'r mut Reader<'de>,
    owner: Owner,
    at: usize,
    /// Whether the variant was written with an empty name. An empty name stands for the enum's first variant, and
    /// is only valid if that variant has no content.
    bare: bool,
}

impl Chosen<'_, '_> {
    fn expect_name(&self) -> Result<(), Error> {
        if self.bare {
            Err(Error::invalid(format!("{} has no variant name", self.owner.0)))
        } else {
            Ok(())
        }
    }
}

impl<'de> EnumAccess<'de> for Chosen<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let at = u32::try_from(self.at).map_err(|_range| Error::TooShort)?;
        let at: U32Deserializer<Error> = at.into_deserializer();
        Ok((seed.deserialize(at)?, self))
    }
}

impl<'de> VariantAccess<'de> for Chosen<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        self.expect_name()?;
        seed.deserialize(self.reader)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.expect_name()?;
        self.reader.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.expect_name()?;
        self.reader.fields(self.owner, fields, visitor)
    }
}
