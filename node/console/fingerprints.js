// A set of texts that takes 8 bytes for each, whatever its length. Among a million, it mistakes one stranger in 10^10 for a member.

export class Fingerprints {
  #seeds = crypto.getRandomValues(new Int32Array(2));
  #values = new Float64Array(1024);
  #isSorted = true;
  size = 0;

  /** @param {string} text */
  add(text) {
    if (this.size === this.#values.length) {
      const larger = new Float64Array(2 * this.size);
      larger.set(this.#values);
      this.#values = larger;
    }
    this.#values[this.size++] = this.#hash(text);
    this.#isSorted = false;
  }

  /** The first call after an `add` sorts the set. @param {string} text */
  has(text) {
    const [values, wanted] = [this.#values.subarray(0, this.size), this.#hash(text)];
    if (!this.#isSorted) values.sort();
    this.#isSorted = true;
    let [low, high] = [0, this.size];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((values[middle] ?? 0) < wanted) low = middle + 1;
      else high = middle;
    }
    return values[low] === wanted;
  }

  /** 53 bits. @param {string} text */
  #hash(text) {
    let [low = 0, high = 0] = this.#seeds;
    for (let place = 0; place < text.length; place++) {
      low = mix(low ^ text.charCodeAt(place));
      high = mix(high + low);
    }
    return (high >>> 11) * 2 ** 32 + (low >>> 0);
  }
}

/** @param {number} value */
function mix(value) {
  const once = Math.imul(value ^ (value >>> 16), 0x85ebca6b);
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2ae35);
  return twice ^ (twice >>> 16);
}
