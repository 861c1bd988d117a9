//! The loop that computes all parity: a sum of shards, each times its coefficient, in GF(2^8).
//!
//! Coefficients are split into bits (`27x = 16x + 8x + 2x + x`), so the sum needs only doublings and XORs. The compiler turns these into
//! SSE2 or NEON, which every processor of its family has. On x86-64 the same loop is also compiled for AVX2 and AVX-512, and the processor
//! is asked at run time. So one binary runs everywhere. A processor with GFNI multiplies directly.

#[cfg(target_arch = "x86_64")]
mod gfni;

/// Bytes that are worked on at once: their sum stays in registers.
const LANES: usize = 128;

type Lanes = [u8; LANES];

/// `output` = the sum of `inputs`, each times its coefficient in `row`. All have the same length.
pub(crate) fn combine(row: &[u8], inputs: &[&[u8]], output: &mut [u8]) {
    let whole: Vec<&[Lanes]> = inputs.iter().map(|input| input.as_chunks().0).collect();
    let (chunks, rest) = output.as_chunks_mut();
    sum(row, &whole, chunks);
    if !rest.is_empty() {
        let padded: Vec<[Lanes; 1]> = inputs.iter().map(|input| [pad(input.as_chunks::<LANES>().1)]).collect();
        let padded: Vec<&[Lanes]> = padded.iter().map(|input| input.as_slice()).collect();
        let mut last = [[0; LANES]];
        sum(row, &padded, &mut last);
        rest.copy_from_slice(&last[0][..rest.len()]);
    }
}

fn sum(row: &[u8], inputs: &[&[Lanes]], output: &mut [Lanes]) {
    assert_eq!(row.len(), inputs.len(), "each input has a coefficient");
    #[cfg(target_arch = "x86_64")]
    if gfni::is_available() {
        // SAFETY: the processor has the features that the function is compiled for.
        return unsafe { gfni::sum(row, inputs, output) };
    }
    let terms = Terms::of(row);
    terms.sum(&terms.arrange(inputs), output);
}

/// Which inputs are added between two doublings.
struct Terms {
    /// Positions of inputs, grouped by coefficient bit, the highest bit first.
    of: Vec<usize>,
    /// Where each bit's group ends, starting at the highest bit set in any coefficient.
    ends: Vec<usize>,
}

impl Terms {
    fn of(row: &[u8]) -> Terms {
        let mut terms = Terms { of: Vec::with_capacity(8 * row.len()), ends: Vec::with_capacity(8) };
        for bit in (0..8).rev() {
            terms.of.extend((0..row.len()).filter(|&input| row[input] >> bit & 1 == 1));
            if !terms.of.is_empty() {
                terms.ends.push(terms.of.len());
            }
        }
        terms
    }

    /// `inputs` in the order in which they are added.
    fn arrange<'a>(&self, inputs: &[&'a [Lanes]]) -> Vec<&'a [Lanes]> {
        self.of.iter().map(|&input| inputs[input]).collect()
    }

    /// By the widest instructions that this processor has.
    fn sum(&self, inputs: &[&[Lanes]], output: &mut [Lanes]) {
        #[cfg(target_arch = "x86_64")]
        if is_x86_feature_detected!("avx512bw") {
            // SAFETY: the processor has the feature that the function is compiled for.
            return unsafe { self.sum_avx512(inputs, output) };
        } else if is_x86_feature_detected!("avx2") {
            // SAFETY: the processor has the feature that the function is compiled for.
            return unsafe { self.sum_avx2(inputs, output) };
        }
        self.sum_portable(inputs, output);
    }

    #[cfg(target_arch = "x86_64")]
    #[target_feature(enable = "avx512bw")]
    fn sum_avx512(&self, inputs: &[&[Lanes]], output: &mut [Lanes]) {
        self.sum_portable(inputs, output);
    }

    #[cfg(target_arch = "x86_64")]
    #[target_feature(enable = "avx2")]
    fn sum_avx2(&self, inputs: &[&[Lanes]], output: &mut [Lanes]) {
        self.sum_portable(inputs, output);
    }

    /// Always inlined, so that it gets the instructions of its caller.
    #[inline(always)]
    fn sum_portable(&self, inputs: &[&[Lanes]], output: &mut [Lanes]) {
        for (at, output) in output.iter_mut().enumerate() {
            let mut sum = [0; LANES];
            let mut begin = 0;
            for &end in &self.ends {
                double(&mut sum);
                for input in &inputs[begin..end] {
                    add(&mut sum, &input[at]);
                }
                begin = end;
            }
            *output = sum;
        }
    }
}

/// Times 2, by the polynomial 0x11d.
#[inline(always)]
fn double(sum: &mut Lanes) {
    for byte in sum {
        let carry = (byte.cast_signed() >> 7).cast_unsigned();
        *byte = (*byte << 1) ^ (carry & 0x1d);
    }
}

#[inline(always)]
fn add(sum: &mut Lanes, input: &Lanes) {
    for (byte, input) in sum.iter_mut().zip(input) {
        *byte ^= input;
    }
}

fn pad(rest: &[u8]) -> Lanes {
    let mut lanes = [0; LANES];
    lanes[..rest.len()].copy_from_slice(rest);
    lanes
}

#[cfg(test)]
mod tests {
    use super::*;
    use quickcheck::quickcheck;
    use reed_solomon_erasure::galois_8::{mul, mul_slice_xor};

    #[test]
    fn every_product_is_that_of_the_library() {
        let all: Vec<u8> = (0..=255).collect();
        for coefficient in 0..=255 {
            let mut products = vec![7; 256];
            combine(&[coefficient], &[&all], &mut products);
            assert!((0..=255).all(|byte| products[usize::from(byte)] == mul(coefficient, byte)), "{coefficient}");
        }
    }

    #[test]
    fn narrower_instructions_give_the_same_bytes() {
        let inputs: Vec<[Lanes; 2]> =
            (0..4).map(|input| [0, 1].map(|half| std::array::from_fn(|at| (at * 14 + half + input * 29).to_le_bytes()[0]))).collect();
        let inputs: Vec<&[Lanes]> = inputs.iter().map(|input| input.as_slice()).collect();
        for coefficient in 0..=u8::MAX {
            let row = [coefficient, 28, 0, coefficient.wrapping_mul(7)];
            let by = |form: &dyn Fn(&mut [Lanes])| {
                let mut output = [[9; LANES]; 2];
                form(&mut output);
                output
            };
            let (best, terms) = (by(&|output| sum(&row, &inputs, output)), Terms::of(&row));
            let arranged = terms.arrange(&inputs);
            assert_eq!(best, by(&|output| terms.sum(&arranged, output)));
            assert_eq!(best, by(&|output| terms.sum_portable(&arranged, output)));
            #[cfg(target_arch = "x86_64")]
            if is_x86_feature_detected!("avx2") {
                // SAFETY: the processor has the feature that the function is compiled for.
                assert_eq!(best, by(&|output| unsafe { terms.sum_avx2(&arranged, output) }));
            }
        }
    }

    quickcheck! {
        fn any_sum_is_that_of_the_library(terms: Vec<(u8, u8)>, bytes: u16) -> bool {
            let bytes = usize::from(bytes % 700);
            let inputs: Vec<Vec<u8>> = terms
                .iter()
                .map(|(_, seed)| (0..bytes).map(|at| (at * 31 + usize::from(*seed) * (at / 3 + 7)).to_le_bytes()[0]).collect())
                .collect();
            let row: Vec<u8> = terms.iter().map(|(coefficient, _)| *coefficient).collect();
            let inputs: Vec<&[u8]> = inputs.iter().map(Vec::as_slice).collect();
            let mut expected = vec![0; bytes];
            row.iter().zip(&inputs).for_each(|(coefficient, input)| mul_slice_xor(*coefficient, input, &mut expected));
            let mut sum = vec![9; bytes];
            combine(&row, &inputs, &mut sum);
            sum == expected
        }
    }
}
