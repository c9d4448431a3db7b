//! The window that a zstd stream may use (RFC 8878, section 3.1.1.1).
//!
//! A producer that streams does not know the size of its batch, so it declares the whole window of its level: 128 MiB
//! at level 22, also for one small record. The decoder reserves those addresses, and touches only as many bytes as it
//! unpacks.

use levada_model::limits;

/// zstd's message for a window above the limit; it has no error kind of its own.
pub(super) const TOO_LARGE: &str = "Frame requires too much memory for decoding";
/// The bit in a frame's descriptor that makes the whole content the window.
const SINGLE_SEGMENT: u8 = 0x20;

/// The limit for all frames of a stream. It is large only if the first frame needs that, because readers count it as
/// their memory.
pub(super) fn allowed_log(stream: &[u8]) -> u32 {
    let needed = match *stream {
        [0x28, 0xb5, 0x2f, 0xfd, descriptor, window, ..] if descriptor & SINGLE_SEGMENT == 0 => {
            10 + u32::from(window >> 3) + u32::from(window & 7 != 0)
        }
        _ => {
            let content_bytes = zstd::zstd_safe::get_frame_content_size(stream).ok().flatten().unwrap_or(0);
            content_bytes.saturating_sub(1).bit_width()
        }
    };
    needed.clamp(limits::ZSTD_WINDOW_LOG_MAX, limits::BATCH_WINDOW_LOG_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_the_window_of_the_first_frame_within_bounds() {
        for (header, expected) in [
            (&b"\0\x58"[..], 23),
            (b"\0\x68", 23),
            (b"\0\x69", 24),
            (b"\0\xff", 27),
            (b"\xa0\0\0\0\x01", 24),
            (b"\xa0\x01\0\0\x01", 25),
            (b"", 23),
        ] {
            assert_eq!(allowed_log(&[b"\x28\xb5\x2f\xfd", header].concat()), expected, "{header:?}");
        }
    }
}
