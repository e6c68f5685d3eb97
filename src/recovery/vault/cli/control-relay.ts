/** Relay of one control request, which `kubectl twinrun vault` starts in the pod of the chart's vault. */
import type { Readable, Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { messageOf } from "../../../lib/failure.ts";
import { isJson } from "../../../lib/json-merge.ts";
import { findVaultAccess } from "../../api/vault-access.ts";
import { connectToLocalVault, ControlFailure } from "./control-client.ts";
import type { ControlLine, ControlRequest } from "./control-messages.ts";

/**
 * Copies the vault's response to `output`. The end of `input` cancels the request. The admission policy twinrun-vault-commands has
 * checked the access and the user, but not the request.
 */
export async function relayControlRequest(args: readonly string[], input: Readable, output: Writable): Promise<void> {
  const [runDirectory = "", access = "read", by, text = ""] = args;
  try {
    const request: unknown = JSON.parse(text);
    const needed = isJson(request) ? findVaultAccess(request["tag"]) : undefined;
    if (needed !== "read" && needed !== access) {
      throw new ControlFailure({ code: "NotAllowed" }, `this request is not available with ${access} access`);
    }
    const response = await connectToLocalVault(runDirectory)({ ...(request as ControlRequest), by } as ControlRequest);
    input.once("end", () => response.destroy()).resume();
    // The client notices an incomplete response by itself.
    await pipeline(response, output, { end: false }).catch(() => undefined);
  } catch (error) {
    const code = error instanceof ControlFailure ? error.detail.code : "BadRequest";
    const message = code === "NotRunning" ? "the vault is starting or has failed: see its pod's log" : messageOf(error);
    output.write(`${JSON.stringify({ tag: "failed", code, message } satisfies ControlLine)}\n`);
  } finally {
    input.destroy();
  }
}
