// Fields that offer the cluster's accounts, policies and buckets.

import { call, listAll, path, tolerate } from "./api.js";
import { div, element, fill } from "./dom.js";
import { field, input, select } from "./widgets.js";

const FIRST_ACCOUNT = "000000000001";
const READY_MADE_POLICIES = ["read-only", "read-write", "full"];
/** The endings of `bucket:NAME`. @type {[string, string][]} */
const BUCKET_RIGHTS = [
  [":read-write", "Read and write objects"],
  [":read-only", "Read only"],
  ["", "Everything, with settings"],
];

/** Names by account number. */
export const accountNames = async () => new Map((await listAll("accounts")).map(({ account, name }) => [account, name]));

export const accountChoice = async (chosen = FIRST_ACCOUNT) => select([...(await accountNames())], chosen);

/**
 * The policies of a user or role, with a picker of its account's buckets.
 * @param {string | HTMLSelectElement} account Its number, or the field that has it.
 * @param {string[]} [present] Those that it has.
 * @param {string} suggested What a new one starts with, until a bucket is picked.
 */
export async function policyChoice(account, present, suggested = "read-only") {
  const [stored, buckets] = await Promise.all([listAll("policies"), listAll("buckets")]);
  const box = input({ value: (present ?? [suggested]).join(" ") });
  box.setAttribute("list", "policies");
  const typed = () => box.value.split(" ").filter(Boolean);
  const [bucket, rights] = [select([]), select(BUCKET_RIGHTS, ":read-write")];
  let picked = present ? "" : suggested;
  function pick() {
    const others = typed().filter((name) => name !== picked);
    const wanted = bucket.value && `bucket:${bucket.value}${rights.value}`;
    picked = others.includes(wanted) ? "" : wanted;
    box.value = [...others, picked].join(" ").trim();
  }
  function offerBuckets() {
    const own = buckets.filter((one) => one.account === (typeof account === "string" ? account : account.value));
    const hadBucket = bucket.value;
    fill(bucket, new Option("None", ""), ...own.map(({ name }) => new Option(name)));
    if (hadBucket) pick();
  }
  offerBuckets();
  if (typeof account !== "string") account.onchange = offerBuckets;
  bucket.onchange = pick;
  rights.onchange = () => bucket.value && pick();

  /** Throws if a new one names a bucket that does not exist. */
  async function chosen() {
    const names = typed();
    for (const name of names.filter((name) => !present?.includes(name))) {
      const named = /^bucket:([^:]+)/.exec(name)?.[1];
      if (named && !(await call("GET", path`buckets/${named}`).catch(tolerate(404))))
        throw new Error(`There is no bucket “${named}”. Check its name, or create it first.`);
    }
    return names;
  }
  const offered = [...READY_MADE_POLICIES, ...stored.map(({ name }) => name)].map((name) => new Option(name));
  const hint = "Separated by spaces. `read-only`, `read-write` and `full` cover all buckets of the account.";
  const policies = field("Policies", box, hint);
  policies.append(element("datalist", { id: "policies" }, offered));
  const isEmpty = () => typed().length === 0;
  return Object.assign(div("stack", field("Bucket", bucket), field("Rights in the bucket", rights), policies), { chosen, isEmpty });
}
