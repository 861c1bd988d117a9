// A key pair in the forms that common clients read. Generated keys have no character that these forms would need to escape.

import { login } from "./api.js";
import { copyButton } from "./dialogs.js";
import { div } from "./dom.js";
import { editor, field, select } from "./widgets.js";

/** @param {{access_key: string, secret_key: string}} pair */
export function clientSettings({ access_key, secret_key }) {
  const endpoint = login.session?.s3_url ?? "https://S3-ENDPOINT";
  const region = login.session?.region;
  /** @type {Record<string, string[]>} */
  const forms = {
    "Environment variables": [
      `export AWS_ENDPOINT_URL='${endpoint}'`,
      `export AWS_REGION='${region}' AWS_DEFAULT_REGION='${region}'`,
      `export AWS_ACCESS_KEY_ID='${access_key}'`,
      `export AWS_SECRET_ACCESS_KEY='${secret_key}'`,
    ],
    "AWS CLI (~/.aws/config)": [
      "[profile keepstone]",
      `endpoint_url = ${endpoint}`,
      `region = ${region}`,
      `aws_access_key_id = ${access_key}`,
      `aws_secret_access_key = ${secret_key}`,
    ],
    "rclone (rclone.conf)": [
      "[keepstone]",
      "type = s3",
      "provider = Other",
      `endpoint = ${endpoint}`,
      `region = ${region}`,
      `access_key_id = ${access_key}`,
      `secret_access_key = ${secret_key}`,
      // Otherwise rclone tries to create the bucket, which a key for one bucket may not.
      "no_check_bucket = true",
    ],
    "MinIO client": [`mc alias set --api S3v4 -- keepstone '${endpoint}' '${access_key}' '${secret_key}'`],
  };
  const client = select(Object.keys(forms));
  const box = Object.assign(editor("", 5), { readOnly: true });
  function show() {
    box.value = `${forms[client.value]?.join("\n")}\n`;
  }
  client.onchange = show;
  show();
  return div("stack", field("Client", client), div("copyable", field("Client settings", box), copyButton(box)));
}
