//! A restore writes nothing outside its target, whatever the trees contain.

use std::fs;
use std::path::Path;

use aes256ctr_poly1305aes::aead::Aead;
use aes256ctr_poly1305aes::{Aes256CtrPoly1305Aes, Key, Nonce};
use anyhow::Result;
use repository::ErrorKind;
use rustic_core::Id;
use rustic_core::repofile::KeyFile;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::support::*;

/// Writes trees and snapshots with any content.
struct Writer<'a> {
    root: &'a Path,
    cipher: Aes256CtrPoly1305Aes,
}

fn hex(content: &[u8]) -> String {
    Id::new(Sha256::digest(content).into()).to_hex().to_string()
}

impl Writer<'_> {
    fn file(&self, folder: &str, content: &Value) -> Result<String> {
        let (nonce, plain) = (random(16), content.to_string());
        let sealed = self
            .cipher
            .encrypt(Nonce::from_slice(&nonce), plain.as_bytes());
        let content = [nonce, sealed.expect("short")].concat();
        let id = hex(&content);
        let folder = self.root.join(folder.replace("XX", &id[..2]));
        fs::create_dir_all(&folder)?;
        fs::write(folder.join(&id), content)?;
        Ok(id)
    }

    fn tree(&self, nodes: Value) -> Result<String> {
        let tree = json!({"nodes": nodes});
        let (id, length) = (
            hex(tree.to_string().as_bytes()),
            tree.to_string().len() + 32,
        );
        let blob = json!({"id": id, "type": "tree", "offset": 0, "length": length});
        let pack = json!({"id": self.file("data/XX", &tree)?, "blobs": [blob]});
        self.file("index", &json!({"packs": [pack]}))?;
        Ok(id)
    }

    fn snapshot(&self, nodes: Value) -> Result<String> {
        let snapshot =
            json!({"time": "2026-01-01T00:00:00Z", "paths": ["/"], "tree": self.tree(nodes)?});
        self.file("snapshots", &snapshot)
    }
}

#[test]
fn names_and_links_cannot_lead_out_of_the_target() -> Result<()> {
    let fixture = Fixture::new(None)?;
    let key: KeyFile = serde_json::from_slice(&fs::read(&fixture.files("keys")[0])?)?;
    let (encrypt, k, r) = key.key_from_password(&PASSPHRASE)?.to_keys();
    let writer = Writer {
        root: &fixture.stored,
        cipher: Aes256CtrPoly1305Aes::new(Key::from_slice(&[encrypt, k, r].concat())),
    };
    let outside = describe(&fixture.source)?;
    let file = |name| json!({"name": name, "type": "file", "mode": 0o666, "content": []});
    let link = |name, to| json!({"name": name, "type": "symlink", "linktarget": to});
    let inner = writer.tree(json!([file("file")]))?;
    let folder = |name| json!({"name": name, "type": "dir", "mode": 0o777, "subtree": inner});

    for node in [file("../source/file"), file("..\\x2fsource"), folder("..")] {
        let result = fixture.restore(&writer.snapshot(json!([node]))?, "/");
        assert_fails(result, ErrorKind::Damaged, "invalid name");
    }
    let twice = [
        link("a", "../source"),
        folder("a"),
        link("b", "../source/file"),
        file("b"),
    ];
    let target = fixture.restore(&writer.snapshot(json!(twice))?, "/")?;
    assert!(target.join("a/file").exists());
    assert_eq!(describe(&fixture.source)?, outside);
    Ok(())
}
