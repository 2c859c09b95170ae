//! The test vectors of RFC 3961, RFC 3962 and RFC 8009, and wrap tokens.

use paddock_tls::asn1::{from_hex, hex};

use crate::crypto::{Aes, Enctype, Key, Usage, n_fold};
use crate::gss::{self, Sender};

#[test]
fn n_fold_of_rfc_3961() {
    assert_eq!(hex(&n_fold(b"kerberos")), "6b65726265726f737b9b5b2b93132b93");
}

#[test]
fn ciphertext_stealing_of_rfc_3962() {
    let cipher = Aes::new(b"chicken teriyaki");
    for expected in [
        "c6353568f2bf8cb4d8a580362da7ff7f97",
        "fc00783e0efdb2c1d445d4c8eff7ed2297687268d6ecccc0c07b25e25ecfe5",
        "39312523a78662d5be7fcbcc98ebf5a897687268d6ecccc0c07b25e25ecfe584",
        "97687268d6ecccc0c07b25e25ecfe584b3fffd940c16a18c1b5549d2f838029e39312523a78662d5be7fcbcc98ebf5",
        "97687268d6ecccc0c07b25e25ecfe5849dad8bbb96c4cdc03bc103e1a194bbd839312523a78662d5be7fcbcc98ebf5a8",
        "97687268d6ecccc0c07b25e25ecfe58439312523a78662d5be7fcbcc98ebf5a84807efe836ee89a526730dbc2f7bc8409dad8bbb96c4cdc03bc103e1a194bbd8",
    ] {
        let plaintext = &b"I would like the General Gau's Chicken, please, and wonton soup."[..expected.len() / 2];
        assert_eq!(hex(&cipher.encrypt_cts(plaintext)), expected);
        assert_eq!(cipher.decrypt_cts(&from_hex(expected).unwrap()), plaintext);
    }
}

#[test]
fn encryption_and_checksums_of_rfc_8009() {
    let short = Key::new(19, &from_hex("3705d96080c17728a0e800eab6e0d23c").unwrap()).unwrap();
    let long = Key::new(20, &from_hex("6d404d37faf79f9df0d33568d320669800eb4836472ea8a026d16b7182460c52").unwrap()).unwrap();
    let data: Vec<u8> = (0..21).collect();
    assert_eq!(hex(&short.checksum(Usage::Ticket, &data)), "d78367186643d67b411cba9139fc1dee");
    assert_eq!(hex(&long.checksum(Usage::Ticket, &data)), "45ee791567eefca37f4ac1e0222de80d43c3bfa06699672a");
    for (key, length, confounder, expected) in [
        (&short, 0, "7e5895eaf2672435bad817f545a37148", "ef85fb890bb8472f4dab20394dca781dad877eda39d50c870c0d5a0a8e48c718"),
        (&short, 6, "7bca285e2fd4130fb55b1a5c83bc5b24", "84d7f30754ed987bab0bf3506beb09cfb55402cef7e6877ce99e247e52d16ed4421dfdf8976c"),
        (
            &short,
            21,
            "a7a4e29a4728ce10664fb64e49ad3fac",
            "720f73b18d9859cd6ccb4346115cd336c70f58edc0c4437c5573544c31c813bce1e6d072c186b39a413c2f92ca9b8334a287ffcbfc",
        ),
        (&long, 0, "f764e9fa15c276478b2c7d0c4e5f58e4", "41f53fa5bfe7026d91faf9be959195a058707273a96a40f0a01960621ac612748b9bbfbe7eb4ce3c"),
        (
            &long,
            16,
            "53bf8a0d105265d4e276428624ce5e63",
            "bc47ffec7998eb91e8115cf8d19dac4bbbe2e163e87dd37f49beca92027764f68cf51f14d798c2273f35df574d1f932e40c4ff255b36a266",
        ),
    ] {
        let confounder = from_hex(confounder).unwrap().try_into().unwrap();
        assert_eq!(hex(&key.encrypt_with(Usage::Ticket, &confounder, &data[..length])), expected);
        assert_eq!(key.decrypt(Usage::Ticket, &from_hex(expected).unwrap()).unwrap(), data[..length]);
    }
}

#[test]
fn wrap_tokens_may_be_sealed_or_rotated_but_not_changed_or_reflected() {
    for enctype in Enctype::ALL {
        let key = Key::random(enctype).unwrap();
        let header = [5, 4, 2, 0xff, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7];
        let sealed = [&header[..], &key.encrypt(Usage::InitiatorWrap, &[&b"hello?"[..], &header].concat()).unwrap()].concat();
        for mut token in [gss::wrap(&key, Sender::Initiator, 7, b"hello"), sealed] {
            token[7] = 12;
            token[16..].rotate_right(12);
            assert_eq!(gss::unwrap(&key, Sender::Initiator, &token).unwrap(), b"hello");
            assert_eq!(gss::unwrap(&key, Sender::Acceptor, &token), None);
            for at in 0..token.len() {
                let mut changed = token.clone();
                changed[at] ^= 1;
                assert_eq!(gss::unwrap(&key, Sender::Initiator, &changed), None, "byte {at}");
                assert_eq!(gss::unwrap(&key, Sender::Initiator, &token[..at]), None);
            }
        }
    }
}
