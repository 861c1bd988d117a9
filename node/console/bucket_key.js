// A key for one bucket. Always holds: it belongs to a new user, whose only policy names that bucket.

/** @import { Bucket } from "./answers.js" */
import { call, isUser, path } from "./api.js";
import { requireBucketOf } from "./choices.js";
import { ask } from "./dialogs.js";
import { paragraph } from "./dom.js";
import { expiryChoice } from "./expiry.js";
import * as iam from "./iam.js";
import { descriptionField, KEY_UNSEEN, showSecret } from "./keys.js";
import { field, input, select } from "./widgets.js";

/** A user's name has at most 64 characters. */
const STEM_MAX = 46;

/** @param {string} bucket */
export function askForBucketKey(bucket) {
  const rights = select([
    ["read-only", "Read"],
    ["read-write", "Read and write"],
  ]);
  const expiry = expiryChoice();
  const description = input();
  async function submit() {
    const suffix = crypto.getRandomValues(new Uint32Array(1)).join("");
    const [user, policy] = [`${bucket.slice(0, STEM_MAX)}-key-${suffix}`, `bucket:${bucket}:${rights.value}`];
    await requireBucketOf(policy);
    if (isUser()) return iam.createUserWithKey(user, policy, expiry.moment(), description.value);
    /** @type {Bucket} */
    const { account } = await call("GET", path`buckets/${bucket}`);
    return call("POST", "identities", { account, user, policies: [policy], description: description.value, expires_s: expiry.seconds() });
  }
  ask({
    title: `A key for ${bucket}`,
    content: [
      paragraph("The key belongs to a new user that is named after the bucket. It gets no right to any other bucket."),
      field("Rights", rights, "Writing includes deleting objects. Neither changes the bucket's settings."),
      descriptionField(description),
      field("Expires", expiry),
    ],
    verb: "Create",
    ifLost: KEY_UNSEEN,
    submit,
    done: showSecret,
  });
}
