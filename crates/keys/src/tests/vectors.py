"""Prints vectors.txt: a second implementation of docs/internals/formats/encryption.md, on the package `cryptography` (OpenSSL)."""

import hashlib
import hmac

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

CHUNK = 65520


def derive(key, *fields):
    return hmac.digest(key, b"".join(len(field).to_bytes(8, "big") + field for field in fields), "sha256")


def encrypt(key, plain):
    chunks = [plain[at : at + CHUNK] for at in range(0, len(plain), CHUNK)]
    nonces = [(i | (i == len(chunks) - 1) << 95).to_bytes(12, "big") for i in range(len(chunks))]
    return b"".join(AESGCM(key).encrypt(nonce, chunk, None) for nonce, chunk in zip(nonces, chunks))


def wrap(under, key, *fields):
    return salt + encrypt(derive(under, *fields, salt), key)


def text(value):
    return bytes([len(value)]) + value


def etag(key):
    return derive(derive(key, b"keepstone etag 1", b"bucket", b"key"), hashlib.md5(plain).hexdigest().encode())[:16]


master, customer, object_key, salt = b"\1" * 32, b"\2" * 32, b"\3" * 32, b"\4" * 16
plain = bytes(i % 251 for i in range(2 * CHUNK + 5))
store = hmac.digest(b"secret", b"keepstone key ring 1" + (7).to_bytes(16, "big"), "sha256")
stored_master = text(b"s3") + derive(store, b"keepstone fingerprint 1")[:8] + wrap(store, master, b"keepstone master 1", b"s3")
kms_form = b"\1" + stored_master + b"\1" + text(b"a") + text(b"b") + b"\1"
vectors = {
    "s3": b"\0" + stored_master + wrap(master, object_key, b"keepstone wrap 1", b"s3", b"bucket", b"key"),
    "kms": kms_form + wrap(master, object_key, b"keepstone wrap 1", b"kms", b"bucket", b"key", b"a", b"b"),
    "customer": b"\2" + wrap(customer, object_key, b"keepstone wrap 1", b"customer", b"bucket", b"key"),
    "s3-etag": hashlib.md5(plain).digest(),
    "kms-etag": etag(store),
    "customer-etag": etag(customer),
    "body-sha256": hashlib.sha256(encrypt(derive(object_key, b"keepstone body 1", b"\0\0", bytes(16)), plain)).digest(),
    "part-sha256": hashlib.sha256(encrypt(derive(object_key, b"keepstone body 1", b"\0\3", salt), plain)).digest(),
}
for name, value in vectors.items():
    print(name, value.hex())
