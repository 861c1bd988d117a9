// A bucket's default encryption.

import { isAdmin, listAll } from "./api.js";
import { ask } from "./dialogs.js";
import { div, fill, literal, paragraph } from "./dom.js";
import { redraw } from "./route.js";
import * as s3 from "./s3.js";
import { badge, button, checkbox, field, input, notice, prose, select } from "./widgets.js";
import { tag, text } from "./xml.js";

/** @type {[string, string][]} */
const FORMS = [
  ["", "None"],
  ["AES256", "SSE-S3"],
  ["aws:kms", "SSE-KMS"],
];

/** @param {string} bucket */
export async function encryption(bucket) {
  const rule = await s3.setting(bucket, { encryption: "" });
  const [algorithm, key] = [text(rule, "SSEAlgorithm"), text(rule, "KMSMasterKeyID")];
  const summary = rule
    ? ["New objects are encrypted", key && " with the key ", key && literal(key), "."]
    : "Objects are encrypted only on request.";
  const state = badge(rule ? "accent" : "plain", FORMS.find(([form]) => form === algorithm)?.[1] ?? algorithm);
  return [
    paragraph(summary, blocksCustomerKeys(rule) && " Customers' keys (SSE-C) are refused."),
    div(
      "spread",
      state,
      button("Set encryption", () => edit(bucket, rule)),
    ),
  ];
}

/** @param {Element | null} rule */
const blocksCustomerKeys = (rule) => text(rule, "EncryptionType") === "SSE-C";

/** @param {string} bucket @param {Element | null} rule */
async function edit(bucket, rule) {
  const [form, key] = [select(FORMS, text(rule, "SSEAlgorithm")), input({ value: text(rule, "KMSMasterKeyID"), placeholder: "s3" })];
  const [blocks, details] = [input({ checked: blocksCustomerKeys(rule) }), div("stack")];
  const keyField = field("Key", key, "Made by `keepstone encryption-key create`. With an unknown key, all uploads fail.");
  const secret = "Encrypted objects cannot be read without the store secret. Keep a copy: `keepstone encryption-key export`.";
  const rest = [checkbox("Refuse customers' keys (SSE-C)", blocks), notice("warn", paragraph(prose(secret)))];
  const draw = () => fill(details, form.value === "aws:kms" && keyField, form.value && rest);
  form.onchange = draw;
  draw();
  async function submit() {
    if (!form.value) return s3.putSetting(bucket, "encryption", null);
    const named = form.value === "aws:kms" ? key.value.trim() : "";
    const short = named.split("/").at(-1);
    if (named && short !== "s3" && isAdmin() && !(await listAll("keys")).some(({ name }) => name === short))
      throw new Error(`There is no key “${short}”. Create it with \`keepstone encryption-key create\`.`);
    const wanted = tag(
      "Rule",
      tag("ApplyServerSideEncryptionByDefault", tag("SSEAlgorithm", form.value), named && tag("KMSMasterKeyID", named)),
      text(rule, "BucketKeyEnabled") && tag("BucketKeyEnabled", text(rule, "BucketKeyEnabled")),
      blocks.checked ? tag("BlockedEncryptionTypes", tag("EncryptionType", "SSE-C")) : "",
    );
    return s3.putSetting(bucket, "encryption", tag("ServerSideEncryptionConfiguration", wanted));
  }
  const content = [field("Default", form, "Existing objects stay as they are."), details];
  ask({ title: `Encryption of ${bucket}`, content, verb: "Save", submit, done: redraw });
}
