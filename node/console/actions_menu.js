// What can be done to an object, a folder or a whole bucket, beyond the buttons of its row.

/** @import { IconName } from "./icons.js" */
import { isAdmin } from "./api.js";
import { askToDownload } from "./archive.js";
import { openAudit } from "./audit.js";
import { askToEmpty } from "./deletion.js";
import { openDialog } from "./dialogs.js";
import { div, literal } from "./dom.js";
import { icon } from "./icons.js";
import { askToMove } from "./moving.js";
import { askToRestore } from "./restoring.js";
import { button } from "./widgets.js";

/** @param {import("./moving.js").Subject} subject @param {() => unknown} reload */
export function openActions(subject, reload) {
  const { bucket, key, isFolder } = subject;
  /** @param {IconName} name @param {string} label @param {() => unknown} action */
  function choice(name, label, action) {
    function choose() {
      dialog.close();
      return action();
    }
    return button([icon(name), label], choose, "quiet");
  }
  const choices = [
    isFolder && choice("download", "Download as ZIP", () => askToDownload(bucket, key)),
    key && choice("rename", "Rename", () => askToMove("Rename", subject, reload)),
    choice("move", "Move", () => askToMove("Move", subject, reload)),
    choice("copy", "Copy", () => askToMove("Copy", subject, reload)),
    isFolder && choice("time", "Restore to a point in time", () => askToRestore(bucket, key, reload)),
    isAdmin() && choice("overview", "Audit", () => openAudit(bucket, key, isFolder)),
    !key && choice("remove", "Empty bucket", () => askToEmpty(bucket, reload)),
  ];
  const dialog = openDialog(literal(key || bucket), div("tight", choices), "menu");
}
