// minio-js, as of npm.
"use strict";

const { createHash } = require("node:crypto");
const fs = require("node:fs");
const minio = require("minio");
const { files, key, largest, middle, must, size, step, sum } = require("./report.js");

const endpoint = new URL(process.env.KEEPSTONE_ENDPOINT);
const client = new minio.Client({
  endPoint: endpoint.hostname,
  port: Number(endpoint.port),
  useSSL: endpoint.protocol === "https:",
  accessKey: process.env.AWS_ACCESS_KEY_ID,
  secretKey: process.env.AWS_SECRET_ACCESS_KEY,
  region: "us-east-1",
});
const bucket = "minio-js-bucket";

async function collect(stream) {
  const rows = [];
  for await (const row of stream) rows.push(row);
  return rows;
}

async function same(name, file) {
  const [got, want] = [await sum(await client.getObject(bucket, name)), await sum(fs.createReadStream(file))];
  must(got === want, `${name} has other bytes than ${size(file)}.bin`);
}

async function run() {
  await step("create", async () => {
    await client.makeBucket(bucket, "us-east-1");
    must(await client.bucketExists(bucket), "the bucket is not there");
    must((await client.listBuckets()).some((row) => row.name === bucket), "not listed");
  });
  for (const file of files) {
    if (!(await step(`put ${size(file)} B`, () => client.putObject(bucket, key(file), fs.createReadStream(file), size(file))))) continue;
    await step(`get ${size(file)} B`, () => same(key(file), file));
    await step(`head ${size(file)} B`, async () => must((await client.statObject(bucket, key(file))).size === size(file), "another size"));
  }
  await step("range", async () => {
    const rest = await sum(await client.getPartialObject(bucket, key(middle), 65530, 21));
    must(rest === (await sum(fs.createReadStream(middle, { start: 65530, end: 65550 }))), "wrong bytes");
  });
  // It reads ids of digits alone as numbers, and rounds them.
  await step("multipart 40 times", async () => {
    const part = Buffer.alloc(5 << 20, "part");
    const body = Buffer.concat([part, Buffer.from("end")]);
    for (let number = 0; number < 40; number++) {
      const id = await client.initiateNewMultipartUpload(bucket, `begun/${number}`, {});
      must(typeof id === "string", `${id} is no text`);
      await client.abortMultipartUpload(bucket, `begun/${number}`, id);
    }
    client.partSize = 5 << 20;
    await client.putObject(bucket, "multipart", require("node:stream").Readable.from([body]));
    const got = await sum(await client.getObject(bucket, "multipart"));
    must(got === createHash("sha256").update(body).digest("hex"), "wrong bytes");
  });
  await step(`multipart ${size(largest)} B`, async () => {
    await client.fPutObject(bucket, "largest", largest, { "Content-Type": "text/plain", colour: "green" });
    const head = await client.statObject(bucket, "largest");
    must(head.metaData["content-type"] === "text/plain" && head.metaData.colour === "green", JSON.stringify(head));
    await same("largest", largest);
  });
  await step("list", async () => {
    const names = ["a b/ü&<", "a b/c+d", "a%20b"].map((name) => `list/${name}`);
    for (const name of names) await client.putObject(bucket, name, "x");
    for (const list of [client.listObjects(bucket, "list/", true), client.listObjectsV2(bucket, "list/", true)]) {
      const got = (await collect(list)).map((row) => row.name);
      must(JSON.stringify(got.sort()) === JSON.stringify(names.sort()), JSON.stringify(got));
    }
  });
  await step("copy", async () => {
    await client.copyObject(bucket, "copy of+it", `/${bucket}/${key(middle)}`);
    await same("copy of+it", middle);
  });
  await step("tags", async () => {
    await client.setObjectTagging(bucket, key(middle), { colour: "green" });
    const tags = await client.getObjectTagging(bucket, key(middle));
    must(JSON.stringify(tags.flat()) === '[{"Key":"colour","Value":"green"}]', JSON.stringify(tags));
  });
  await step("presign", async () => {
    const got = await fetch(await client.presignedGetObject(bucket, key(middle), 300));
    must(got.ok && Buffer.from(await got.arrayBuffer()).equals(fs.readFileSync(middle)), `${got.status}`);
    const put = await fetch(await client.presignedPutObject(bucket, "by url", 300), { method: "PUT", body: "hello" });
    must(put.ok, `${put.status} ${await put.text()}`);
  });
  await step("delete", async () => {
    const names = (await collect(client.listObjectsV2(bucket, "", true))).map((row) => row.name);
    await client.removeObjects(bucket, names);
    await client.removeBucket(bucket);
    must(!(await client.bucketExists(bucket)), "the bucket is still there");
  });
}

run();
