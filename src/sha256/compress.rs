//! The compression function of FIPS 180-4, section 6.2.2.
//!
//! The `sha2` crate is fastest if the CPU has SHA instructions. On other x86 CPUs, the code in this
//! module is faster, because it is compiled for BMI2 and AVX2 and can process eight messages at
//! once. It has no branch or table lookup that depends on the data.

#![allow(clippy::inline_always, reason = "only inlined code uses the caller's CPU features")]

use std::array::from_fn;

use multiversion::multiversion;

pub const BLOCK_BYTES: usize = 64;

/// The number of 32-bit words in an AVX2 register.
pub const LANES: usize = 8;

pub type Block = [u8; BLOCK_BYTES];
pub type State = [u32; 8];

#[rustfmt::skip]
pub const INITIAL_STATE: State = [
    0x6a09_e667, 0xbb67_ae85, 0x3c6e_f372, 0xa54f_f53a,
    0x510e_527f, 0x9b05_688c, 0x1f83_d9ab, 0x5be0_cd19,
];

#[rustfmt::skip]
const ROUND_CONSTANTS: [u32; 64] = [
    0x428a_2f98, 0x7137_4491, 0xb5c0_fbcf, 0xe9b5_dba5, 0x3956_c25b, 0x59f1_11f1, 0x923f_82a4,
    0xab1c_5ed5, 0xd807_aa98, 0x1283_5b01, 0x2431_85be, 0x550c_7dc3, 0x72be_5d74, 0x80de_b1fe,
    0x9bdc_06a7, 0xc19b_f174, 0xe49b_69c1, 0xefbe_4786, 0x0fc1_9dc6, 0x240c_a1cc, 0x2de9_2c6f,
    0x4a74_84aa, 0x5cb0_a9dc, 0x76f9_88da, 0x983e_5152, 0xa831_c66d, 0xb003_27c8, 0xbf59_7fc7,
    0xc6e0_0bf3, 0xd5a7_9147, 0x06ca_6351, 0x1429_2967, 0x27b7_0a85, 0x2e1b_2138, 0x4d2c_6dfc,
    0x5338_0d13, 0x650a_7354, 0x766a_0abb, 0x81c2_c92e, 0x9272_2c85, 0xa2bf_e8a1, 0xa81a_664b,
    0xc24b_8b70, 0xc76c_51a3, 0xd192_e819, 0xd699_0624, 0xf40e_3585, 0x106a_a070, 0x19a4_c116,
    0x1e37_6c08, 0x2748_774c, 0x34b0_bcb5, 0x391c_0cb3, 0x4ed8_aa4a, 0x5b9c_ca4f, 0x682e_6ff3,
    0x748f_82ee, 0x78a5_636f, 0x84c8_7814, 0x8cc7_0208, 0x90be_fffa, 0xa450_6ceb, 0xbef9_a3f7,
    0xc671_78f2,
];

/// Returns whether this module's own code is faster than `sha2` on this CPU.
pub fn is_faster_than_sha2() -> bool {
    #[cfg(target_arch = "x86_64")]
    return !is_x86_feature_detected!("sha") && is_x86_feature_detected!("avx2");
    #[cfg(not(target_arch = "x86_64"))]
    false
}

pub fn compress(state: &mut State, blocks: &[Block]) {
    if is_faster_than_sha2() {
        for block in blocks {
            compress_scalar(state, block);
        }
    } else {
        sha2_blocks::block_api::compress256(state, blocks);
    }
}

#[multiversion(targets("x86_64+bmi1+bmi2"))]
pub fn compress_scalar(state: &mut State, block: &Block) {
    let words = block.as_chunks().0;
    *state = rounds(*state, from_fn(|index| u32::from_be_bytes(words[index])));
}

/// Compresses one block for each lane. `states` is indexed by word, and then by lane.
#[multiversion(targets("x86_64+avx2"))]
pub fn compress_lanes(states: &mut [[u32; LANES]; 8], blocks: &[&Block; LANES]) {
    let mut words = [[0; LANES]; 16];
    for (lane, block) in blocks.iter().enumerate() {
        for (word, bytes) in words.iter_mut().zip(block.as_chunks().0) {
            word[lane] = u32::from_ne_bytes(*bytes);
        }
    }
    // The compiler replaces this loop with vector instructions.
    for lane in 0..LANES {
        let state = rounds(
            from_fn(|index| states[index][lane]),
            from_fn(|index| u32::from_be(words[index][lane])),
        );
        for (word, value) in states.iter_mut().zip(state) {
            word[lane] = value;
        }
    }
}

/// Runs all 64 rounds. They are unrolled, because only an innermost loop is vectorized.
#[inline(always)]
fn rounds(initial: State, mut schedule: [u32; 16]) -> State {
    let mut state = initial;
    macro_rules! unroll {
        ($($first:literal)*) => {$(
            state = round(state, &mut schedule, $first);
            state = round(state, &mut schedule, $first + 1);
            state = round(state, &mut schedule, $first + 2);
            state = round(state, &mut schedule, $first + 3);
        )*};
    }
    unroll!(0 4 8 12 16 20 24 28 32 36 40 44 48 52 56 60);
    from_fn(|index| initial[index].wrapping_add(state[index]))
}

#[inline(always)]
#[allow(clippy::many_single_char_names, reason = "the standard uses them")]
fn round([a, b, c, d, e, f, g, h]: State, schedule: &mut [u32; 16], t: usize) -> State {
    if t >= 16 {
        let (x, y) = (schedule[(t - 15) % 16], schedule[(t - 2) % 16]);
        schedule[t % 16] = schedule[t % 16]
            .wrapping_add(x.rotate_right(7) ^ x.rotate_right(18) ^ (x >> 3))
            .wrapping_add(schedule[(t - 7) % 16])
            .wrapping_add(y.rotate_right(17) ^ y.rotate_right(19) ^ (y >> 10));
    }
    let t1 = h
        .wrapping_add(ROUND_CONSTANTS[t])
        .wrapping_add(schedule[t % 16])
        .wrapping_add((e & f) ^ (!e & g))
        .wrapping_add(e.rotate_right(6) ^ e.rotate_right(11) ^ e.rotate_right(25));
    let t2 = (a.rotate_right(2) ^ a.rotate_right(13) ^ a.rotate_right(22))
        .wrapping_add(b ^ ((a ^ b) & (b ^ c)));
    [t1.wrapping_add(t2), a, b, c, d.wrapping_add(t1), e, f, g]
}
