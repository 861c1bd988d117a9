// Fields that offer the cluster's accounts, policies and buckets.

import { call, listAll, path, tolerate } from "./api.js";
import { div, element, fill } from "./dom.js";
import * as s3 from "./s3.js";
import { limitsOf, requireEffect, widerWarning } from "./wider_rights.js";
import { field, input, select } from "./widgets.js";

const FIRST_ACCOUNT = "000000000001";
const READY_MADE_POLICIES = ["read-only", "read-write", "full"];
/** The endings of `bucket:NAME`. @type {[string, string][]} */
const BUCKET_RIGHTS = [
  [":read-write", "Read and write objects"],
  [":read-only", "Read only"],
  [":replica", "Receive remote copies"],
  ["", "Everything, with settings"],
];

/** Names by account number. */
export const accountNames = async () => new Map((await listAll("accounts")).map(({ account, name }) => [account, name]));

export const accountChoice = async (chosen = FIRST_ACCOUNT) => select([...(await accountNames())], chosen);

/**
 * Throws if a `bucket:NAME` policy names a bucket that does not exist, or one of another account that does not admit this one.
 * @param {string} policy @param {string} [account] Left out for a tenant, which may not see the buckets of others.
 */
export async function requireBucketOf(policy, account) {
  const name = /^bucket:([^:]+)/.exec(policy)?.[1];
  if (!name) return;
  // Only a bucket that exists is refused with 403.
  const bucket = await call("GET", path`buckets/${name}`).catch((error) => (error.status === 403 ? {} : tolerate(404)(error)));
  if (!bucket) throw new Error(`There is no bucket “${name}”. Check its name, or create it first.`);
  if (!account || !bucket.account || bucket.account === account || bucket.public) return;
  const setting = (/** @type {string} */ kind) => s3.request("GET", name, { [kind]: "" }).then((answer) => answer.text(), tolerate(404));
  const [granted, ownership] = await Promise.all([setting("policy"), setting("ownershipControls")]);
  // Where ACLs are on, any single object may be shared, so no answer about the bucket rules that out.
  if (!ownership?.includes("BucketOwnerEnforced")) return;
  const canonical = (await listAll("accounts")).find((one) => one.account === account)?.canonical_id ?? account;
  const owner = bucket.account_name ?? bucket.account;
  if (!granted?.includes(account) && !granted?.includes(canonical))
    throw new Error(
      `The bucket “${name}” belongs to the account ${owner}. Choose that account, or name this one in the bucket's policy first.`,
    );
}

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
  const accountNumber = () => (typeof account === "string" ? account : account.value);
  const typed = () => box.value.split(/,?\s+/).filter(Boolean);
  const [bucket, rights] = [select([]), select(BUCKET_RIGHTS, ":read-write")];
  const warning = div("stack");
  /** What the picker has added, and takes back when another bucket is picked. A change to rights that were there before stays. */
  let added = present ? "" : suggested;
  /** The rights that the user chose last. Those that are only shown for one bucket must not pass to the next. */
  let preferred = rights.value;
  const isOfBucket = (/** @type {string} */ name) => limitsOf(name)?.bucket === bucket.value;
  const fresh = () => typed().filter((name) => !present?.includes(name));
  function pickBucket() {
    const names = typed().filter((name) => name !== added);
    added = bucket.value && !names.some(isOfBucket) ? `bucket:${bucket.value}${preferred}` : "";
    box.value = [...names, added].join(" ").trim();
    describe();
  }
  /** Rights add up, so the choice takes the place of all the bucket's ready-made policies. */
  function pickRights() {
    preferred = rights.value;
    const wanted = `bucket:${bucket.value}${preferred}`;
    if (isOfBucket(added)) added = wanted;
    box.value = [...typed().filter((name) => !isOfBucket(name)), wanted].join(" ");
    describe();
  }
  /** Shows the widest rights that the list has in the picked bucket, and what allows more than that. */
  function describe() {
    const own = typed().filter(isOfBucket);
    const [widest] = own.toSorted((a, b) => (limitsOf(b)?.rank ?? 0) - (limitsOf(a)?.rank ?? 0));
    if (widest) rights.value = widest.slice(`bucket:${bucket.value}`.length);
    else rights.selectedIndex = -1;
    rights.disabled = !bucket.value;
    fill(warning, widerWarning([...fresh(), ...own], typed()));
  }
  function offerBuckets() {
    const own = buckets.filter((one) => one.account === accountNumber());
    const hadBucket = bucket.value;
    fill(bucket, new Option("None", ""), ...own.map(({ name }) => new Option(name)));
    if (hadBucket) pickBucket();
  }
  offerBuckets();
  describe();
  if (typeof account !== "string") account.onchange = offerBuckets;
  bucket.onchange = pickBucket;
  rights.onchange = pickRights;
  box.oninput = describe;

  /** Throws if a new one names a bucket that it cannot reach, or would limit nothing. */
  async function chosen() {
    const names = typed();
    requireEffect([...fresh(), ...names.filter(isOfBucket)], names);
    for (const name of fresh()) await requireBucketOf(name, accountNumber());
    return names;
  }
  const offered = [...READY_MADE_POLICIES, ...stored.map(({ name }) => name)].map((name) => new Option(name));
  const hint = "Separated by spaces. `read-only`, `read-write` and `full` cover all buckets of the account.";
  const policies = field("Policies", box, hint);
  policies.append(element("datalist", { id: "policies" }, offered));
  const isEmpty = () => typed().length === 0;
  const inBucket = field("Rights in the bucket", rights, "The bucket's own policy can grant more.");
  return Object.assign(div("stack", field("Bucket", bucket), inBucket, policies, warning), { chosen, isEmpty });
}
