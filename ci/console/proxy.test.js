// The console and S3 behind nginx, which ends TLS for both. The console's part of its configuration is the manual's.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect as dial } from "node:net";
import { join } from "node:path";
import { task } from "./browser.js";
import { BINARY, connect, eventually, file, findProgram, folder, freeAddress, start } from "./store.js";

const nginx = findProgram("nginx");
if (nginx) await behind(nginx);
else console.error("SKIPPED TEST console behind nginx: nginx is not installed");

/** @param {string} nginx */
async function behind(nginx) {
  const [endpoint, consoleFront, s3Front] = [await freeAddress(), await freeAddress(), await freeAddress()];
  const proxied = ["--public-url", `https://${s3Front}`, "--trusted-proxies", "127.0.0.1"];
  start(BINARY, "up", "--listen", endpoint, "--admin", await freeAddress(), "--metrics", "off", ...proxied);
  const { link, origin, s3 } = await connect();

  const [certificate, key] = [join(folder, "proxy.crt"), join(folder, "proxy.key")];
  const request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=127.0.0.1", "-out", certificate, "-keyout", key];
  execFileSync("openssl", request, { stdio: "ignore" });
  const manual = readFileSync(new URL("../../docs/operating/console.md", import.meta.url), "utf8");
  const location = /```nginx\n([^`]*)/.exec(manual)?.[1]?.replace(/http:\/\/[^/]*/, origin);
  const http = [
    "access_log off;",
    ...["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`),
    `ssl_certificate ${certificate}; ssl_certificate_key ${key};`,
    `server { listen ${consoleFront} ssl; ${location} }`,
    `server { listen ${s3Front} ssl; location / { proxy_pass http://${endpoint}; proxy_set_header Host $http_host;`,
    "proxy_set_header X-Forwarded-Proto $scheme; } }",
  ];
  const settings = file("nginx.conf", `daemon off; master_process off; pid nginx.pid; events {} http { ${http.join("\n")} }`);
  start(nginx, "-p", folder, "-e", "stderr", "-c", settings);
  await eventually(async () => {
    const socket = dial(Number(consoleFront.split(":")[1]), "127.0.0.1");
    await once(socket, "connect");
    socket.destroy();
  });
  const frontLink = link.replace(origin, `https://${consoleFront}/keepstone`);

  task("it works behind nginx under a path", frontLink, async (tab) => {
    await tab.see("All is well");
    await tab.follow("Buckets");
    await tab.press("Create bucket");
    await tab.confirm("Create", { Name: "proxied" });
    const bytes = Buffer.alloc(17 << 20, "proxy");
    await tab.upload(file("a b+c%.bin", bytes));
    assert.ok(readFileSync(await (await tab.download("a b+c%.bin")).path()).equals(bytes));
  });

  task("a shared link has the proxy's address, and its signature holds there", frontLink, async (tab) => {
    await s3("PUT", "lent");
    await s3("PUT", "lent", { key: "a b+c%.txt" }, "text");
    await tab.follow("Buckets", "lent");
    await tab.press("Share", tab.row("a b+c%.txt"));
    await tab.confirm("Create link");
    const url = await tab.field("Link").inputValue();
    assert.ok(url.startsWith(`https://${s3Front}/lent/`), url);
    assert.equal(await (await tab.page.request.get(url)).text(), "text");
    assert.equal((await tab.page.request.get(url.replace(".txt", ".bin"))).status(), 403);
  });
}
