// Calls of the IAM API through the admin port, as the signed-in user. Always holds: the API alone decides what that user may do.

import { send } from "./api.js";
import * as xml from "./xml.js";

/** @typedef {Record<string, string | undefined>} Parameters */
/** @typedef {{access_key: string, secret_key: string}} KeyPair */

/** @param {string} action @param {Parameters} parameters */
export async function call(action, parameters = {}) {
  const given = Object.entries({ Action: action, Version: "2010-05-08", ...parameters });
  const pairs = given.flatMap(([name, value]) => (value === undefined ? [] : [`${name}=${encodeURIComponent(value)}`]));
  const request = { method: "POST", changesNothing: /^(List|Get)/.test(action) };
  return xml.parse(await (await send(`iam?${pairs.join("&")}`, request)).text());
}

/**
 * One page of a listing. `next` is the following page's marker, or empty.
 * @param {string} action @param {Parameters} parameters
 */
export async function page(action, parameters) {
  const answer = await call(action, parameters);
  const members = xml.all(answer, `${action}Result > * > member`);
  return { members, next: xml.text(answer, "IsTruncated") === "true" ? xml.text(answer, "Marker") : "" };
}

/** A whole listing of what a user has, which always fits one page. @param {string} action @param {string} user */
export const ofUser = async (action, user) => (await page(action, { UserName: user, MaxItems: "1000" })).members;

/** @param {string} user @param {string} expiration In ISO 8601, or empty. @returns {Promise<KeyPair>} */
export async function createKey(user, expiration, description = "") {
  const parameters = { UserName: user, Expiration: expiration || undefined, Description: description || undefined };
  const answer = await call("CreateAccessKey", parameters);
  return { access_key: xml.text(answer, "AccessKeyId"), secret_key: xml.text(answer, "SecretAccessKey") };
}

/**
 * A new user with one ready-made policy and a key. A user that exists is refused: it may have other rights.
 * If a later step fails, the user is removed again, or the error says that it stays.
 * @param {string} user @param {string} policy Empty for none. @param {string} expiration
 */
export async function createUserWithKey(user, policy, expiration, description = "") {
  const attachment = { UserName: user, PolicyArn: `arn:aws:iam::aws:policy/${policy}` };
  let isAttached = false;
  await call("CreateUser", { UserName: user });
  try {
    if (policy) await call("AttachUserPolicy", attachment);
    isAttached = Boolean(policy);
    return await createKey(user, expiration, description);
  } catch (error) {
    try {
      if (isAttached) await call("DetachUserPolicy", attachment);
      await call("DeleteUser", { UserName: user });
    } catch {
      if (error instanceof Error) error.message += ` The new user ${user} was not removed again: see Access.`;
    }
    throw error;
  }
}

/** A user's managed policies, inline policies and groups. @param {string} user */
export async function rightsOf(user) {
  const [attached, inline, groups] = await Promise.all([
    ofUser("ListAttachedUserPolicies", user),
    ofUser("ListUserPolicies", user),
    ofUser("ListGroupsForUser", user),
  ]);
  return {
    attached: attached.map((policy) => ({ name: xml.text(policy, "PolicyName"), arn: xml.text(policy, "PolicyArn") })),
    inline: inline.map((policy) => policy.textContent ?? ""),
    groups: groups.map((group) => xml.text(group, "GroupName")),
  };
}

/**
 * The same as one list, each with the call that takes it from the user.
 * @param {string} UserName @returns {Promise<{label: string, action: string, parameters: Parameters}[]>}
 */
export async function grantsOf(UserName) {
  const { attached, inline, groups } = await rightsOf(UserName);
  return [
    ...attached.map(({ name, arn }) => ({ label: `Policy ${name}`, action: "DetachUserPolicy", parameters: { UserName, PolicyArn: arn } })),
    ...inline.map((name) => ({ label: `Inline policy ${name}`, action: "DeleteUserPolicy", parameters: { UserName, PolicyName: name } })),
    ...groups.map((name) => ({ label: `Group ${name}`, action: "RemoveUserFromGroup", parameters: { UserName, GroupName: name } })),
  ];
}

/** Removes a user that has no key, after its policies and memberships. @param {string} user */
export async function removeUser(user) {
  // A key that was made meanwhile would gain rights with each Deny that goes.
  if ((await ofUser("ListAccessKeys", user)).length) throw new Error(`${user} has a key by now. Remove that first.`);
  for (const { action, parameters } of await grantsOf(user)) await call(action, parameters);
  await call("DeleteUser", { UserName: user });
}
