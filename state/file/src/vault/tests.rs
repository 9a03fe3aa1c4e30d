//! Tests of small files in an encrypted directory.

use std::fs;

use super::*;

const SECRET: &[u8] = b"thirty-two bytes of a secret key";
type Reader = fn(&Path) -> io::Result<crate::Bytes>;
const FILES: [(&str, Form, Reader); 2] =
    [("text", Form::Text, read), ("bytes", Form::Binary, read_bytes)];

fn key(byte: u8) -> Key {
    Key::from_bytes([byte; 32])
}

fn directory(keys: Keys) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    install(dir.path(), keys);
    write(&dir.path().join("text"), SECRET).unwrap();
    write_bytes(&dir.path().join("bytes"), SECRET).unwrap();
    dir
}

fn refusal(result: io::Result<crate::Bytes>) -> Option<Locked> {
    result.unwrap_err().downcast().ok()
}

#[test]
fn files_survive_encryption_rotation_and_decryption_and_no_copy_stays() {
    let home = directory(Keys::plain());
    let dir = home.path();
    let before = FILES.map(|it| fs::read(dir.join(it.0)).unwrap());
    fs::write(dir.join("text.new"), SECRET).unwrap();
    for current in [Some(key(1)), Some(key(2)), None] {
        let older = Vec::from_iter(keys_of(dir).current);
        install(dir, Keys { current: current.clone(), older, accepts_plain: true });
        for (name, form, read) in FILES {
            assert_eq!(**read(&dir.join(name)).unwrap(), *SECRET);
            convert(&dir.join(name), form).unwrap();
        }
        install(dir, current.clone().map_or_else(Keys::plain, Keys::only));
        for (name, _, read) in FILES {
            assert_eq!(**read(&dir.join(name)).unwrap(), *SECRET);
            let shows = fs::read(dir.join(name)).unwrap().windows(32).any(|it| it == SECRET);
            assert_eq!(shows, current.is_none());
        }
        assert_eq!(dir.read_dir().unwrap().count(), 2 + usize::from(current.is_none()));
    }
    assert_eq!(FILES.map(|it| fs::read(dir.join(it.0)).unwrap()), before);
}

#[test]
fn one_flipped_bit_is_corrected_and_more_are_damage_but_never_a_wrong_key() {
    let dir = directory(Keys::only(key(1)));
    for (name, _, read) in FILES {
        let path = dir.path().join(name);
        let whole = fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut stored = whole.clone();
            stored[at] ^= 1 << (at % 8);
            fs::write(&path, &stored).unwrap();
            assert_eq!(**read(&path).unwrap(), *SECRET, "{name} {at}");
            stored[(at + 1) % whole.len()] ^= 0x40;
            fs::write(&path, &stored).unwrap();
            assert_eq!(read(&path).unwrap_err().kind(), io::ErrorKind::InvalidData, "{name} {at}");
        }
    }
}

#[test]
fn a_missing_key_another_key_and_a_planted_file_are_not_damage() {
    let (encrypted, plain) = (directory(Keys::only(key(1))), directory(Keys::plain()));
    install(plain.path(), Keys::only(key(1)));
    for (name, _, read) in FILES {
        assert_eq!(refusal(read(&plain.path().join(name))), Some(Locked::Plain));
        let path = encrypted.path().join(name);
        install(encrypted.path(), Keys::only(key(2)));
        assert_eq!(refusal(read(&path)), Some(Locked::OtherKey));
        forget(encrypted.path());
        assert_eq!(refusal(read(&path)), Some(Locked::NoKey));
        assert!(Locked::is_in(&write(&path, SECRET).unwrap_err()));
    }
}

#[test]
fn a_file_opens_by_any_path_but_only_under_its_own_name() {
    let (dir, other) = (directory(Keys::only(key(1))), tempfile::tempdir().unwrap());
    std::os::unix::fs::symlink(dir.path(), other.path().join("link")).unwrap();
    assert_eq!(**read(&other.path().join("link/text")).unwrap(), *SECRET);
    fs::rename(dir.path().join("bytes"), dir.path().join("text")).unwrap();
    assert_eq!(read(&dir.path().join("text")).unwrap_err().kind(), io::ErrorKind::InvalidData);
}

#[test]
fn equal_records_never_look_equal() {
    let cipher = Keys::only(key(1)).new_cipher(b"test");
    assert_ne!(cipher.seal_labelled(&[], SECRET), cipher.seal_labelled(&[], SECRET));
    assert_ne!(cipher.label(), Keys::only(key(1)).new_cipher(b"test").label());
}

/// The bytes were computed with OpenSSL, from the description of the format.
#[test]
fn the_format_never_changes() {
    let stored = b"swarm encrypted 1\n\x26\xa1\xa5\xa3\x94\xdd\x48\x200123456789twelve bytes\
        \x0c\x58\xd4\x37\x78\x9c\x5c\xc3\x1b\x88\x3d\x1c\x2e\x0c\x5f\xa8\x01\xed\x97";
    assert_eq!(**Keys::only(key(1)).open("file text", stored).unwrap(), *b"abc");
}
