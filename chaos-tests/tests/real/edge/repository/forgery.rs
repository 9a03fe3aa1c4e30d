//! Repositories with valid encryption and invalid content.

use aes::cipher::{BlockCipherEncrypt as _, KeyInit as _, KeyIvInit as _, StreamCipher as _};
use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use swarm_node::backup::sha256;
use swarm_repository::{Backend as _, Control, Repository};

use super::rig::{PASSWORD, Rig, listing, refused, same};

/// The key from the password is also the master key.
struct Forger<'a>(&'a Rig, [u8; 64]);

impl Forger<'_> {
    fn seal(&self, plain: &[u8]) -> Vec<u8> {
        let (key, nonce, mut data) = (&self.1, &[7; 16][..], plain.to_vec());
        ctr::Ctr128BE::<aes::Aes256Enc>::new_from_slices(&key[..32], nonce)
            .expect("valid")
            .apply_keystream(&mut data);
        let mut once = [&key[48..], nonce].concat();
        let cipher = aes::Aes128Enc::new_from_slice(&key[32..48]).expect("valid");
        cipher.encrypt_block((&mut once[16..]).try_into().expect("is a block"));
        let mac = poly1305::Poly1305::new_from_slice(&once).expect("valid");
        [nonce, &data, &mac.compute_unpadded(&data)].concat()
    }

    fn put(&self, dir: &str, bytes: Vec<u8>) -> Result<()> {
        Ok(self.0.target.write(&format!("forged/{dir}/{}", sha256(&bytes)), bytes.into())?)
    }

    fn tree(&self, nodes: &[Value]) -> Result<String> {
        let plain = json!({"nodes": nodes}).to_string().into_bytes();
        let length = u32::try_from(plain.len() + 32)?.to_le_bytes();
        let header = self.seal(&[&[1], &length[..], digest(&SHA256, &plain).as_ref()].concat());
        let pack = [self.seal(&plain), header, vec![69, 0, 0, 0]].concat();
        self.put(&format!("data/{:.2}", sha256(&pack)), pack).map(|()| sha256(&plain))
    }

    /// Restores a backup with these entries. `cost` is what the key file claims.
    fn restore(&self, cost: u64, nodes: &[Value]) -> Result<()> {
        self.0.sh("rm -rf out target/forged/keys target/forged/snapshots; mkdir out")?;
        let [encrypt, k, r] =
            [&self.1[..32], &self.1[32..48], &self.1[48..]].map(|it| STANDARD.encode(it));
        let data =
            self.seal(json!({"encrypt": encrypt, "mac": {"k": k, "r": r}}).to_string().as_bytes());
        self.put(
            "keys",
            json!({"N": cost, "r": 1, "p": 1, "salt": "", "data": STANDARD.encode(data)})
                .to_string()
                .into(),
        )?;
        let snapshot = json!({"time": "2020-01-01T00:00:00Z", "tree": self.tree(nodes)?});
        self.put("snapshots", self.seal(snapshot.to_string().as_bytes()))?;
        let repository =
            Repository::open(self.0.target.clone(), "forged", PASSWORD, Control::default())?;
        Ok(repository.restore(&repository.snapshots()?[0], "", &self.0.path("out"), 0.into())?)
    }
}

#[test]
fn a_hostile_repository_changes_nothing_outside_the_restored_directory() -> Result<()> {
    let (rig, mut key) = (Rig::new()?, [0; 64]);
    let cost = scrypt::Params::new(1, 1, 1).expect("valid");
    scrypt::scrypt(PASSWORD.as_bytes(), &[], &cost, &mut key).expect("valid");
    rig.random("file", 1)?;
    let (forger, before) = (Forger(&rig, key), rig.source()?);
    let node = |name: &str, kind: &str, mut more: Value| {
        let usual =
            json!({"name": name, "type": kind, "mode": 0o777, "uid": 7, "gid": 7, "mtime": ""});
        usual.as_object().into_iter().flatten().for_each(|(key, value)| more[key] = value.clone());
        more
    };
    let inner = json!({"subtree": forger.tree(&[node("new", "file", json!({}))])?});
    let absolute = rig.path("source/new").display().to_string();
    for name in ["..", ".", "", "../source/new", r"..\x2fsource\x2fnew", r"a\x00", r"a\", &absolute]
    {
        refused(forger.restore(2, &[node(name, "dir", inner.clone())]), "not a file name")?;
    }
    let link = |to: &str| node("a", "symlink", json!({"linktarget": to, "links": 2, "inode": 1}));
    for (to, kind) in [
        ("../source", "dir"),
        ("../source/file", "file"),
        ("../source/new", "file"),
        ("../source/new", "fifo"),
    ] {
        refused(forger.restore(2, &[link(to), node("a", kind, inner.clone())]), "File exists")?;
    }
    forger.restore(
        2,
        &[link("../source/file"), node("b", "file", json!({"links": 2, "inode": 1}))],
    )?;
    ensure!(rig.path("out/b").is_symlink() && listing(&rig.path("out"))?.len() == 3);
    refused(forger.restore(1 << 40, &[]), "key file is invalid")?;
    refused(forger.restore(2, &[json!(7)]), "directory is invalid")?;
    same(&rig.source()?, &before)
}
