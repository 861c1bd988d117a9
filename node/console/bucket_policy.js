// A bucket's policy, and the switch between public and private. Always holds: the switch changes no statement but its own.

import { call, path, tolerate } from "./api.js";
import { ask } from "./dialogs.js";
import { div, element, paragraph } from "./dom.js";
import { redraw } from "./route.js";
import * as s3 from "./s3.js";
import { badge, button, editor, field } from "./widgets.js";
import * as xml from "./xml.js";

const PUBLIC_SID = "ConsolePublicRead";
const ACL_BLOCKS = ["BlockPublicAcls", "IgnorePublicAcls"];
const POLICY_BLOCKS = ["BlockPublicPolicy", "RestrictPublicBuckets"];

/** Empty if there is none. @param {string} bucket */
const fetchPolicy = async (bucket) => (await s3.request("GET", bucket, { policy: "" }).catch(tolerate(404)))?.text() ?? "";

/** An empty text removes the policy. @param {string} bucket @param {string} body */
const putPolicy = (bucket, body) =>
  body ? s3.request("PUT", bucket, { policy: "" }, { body }) : s3.request("DELETE", bucket, { policy: "" });

/** @param {string} bucket */
export async function bucketPolicy(bucket) {
  const policy = await fetchPolicy(bucket);
  function edit() {
    const text = editor(policy);
    const content = field("Document", text, "AWS's JSON. Saving an empty text removes the policy, with all that it allows and denies.");
    ask({ title: `Policy of ${bucket}`, content, verb: "Save", submit: () => putPolicy(bucket, text.value.trim()), done: redraw });
  }
  const summary = policy ? "It applies together with each caller's own policies." : "This bucket has no policy.";
  return [policy && element("pre", {}, policy), div("spread", summary, button("Edit policy", edit))];
}

/** @param {string} bucket */
export async function publicAccess(bucket) {
  /** @type {import("./answers.js").Bucket} */
  const { public: isPublic } = await call("GET", path`buckets/${bucket}`);
  if (typeof isPublic !== "boolean") return paragraph("Unknown. Your key may lack the right to see it.");
  const verb = isPublic ? "Make private" : "Make public";
  const effect = isPublic
    ? "All public access is blocked, whether a policy or an ACL grants it. Shared links work until they expire."
    : "Everyone who reaches the S3 endpoint can download every object without a key. Other public statements of the policy apply too.";
  const submit = () => (isPublic ? makePrivate(bucket) : makePublic(bucket));
  const change = button(verb, () =>
    ask({ title: `${verb}: ${bucket}`, content: paragraph(effect), verb, danger: !isPublic, submit, done: redraw }),
  );
  const summary = isPublic ? "The bucket grants access to everyone." : "The bucket grants nothing to the public.";
  return [paragraph(summary), div("spread", isPublic ? badge("warn", "Public") : badge("plain", "Private"), change)];
}

/** @param {string} bucket */
async function makePrivate(bucket) {
  await block(bucket, [...ACL_BLOCKS, ...POLICY_BLOCKS]);
  // The block refuses a policy that has other public statements, but it also keeps them from working.
  await setOwnStatements(bucket, []).catch(tolerate(403));
}

/** @param {string} bucket */
async function makePublic(bucket) {
  const blocks = await s3.setting(bucket, { publicAccessBlock: "" });
  const inForce = (/** @type {string[]} */ names) => names.filter((name) => xml.text(blocks, name) === "true");
  if (blocks) await block(bucket, inForce(ACL_BLOCKS));
  try {
    await setOwnStatements(bucket, [
      { Sid: PUBLIC_SID, Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: `arn:aws:s3:::${bucket}/*` },
    ]);
  } catch (error) {
    if (blocks) await block(bucket, inForce([...ACL_BLOCKS, ...POLICY_BLOCKS]));
    throw error;
  }
}

/** @param {string} bucket @param {string[]} names */
function block(bucket, names) {
  const flags = [...ACL_BLOCKS, ...POLICY_BLOCKS].map((name) => xml.tag(name, `${names.includes(name)}`));
  return s3.request("PUT", bucket, { publicAccessBlock: "" }, s3.checksummed(xml.tag("PublicAccessBlockConfiguration", ...flags)));
}

/** @param {string} bucket @param {object[]} own */
async function setOwnStatements(bucket, own) {
  const text = await fetchPolicy(bucket);
  if (own.length === 0 && !text.includes(PUBLIC_SID)) return;
  const policy = text ? JSON.parse(text) : { Version: "2012-10-17", Statement: [] };
  policy.Statement = [...[policy.Statement].flat().filter(({ Sid }) => Sid !== PUBLIC_SID), ...own];
  await putPolicy(bucket, policy.Statement.length ? JSON.stringify(policy, null, 2) : "");
}
