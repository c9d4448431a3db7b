//! Module digests in text, declared fields as bits, and config errors in a call.

use std::assert_matches;

use levada_extension::{Fields, ModuleCallError, ModuleConfigError, ModuleDigest, ModuleWorld, StopCause};

#[test]
fn a_digest_is_printed_and_parsed() {
    let digest = ModuleDigest::of(b"abc");
    let text = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    assert_eq!(digest.to_string(), text, "the example of FIPS 180-4");
    assert_eq!(text.parse(), Ok(digest));
    for wrong in ["", "sha256:", &text[7..], &text[..70], &format!("{text}0"), &text.replace('b', "g")] {
        assert!(wrong.parse::<ModuleDigest>().is_err(), "{wrong}");
    }
}

#[test]
fn fields_are_converted_to_bits_and_back() {
    let some = Fields::KEY | Fields::HEADERS | Fields::PLACE;
    assert_eq!(Fields::from_bits(some.bits()), some);
    assert_eq!(Fields::from_bits(0xff).bits(), 0b1_1111);
}

#[test]
fn a_config_error_in_a_call_fails_that_call() {
    let refused = ModuleConfigError::Refused { reason: "no".to_owned() };
    assert_eq!(
        ModuleCallError::from(refused),
        ModuleCallError::Failed { reason: "the module rejects the config: no".to_owned() }
    );
    let cause = StopCause::Trap;
    let reason = "it trapped".to_owned();
    let stopped = ModuleConfigError::Stopped { cause, reason: reason.clone() };
    assert_eq!(ModuleCallError::from(stopped), ModuleCallError::Stopped { cause, reason });
    assert_matches!(ModuleConfigError::World { world: ModuleWorld::Transform }.into(), ModuleCallError::Failed { .. });
}
