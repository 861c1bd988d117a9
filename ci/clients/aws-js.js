// AWS's SDK for JavaScript, as of npm, with its defaults.
"use strict";

const fs = require("node:fs");
const { S3, GetObjectCommand, PutObjectCommand, paginateListObjectsV2 } = require("@aws-sdk/client-s3");
const { Upload } = require("@aws-sdk/lib-storage");
const { createPresignedPost } = require("@aws-sdk/s3-presigned-post");
const { getSignedUrl } = require("@aws-sdk/s3-request-presigner");
const { files, key, largest, middle, must, size, step, sum } = require("./report.js");

const client = new S3({ endpoint: process.env.KEEPSTONE_ENDPOINT, region: "us-east-1", forcePathStyle: true, maxAttempts: 1 });
const Bucket = "aws-js-bucket";

async function same(Key, file) {
  const { Body } = await client.getObject({ Bucket, Key });
  must((await sum(Body)) === (await sum(fs.createReadStream(file))), `${Key} has other bytes than ${size(file)}.bin`);
}

async function names() {
  const rows = [];
  for await (const page of paginateListObjectsV2({ client, pageSize: 2 }, { Bucket })) rows.push(...(page.Contents ?? []));
  return rows.map((row) => row.Key);
}

async function run() {
  await step("create", () => client.createBucket({ Bucket }));
  for (const file of files) {
    if (!(await step(`put ${size(file)} B`, () => client.putObject({ Bucket, Key: key(file), Body: fs.createReadStream(file) })))) continue;
    await step(`get ${size(file)} B`, () => same(key(file), file));
  }
  await step("list", async () => must(`${await names()}` === `${files.map(key).sort()}`, "other names"));
  await step(`multipart ${size(largest)} B`, async () => {
    await new Upload({ client, params: { Bucket, Key: "largest", Body: fs.createReadStream(largest) } }).done();
    await same("largest", largest);
  });
  await step("copy", async () => {
    await client.copyObject({ Bucket, Key: "a b+ü", CopySource: `${Bucket}/${key(middle)}`, ServerSideEncryption: "AES256" });
    await same("a b+ü", middle);
  });
  await step("presign", async () => {
    const link = (Command) => getSignedUrl(client, new Command({ Bucket, Key: "by url" }));
    const put = await fetch(await link(PutObjectCommand), { method: "PUT", body: "hello" });
    must(put.ok, await put.text());
    must((await (await fetch(await link(GetObjectCommand))).text()) === "hello", "wrong bytes");
  });
  await step("form", async () => {
    const { url, fields } = await createPresignedPost(client, { Bucket, Key: "form/${filename}" });
    const body = new FormData();
    for (const [name, value] of Object.entries(fields)) body.append(name, value);
    body.append("file", new Blob([fs.readFileSync(middle)]), "a");
    const reply = await fetch(url, { method: "POST", body });
    must(reply.status === 204, await reply.text());
    await same("form/a", middle);
  });
  await step("delete", async () => {
    await client.deleteObjects({ Bucket, Delete: { Objects: (await names()).map((Key) => ({ Key })) } });
    await client.deleteBucket({ Bucket });
  });
}

run();
