// The CRC-32 of S3 and ZIP.

const TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  return crc;
});

/** @param {Uint8Array} bytes @param {number} before The result for the bytes that precede these. */
export function crc32(bytes, before = 0) {
  let crc = ~before;
  for (let place = 0; place < bytes.length; place++) crc = (crc >>> 8) ^ (TABLE[(crc ^ (bytes[place] ?? 0)) & 255] ?? 0);
  return ~crc >>> 0;
}
