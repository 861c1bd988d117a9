// A tenant changes the rights of one of its users. Always holds: nothing is removed unless the new policy was attached.

import { tolerate } from "./api.js";
import { requireBucketOf } from "./choices.js";
import { ask } from "./dialogs.js";
import { div, element, fill, paragraph } from "./dom.js";
import * as iam from "./iam.js";
import { redraw } from "./route.js";
import { requireEffect, widerWarning } from "./wider_rights.js";
import { checkbox, field, input } from "./widgets.js";
import * as xml from "./xml.js";

const READY_MADE = "arn:aws:iam::aws:policy/";

/** @param {string} user */
export async function changeRights(user) {
  const [held, listed] = await Promise.all([iam.grantsOf(user), iam.page("ListPolicies", { MaxItems: "1000" }).catch(tolerate(403))]);
  const known = (listed?.members ?? []).map((policy) => ({ name: xml.text(policy, "PolicyName"), arn: xml.text(policy, "Arn") }));
  const grants = held.map((grant) => ({ ...grant, box: input({ checked: true }) }));
  const added = input();
  added.setAttribute("list", "policies");
  const adding = field("Add a policy", added, "A name or an ARN, such as `read-write` or `bucket:photos:read-only`.");
  adding.append(
    element(
      "datalist",
      { id: "policies" },
      known.map(({ name }) => new Option(name)),
    ),
  );

  /** @param {string} name */
  function arnOf(name) {
    const arns = known.filter((policy) => policy.name === name).map(({ arn }) => arn);
    if (arns.length > 1) throw new Error(`Two policies have this name. Enter ${arns.join(" or ")}.`);
    return arns[0] ?? (name.startsWith("arn:") ? name : READY_MADE + name);
  }
  // A policy of the account keeps its whole ARN here, because it may have the name of a ready-made one.
  const nameOf = (/** @type {string} */ arn) => arn.replace(READY_MADE, "");
  const kept = () => grants.filter(({ box }) => box.checked).map(({ label, parameters }) => nameOf(parameters.PolicyArn ?? label));
  const warning = div("stack");
  async function submit() {
    const PolicyArn = added.value.trim() && arnOf(added.value.trim());
    if (PolicyArn) {
      requireEffect([nameOf(PolicyArn)], kept());
      await requireBucketOf(nameOf(PolicyArn));
      await iam.call("AttachUserPolicy", { UserName: user, PolicyArn });
    }
    for (const { box, action, parameters, label } of grants) {
      if (box.checked || parameters.PolicyArn === PolicyArn) continue;
      await iam
        .call(action, parameters)
        .catch(tolerate(404))
        .catch((error) => {
          throw new Error(`${label} may still apply, but the changes before it were made. ${error.message}`);
        });
    }
  }
  const content = div(
    "stack",
    adding,
    grants.length > 0 && paragraph("Clear what the user is to lose. Any Deny in it ends too. An inline policy is deleted permanently."),
    grants.map(({ label, box }) => checkbox(label, box)),
    warning,
  );
  content.oninput = () => fill(warning, widerWarning([nameOf(added.value.trim())], kept()));
  ask({
    title: `Rights of ${user}`,
    content,
    verb: "Save",
    submit,
    done: redraw,
  });
}
