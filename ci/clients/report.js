// What the drivers in JavaScript share. A step prints what those in Python do: operation, ok or FAIL, and a reason, with tabs between.
"use strict";

const { createHash } = require("node:crypto");
const fs = require("node:fs");

const files = process.argv.slice(2);
const size = (file) => fs.statSync(file).size;
const key = (file) => `put/${size(file)}`;
const small = files.filter((file) => size(file) <= 1 << 20);
const middle = small.reduce((a, b) => (size(a) > size(b) ? a : b));
const largest = files.reduce((a, b) => (size(a) > size(b) ? a : b));

async function step(name, check) {
  try {
    await check();
    console.log(`${name}\tok\t`);
    return true;
  } catch (error) {
    console.log(`${name}\tFAIL\t${`${error.name} ${error.code ?? ""}: ${error.message}`.replace(/\s+/g, " ").slice(0, 600)}`);
    return false;
  }
}

function must(condition, reason) {
  if (!condition) throw new Error(reason);
}

async function sum(stream) {
  const hash = createHash("sha256");
  for await (const piece of stream) hash.update(piece);
  return hash.digest("hex");
}

module.exports = { files, key, largest, middle, must, size, step, sum };
