// Reads an archive with Python's zipfile, which shares no code with the console and checks each CRC.

import { execFileSync } from "node:child_process";

const SCRIPT = `import io, json, sys, zipfile
archive = zipfile.ZipFile(io.BytesIO(sys.stdin.buffer.read()))
print(json.dumps({name: archive.read(name).decode() for name in archive.namelist()}))`;

/** The text of each file, by its name. @param {Buffer} input @returns {Record<string, string>} */
export const unzip = (input) => JSON.parse(execFileSync("python3", ["-c", SCRIPT], { input, maxBuffer: 1 << 28, encoding: "utf8" }));
