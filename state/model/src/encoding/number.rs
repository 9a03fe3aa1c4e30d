//! Numbers of variable width. A number below 251 takes one byte. A larger number is written as a byte that gives
//! its width, followed by the number in little-endian order.

use super::Error;

const TWO: u8 = 251;
const FOUR: u8 = 252;
const EIGHT: u8 = 253;
const SIXTEEN: u8 = 254;

/// Appends an unsigned number.
pub(super) fn put(to: &mut Vec<u8>, value: u128) {
    if let Ok(value @ 0..TWO) = u8::try_from(value) {
        to.push(value);
    } else if let Ok(value) = u16::try_from(value) {
        to.push(TWO);
        to.extend(value.to_le_bytes());
    } else if let Ok(value) = u32::try_from(value) {
        to.push(FOUR);
        to.extend(value.to_le_bytes());
    } else if let Ok(value) = u64::try_from(value) {
        to.push(EIGHT);
        to.extend(value.to_le_bytes());
    } else {
        to.push(SIXTEEN);
        to.extend(value.to_le_bytes());
    }
}

/// Appends a signed number in zigzag encoding, so that numbers near zero take few bytes.
pub(super) fn put_signed(to: &mut Vec<u8>, value: i128) {
    let twice = value.unsigned_abs().wrapping_mul(2);
    put(to, if value < 0 { twice.wrapping_sub(1) } else { twice });
}

/// Takes `length` bytes from the front.
pub(super) fn split<'a>(from: &mut &'a [u8], length: usize) -> Result<&'a [u8], Error> {
    let (taken, rest) = from.split_at_checked(length).ok_or(Error::TooShort)?;
    *from = rest;
    Ok(taken)
}

/// Takes `N` bytes from the front.
pub(super) fn array<const N: usize>(from: &mut &[u8]) -> Result<[u8; N], Error> {
    let (taken, rest) = from.split_first_chunk().ok_or(Error::TooShort)?;
    *from = rest;
    Ok(*taken)
}

/// Takes an unsigned number.
pub(super) fn take(from: &mut &[u8]) -> Result<u128, Error> {
    let [first] = array(from)?;
    Ok(match first {
        0..TWO => first.into(),
        TWO => u16::from_le_bytes(array(from)?).into(),
        FOUR => u32::from_le_bytes(array(from)?).into(),
        EIGHT => u64::from_le_bytes(array(from)?).into(),
        SIXTEEN => u128::from_le_bytes(array(from)?),
        _ => return Err(Error::invalid(format!("no number begins with the byte {first}"))),
    })
}

/// Takes a signed number.
pub(super) fn take_signed(from: &mut &[u8]) -> Result<i128, Error> {
    let twice = take(from)?;
    let half =
        i128::try_from(twice / 2).map_err(|_half| Error::invalid("a number is too large"))?;
    Ok(if twice % 2 == 0 { half } else { -half - 1 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn numbers_use_the_fewest_bytes() {
        let written = |value| {
            let mut bytes = Vec::new();
            put(&mut bytes, value);
            bytes
        };
        assert_eq!(written(250), [250]);
        assert_eq!(written(251), [251, 251, 0]);
        assert_eq!(written(65_536), [252, 0, 0, 1, 0]);
        assert_eq!(written(1 << 32), [253, 0, 0, 0, 0, 1, 0, 0, 0]);
        assert_eq!(written(1 << 64), [&[254][..], &[0; 8], &[1], &[0; 7]].concat());
        let signed = |value| {
            let mut bytes = Vec::new();
            put_signed(&mut bytes, value);
            bytes
        };
        assert_eq!([signed(0), signed(-1), signed(1), signed(-2)].concat(), [0, 1, 2, 3]);
    }

    proptest! {
        #[test]
        fn numbers_read_back(value: u128, signed: i128, shift in 0..128u32) {
            let (value, signed) = (value >> shift, signed >> shift);
            let mut bytes = Vec::new();
            put(&mut bytes, value);
            put_signed(&mut bytes, signed);
            put_signed(&mut bytes, i128::MIN);
            let mut rest = &bytes[..];
            prop_assert_eq!(take(&mut rest), Ok(value));
            prop_assert_eq!(take_signed(&mut rest), Ok(signed));
            prop_assert_eq!(take_signed(&mut rest), Ok(i128::MIN));
            prop_assert!(rest.is_empty());
        }
    }
}
