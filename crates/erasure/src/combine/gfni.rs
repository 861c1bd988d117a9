//! The sum of [`super::combine`] by GFNI. Multiplying by a constant is linear in the bits of a byte, so it is a matrix of 8 by 8 bits. One
//! instruction applies such a matrix to 64 bytes.

use reed_solomon_erasure::galois_8::mul;
use std::arch::x86_64::{__m512i, _mm512_gf2p8affine_epi64_epi8, _mm512_set1_epi64, _mm512_setzero_si512, _mm512_xor_si512};
use std::mem::transmute;

use super::Lanes;

/// Whether this processor can run [`sum`].
pub(super) fn is_available() -> bool {
    is_x86_feature_detected!("gfni") && is_x86_feature_detected!("avx512f")
}

/// `output` = the sum of `inputs`, each times its coefficient in `row`.
#[target_feature(enable = "gfni,avx512f")]
pub(super) fn sum(row: &[u8], inputs: &[&[Lanes]], output: &mut [Lanes]) {
    let matrices: Vec<i64> = row.iter().map(|coefficient| matrix(*coefficient)).collect();
    for (at, output) in output.iter_mut().enumerate() {
        let mut sum = [_mm512_setzero_si512(); 2];
        for (input, matrix) in inputs.iter().zip(&matrices) {
            // SAFETY: both types have the same size, and all their bit patterns are valid.
            let input = unsafe { transmute::<Lanes, [__m512i; 2]>(input[at]) };
            for (sum, input) in sum.iter_mut().zip(input) {
                *sum = _mm512_xor_si512(*sum, _mm512_gf2p8affine_epi64_epi8::<0>(input, _mm512_set1_epi64(*matrix)));
            }
        }
        // SAFETY: as above.
        *output = unsafe { transmute::<[__m512i; 2], Lanes>(sum) };
    }
}

/// The matrix that multiplies by `coefficient`. Its highest byte selects the input bits that add up to the lowest bit of the product.
fn matrix(coefficient: u8) -> i64 {
    let products: [u8; 8] = std::array::from_fn(|bit| mul(coefficient, 1 << bit));
    i64::from_be_bytes(std::array::from_fn(|bit| products.iter().rev().fold(0, |selected, product| selected << 1 | product >> bit & 1)))
}
