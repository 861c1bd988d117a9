// Writes a ZIP archive as a stream, without compression. It uses ZIP64 only for figures that need it.

import { crc32 } from "./crc32.js";

const MAX_16 = 0xffff;
const MAX_32 = 0xffffffff;
/** Sizes and CRC follow the bytes, and names are UTF-8. */
const FLAGS = 0x0808;
const SPOOL_BYTES = 4 << 20;
const SPOOL_PIECES = 4096;

/** @typedef {Uint8Array<ArrayBuffer>} Bytes */

/** Collects bytes in Blobs, which a browser keeps on disk if they are many. */
export class Spool {
  /** @type {Blob[]} */
  #blobs = [];
  /** @type {(Bytes | Blob)[]} */
  #pieces = [];
  #bytes = 0;

  /** @param {Bytes | Blob} piece */
  write(piece) {
    this.#pieces.push(piece);
    this.#bytes += piece instanceof Blob ? piece.size : piece.length;
    if (this.#bytes < SPOOL_BYTES && this.#pieces.length < SPOOL_PIECES) return;
    this.#blobs.push(new Blob(this.#pieces.splice(0)));
    this.#bytes = 0;
  }

  blob = () => new Blob([...this.#blobs, ...this.#pieces]);
}

/** Whether an extractor on any system puts a file of this name where the name says. @param {string} name */
export const isSafeName = (name) =>
  !/[\p{Cc}\\]|^[a-z]:/iu.test(name) &&
  name
    .replace(/\/$/, "")
    .split("/")
    .every((part) => !/^[. ]*$/.test(part));

export class Zip {
  #directory = new Spool();
  #files = 0;
  #offset = 0;
  #sink;

  /** @param {{write: (piece: Bytes | Blob) => unknown}} sink */
  constructor(sink) {
    this.#sink = sink;
  }

  /**
   * If it throws, the archive is unusable. One call at a time.
   * @param {string} path A folder's ends with a slash. @param {Date} modified @param {number} bytes
   * @param {AsyncIterable<Bytes> | Iterable<Bytes>} pieces
   */
  async add(path, modified, bytes, pieces) {
    const [name, start, isLarge] = [new TextEncoder().encode(path), this.#offset, bytes >= MAX_32];
    const needs64 = isLarge || start >= MAX_32;
    const alike = [...le(2, needs64 ? 45 : 20, FLAGS, 0), ...le(4, dosTime(modified))];
    const extra = isLarge ? [...le(2, 1, 16), ...le(8, 0, 0)] : [];
    const unknown = isLarge ? MAX_32 : 0;
    await this.#write([
      ...le(4, 0x04034b50),
      ...alike,
      ...le(4, 0, unknown, unknown),
      ...le(2, name.length, extra.length),
      ...name,
      ...extra,
    ]);
    let [crc, written] = [0, 0];
    for await (const piece of pieces) {
      crc = crc32(piece, crc);
      written += piece.length;
      await this.#sink.write(piece);
    }
    if (written !== bytes) throw new Error(`“${path}” arrived with ${written} of ${bytes} bytes.`);
    this.#offset += bytes;
    await this.#write([...le(4, 0x08074b50, crc), ...le(isLarge ? 8 : 4, bytes, bytes)]);
    const wide = needs64 ? [...le(2, 1, 24), ...le(8, bytes, bytes, start)] : [];
    const [size, offset] = needs64 ? [MAX_32, MAX_32] : [bytes, start];
    // Made on Unix: some extractors ignore the flag for UTF-8 in archives from MS-DOS.
    const [system, mode] = [0x0300 + 45, path.endsWith("/") ? 0o40755 : 0o100644];
    const head = [...le(4, 0x02014b50), ...le(2, system), ...alike, ...le(4, crc, size, size), ...le(2, name.length, wide.length, 0, 0, 0)];
    this.#directory.write(Uint8Array.from([...head, ...le(4, mode * 2 ** 16, offset), ...name, ...wide]));
    this.#files++;
  }

  async finish() {
    const [directory, start, files] = [this.#directory.blob(), this.#offset, this.#files];
    await this.#sink.write(directory);
    if (files >= MAX_16 || start >= MAX_32 || directory.size >= MAX_32) {
      await this.#write([
        ...le(4, 0x06064b50),
        ...le(8, 44),
        ...le(2, 45, 45),
        ...le(4, 0, 0),
        ...le(8, files, files, directory.size, start),
      ]);
      await this.#write([...le(4, 0x07064b50, 0), ...le(8, start + directory.size), ...le(4, 1)]);
    }
    const [few, sizes] = [Math.min(files, MAX_16), [directory.size, start].map((value) => Math.min(value, MAX_32))];
    await this.#write([...le(4, 0x06054b50), ...le(2, 0, 0, few, few), ...le(4, ...sizes), ...le(2, 0)]);
  }

  /** @param {number[]} bytes */
  #write(bytes) {
    this.#offset += bytes.length;
    return this.#sink.write(Uint8Array.from(bytes));
  }
}

/** Numbers of `width` bytes each, lowest byte first. @param {number} width @param {number[]} values */
function le(width, ...values) {
  const bytes = [];
  for (let value of values) {
    for (let place = 0; place < width; place++, value = Math.floor(value / 256)) bytes.push(value & 255);
  }
  return bytes;
}

/** Local time, from 1980 on. @param {Date} time */
function dosTime(time) {
  const day = (Math.max(time.getFullYear() - 1980, 0) << 9) | ((time.getMonth() + 1) << 5) | time.getDate();
  return day * 2 ** 16 + ((time.getHours() << 11) | (time.getMinutes() << 5) | (time.getSeconds() >> 1));
}
