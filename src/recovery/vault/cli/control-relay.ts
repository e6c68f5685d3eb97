/** Relay of one control request, which `kubectl twinrun vault` starts in the pod of the chart's vault. */
import type { Readable, Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { messageOf } from "../../../lib/failure.ts";
import { isJson } from "../../../lib/json-merge.ts";
import { connectToLocalVault, ControlFailure } from "./control-client.ts";
import type { ControlLine, ControlRequest } from "./control-messages.ts";

const READ_TAGS: readonly unknown[] = ["status", "points", "group", "report"] satisfies ControlRequest["tag"][];
/** The chart's vault runs no VMs, so `start` and the like are missing. */
const WRITE_TAGS: readonly unknown[] = [
  ...READ_TAGS,
  ...(["verify", "test", "export", "stop", "confirm", "remove"] satisfies ControlRequest["tag"][]),
];

export const isReadRequest = ({ tag }: ControlRequest): boolean => READ_TAGS.includes(tag);

/**
 * Copies the vault's response to `output`. The end of `input` cancels the request. The admission policy twinrun-vault-commands has
 * checked the access and the user, but not the request.
 */
export async function relayControlRequest(args: readonly string[], input: Readable, output: Writable): Promise<void> {
  const [runDirectory = "", access, by, text = ""] = args;
  try {
    const request: unknown = JSON.parse(text);
    if (!isJson(request) || !(access === "write" ? WRITE_TAGS : READ_TAGS).includes(request["tag"])) {
      throw new ControlFailure({ code: "NotAllowed" }, `this request is not available with ${access} access`);
    }
    const response = await connectToLocalVault(runDirectory)({ ...request, by } as ControlRequest);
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
