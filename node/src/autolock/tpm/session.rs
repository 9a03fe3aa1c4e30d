//! A salted session, which encrypts the secret on the wires between processor and TPM. The formulas are those of
//! TPM 2.0 Library, part 1: `KDFa`, `KDFe`, the session's HMAC, and the encryption of parameters.

use aes::Aes128;
use aes::cipher::{BlockCipherEncrypt as _, KeyInit as _};
use ring::agreement::{ECDH_P256, EphemeralPrivateKey, UnparsedPublicKey, agree_ephemeral};
use ring::hmac;
use ring::rand::SystemRandom;
use zeroize::Zeroizing;

use super::device::Device;
use super::error::Error;
use super::wire::{AES_128_CFB, Reader, SHA_256, hash, joined, sized};

const START_AUTH_SESSION: u32 = 0x176;
const NO_HANDLE: u32 = 0x4000_0007;
/// The attribute that keeps a session until it is flushed.
const CONTINUE: u8 = 1;
/// The counter of a key derivation that needs one round.
const FIRST: &[u8] = &[0, 0, 0, 1];

/// An object that is loaded in the TPM.
pub(super) struct Object {
    pub(super) handle: u32,
    /// Its `TPMT_PUBLIC`.
    pub(super) public: Vec<u8>,
}

impl Object {
    pub(super) fn name(&self) -> Vec<u8> {
        joined(&[SHA_256, &hash(&[&self.public])])
    }
}

/// `TPM_SE`.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Hmac = 0,
    Policy = 1,
}

/// Which message has the secret as its first parameter. The values are the session's attributes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Secret {
    InCommand = 0x20,
    InResponse = 0x40,
}

/// A session for one command.
pub(super) struct Session {
    pub(super) handle: u32,
    key: hmac::Key,
    /// The TPM's nonce.
    nonce: Vec<u8>,
}

impl Session {
    /// Starts a session whose key only the owner of `primary` can compute. `point` is that key's `TPMS_ECC_POINT`.
    pub(super) fn start(
        device: &mut Device,
        primary: u32,
        point: &[u8],
        kind: Kind,
    ) -> Result<Self, Error> {
        let (salt, own_point) = salt(point).ok_or(Error::Malformed)?;
        let own = nonce();
        let parameters =
            joined(&[&sized(&[&own]), &own_point, &[kind as u8], AES_128_CFB, SHA_256]);
        let answer = device.call(START_AUTH_SESSION, &[primary, NO_HANDLE], &[], &parameters)?;
        let mut answer = Reader(&answer);
        let (handle, nonce) = (device.adopt(&mut answer)?, answer.sized()?.to_vec());
        let key = derive(&salt, b"ATH\0", &nonce, &own);
        Ok(Self { handle, key: hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()), nonce })
    }

    /// Sends a command about `object`, and returns the parameters of the response.
    pub(super) fn call(
        self,
        device: &mut Device,
        command: u32,
        object: &Object,
        mut parameters: Vec<u8>,
        secret: Secret,
    ) -> Result<Zeroizing<Vec<u8>>, Error> {
        let (own, attributes, code) = (nonce(), [secret as u8 | CONTINUE], command.to_be_bytes());
        if secret == Secret::InCommand {
            self.cipher(&mut parameters, &own, &self.nonce, secret)?;
        }
        let digest = hash(&[&code, &object.name(), &parameters]);
        let proof = hmac::sign(&self.key, &joined(&[&digest, &own, &self.nonce, &attributes]));
        let (handle, proof) = (self.handle.to_be_bytes(), sized(&[proof.as_ref()]));
        let authorization = joined(&[&handle, &sized(&[&own]), &attributes, &proof]);
        let answer = device.call(command, &[object.handle], &authorization, &parameters)?;
        let [parameters, nonce, attributes, proof] = authorized(&answer)?;
        let signed = joined(&[&hash(&[&[0; 4], &code, parameters]), nonce, &own, attributes]);
        hmac::verify(&self.key, &signed, proof).or(Err(Error::Malformed))?;
        let mut parameters = Zeroizing::new(parameters.to_vec());
        if secret == Secret::InResponse {
            self.cipher(&mut parameters, nonce, &own, secret)?;
        }
        Ok(parameters)
    }

    /// Encrypts the first parameter of a command, or decrypts that of a response.
    fn cipher(
        &self,
        parameters: &mut [u8],
        newer: &[u8],
        older: &[u8],
        secret: Secret,
    ) -> Result<(), Error> {
        let size = Reader(parameters).sized()?.len();
        let derived = derive(&self.key, b"CFB\0", newer, older);
        let (key, start) = derived.as_ref().split_at(16);
        let aes = Aes128::new_from_slice(key).expect("the key has 16 bytes");
        let mut feedback: aes::Block = start.iter().copied().collect();
        for block in parameters[2..2 + size].chunks_mut(16) {
            aes.encrypt_block(&mut feedback);
            for (byte, mask) in block.iter_mut().zip(feedback.iter_mut()) {
                let before = *byte;
                *byte ^= *mask;
                *mask = if secret == Secret::InCommand { *byte } else { before };
            }
        }
        Ok(())
    }
}

/// The parameters, nonce, attributes and HMAC of a response.
pub(super) fn authorized(answer: &[u8]) -> Result<[&[u8]; 4], Error> {
    let mut answer = Reader(answer);
    let size = answer.number()? as usize;
    Ok([answer.take(size)?, answer.sized()?, answer.take(1)?, answer.sized()?])
}

/// A new salt, and the point from which the TPM computes it.
fn salt(point: &[u8]) -> Option<(hmac::Key, Vec<u8>)> {
    let mut point = Reader(point);
    let (x, y) = (point.sized().ok()?, point.sized().ok()?);
    let zeros = [0; 32];
    let theirs = joined(&[&[4], zeros.get(x.len()..)?, x, zeros.get(y.len()..)?, y]);
    let private = EphemeralPrivateKey::generate(&ECDH_P256, &SystemRandom::new()).ok()?;
    let public = private.compute_public_key().ok()?;
    let (own_x, own_y) = public.as_ref()[1..].split_at(32);
    let salt = agree_ephemeral(private, &UnparsedPublicKey::new(&ECDH_P256, theirs), |shared| {
        let salt = Zeroizing::new(hash(&[FIRST, shared, b"SECRET\0", own_x, x]));
        hmac::Key::new(hmac::HMAC_SHA256, &salt)
    });
    Some((salt.ok()?, sized(&[&sized(&[own_x]), &sized(&[own_y])])))
}

/// `KDFa` for 256 bits.
fn derive(key: &hmac::Key, label: &[u8], newer: &[u8], older: &[u8]) -> hmac::Tag {
    hmac::sign(key, &joined(&[FIRST, label, newer, older, &256_u32.to_be_bytes()]))
}

fn nonce() -> [u8; 32] {
    ring::rand::generate(&SystemRandom::new()).expect("the kernel has randomness").expose()
}
