// Starts the image, prints its S3 port, and stops it when the input ends.
import { text } from "node:stream/consumers";
import { MinioContainer } from "@testcontainers/minio";

const store = await new MinioContainer("localhost/keepstone:test").start();
console.log(store.getPort());
await text(process.stdin);
await store.stop();
