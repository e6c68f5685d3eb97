/**
 * A reset whose call has timed out. virt-launcher's polls of a hung guest agent occupy its connection to libvirt, so a reset can
 * wait there for longer than the 10 s that virt-api allows. It still happens, and the engine's count of resets shows when.
 */
import { lastRequestAnnotations, powerAnnotations } from "../../../api/requests.ts";

export const RESET_DELAY_SECONDS_MAX = 90;

/** `resetsCount` is what the replica in the VMI `vmiName` had reported before the call. */
export type DelayedReset = { readonly since: string; readonly vmiName: string; readonly resetsCount: number };

/** Stored in place of the last request, until the completed request overwrites it. */
export const encodeDelayedReset = ({ since, vmiName, resetsCount }: DelayedReset, request: string): string =>
  `delayed ${since} ${vmiName} ${resetsCount} ${request}`;

/** Undefined unless the call for the present request has timed out. */
export function findDelayedReset(annotations: Readonly<Record<string, string>> = {}): DelayedReset | undefined {
  const last = annotations[lastRequestAnnotations[powerAnnotations.reset] ?? ""] ?? "";
  const [, since = "", vmiName = "", count, request] = /^delayed (\S+) (\S+) (\d+) (.*)$/s.exec(last) ?? [];
  return request !== undefined && request === annotations[powerAnnotations.reset]
    ? { since, vmiName, resetsCount: Number(count) }
    : undefined;
}
