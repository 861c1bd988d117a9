// Asks the cluster how it would decide a request, and why.

import { inquire } from "./api.js";
import { form } from "./dialogs.js";
import { div, element, fill, literal, paragraph, small } from "./dom.js";
import { capitalized, parsePlace } from "./format.js";
import { card, editor, field, input, notice, prose } from "./widgets.js";

export function policyTest() {
  const key = input({ placeholder: "Anonymous" });
  const action = input({ required: true, value: "s3:GetObject" });
  const resource = input({ required: true, placeholder: "bucket/key" });
  const values = editor("", 2);
  const answer = div("stack");
  const fields = [
    div("columns", field("Access key", key), field("Action", action), field("Resource", resource)),
    field("Conditions", values, "Optional, one on each line, such as `aws:SourceIp=10.0.0.7`."),
  ];
  const question = form(fields, div("row", element("button", "primary", "Explain")), async () => {
    fill(answer);
    const typed = resource.value.trim();
    const arn = /^(arn:|\*$)/.test(typed) ? typed : `arn:aws:s3:::${parsePlace(typed)}`;
    const { allowed, reason, bucket_is_missing, depends_on_object } = await inquire("policy-tests", {
      access_key: key.value.trim() || undefined,
      action: action.value.trim(),
      resource: arn,
      values: values.value
        .split("\n")
        .map((line) => line.trim())
        .filter(Boolean),
    });
    const assumptions = [
      small("Resource: ", literal(arn)),
      bucket_is_missing && small("The bucket does not exist. It was taken to be a new one of the caller's account."),
      depends_on_object && small("No object was read. It was taken to be private, and tagged only as the conditions say."),
    ];
    fill(
      answer,
      notice(
        allowed ? "good" : "bad",
        element("h3", {}, allowed ? "Allowed" : "Denied"),
        paragraph(prose(capitalized(reason))),
        assumptions,
      ),
    );
  });
  question.oninput = () => fill(answer);
  return card("Why was this denied?", question, answer);
}
