// Fields that offer the cluster's accounts and policies.

import { listAll } from "./api.js";
import { element } from "./dom.js";
import { field, input, select } from "./widgets.js";

const FIRST_ACCOUNT = "000000000001";
const READY_MADE_POLICIES = ["read-only", "read-write", "full"];

/** Names by account number. */
export const accountNames = async () => new Map((await listAll("accounts")).map(({ account, name }) => [account, name]));

export const accountChoice = async (chosen = FIRST_ACCOUNT) => select([...(await accountNames())], chosen);

/** @param {string[]} chosen */
export async function policyChoice(chosen) {
  const names = [...READY_MADE_POLICIES, ...(await listAll("policies")).map(({ name }) => name)];
  const box = input({ value: chosen.join(" ") });
  box.setAttribute("list", "policies");
  const made = field(
    "Policies",
    box,
    "Separated by spaces: `read-only`, `read-write`, `full`, `bucket:NAME`, `bucket:NAME:read-only`, or a stored policy.",
  );
  made.append(
    element(
      "datalist",
      { id: "policies" },
      names.map((name) => new Option(name)),
    ),
  );
  return Object.assign(made, { chosen: () => box.value.split(" ").filter(Boolean) });
}
