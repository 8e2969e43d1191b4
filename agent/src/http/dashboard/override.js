// The dialog that confirms an override.

/** @import { Coverage } from "./views" */

import { message, send } from "./api.js";
import { byId, fill } from "./dom.js";

/** @type {Record<string, string>} */
const QUESTIONS = { force_open: "Reject all calls to", disable: "Allow all calls to", force_close: "Remove the override of" };

/**
 * Connects the buttons. Returns the function that tells the dialog about the cluster.
 * @param {string} service
 * @param {() => void} onApplied
 * @returns {(coverage: Coverage) => void}
 */
export function offerOverrides(service, onApplied) {
  const dialog = /** @type {HTMLDialogElement} */ (byId("confirm"));
  const form = /** @type {HTMLFormElement} */ (byId("override"));
  let action = "";
  for (const button of byId("actions").querySelectorAll("button")) {
    button.addEventListener("click", () => {
      action = button.dataset.action ?? "";
      fill("confirm-what", `${QUESTIONS[action]} ${service}?`);
      byId("lasting").hidden = action === "force_close";
      fill("trouble");
      dialog.showModal();
    });
  }
  byId("no").addEventListener("click", () => dialog.close());
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    try {
      const { unconfirmed, rejecting = [] } = await apply(service, action, new FormData(form));
      const gaps = [];
      if (unconfirmed.length > 0) gaps.push(`not yet confirmed by ${unconfirmed.join(", ")}`);
      if (rejecting.length > 0 && action !== "force_open") gaps.push(`calls are still rejected by ${rejecting.join(", ")}`);
      if (gaps.length > 0) fill("trouble", `Applied, but ${gaps.join(", and ")}.`);
      else dialog.close();
      onApplied();
    } catch (error) {
      fill("trouble", message(error));
    }
  });
  return ({ node, hosts }) => {
    byId("reach").hidden = hosts === 1;
    byId("this-host").textContent = `${node} only`;
  };
}

/**
 * Returns the hosts that have not confirmed the override, and the names that still reject calls.
 * @param {string} service
 * @param {string} action
 * @param {FormData} fields
 * @returns {Promise<{ unconfirmed: string[], rejecting?: string[] }>}
 */
async function apply(service, action, fields) {
  const [lasting, token] = [action === "force_close" ? "" : fields.get("for"), String(fields.get("token"))];
  const cluster = !byId("reach").hidden && fields.get("reach") === "cluster";
  const body = { service, action, cluster, reason: fields.get("reason") || null, for_ms: lasting ? Number(lasting) : null };
  // An Authorization header would replace the browser's login at a reverse proxy.
  // Without this header the agent would answer 401, which also ends that login.
  const headers = { "content-type": "application/json", "breakerd-token": token.trim() || "none" };
  return await send("v1/operate", { method: "POST", headers, body: JSON.stringify(body) });
}
