/**
 * The request to stop a VM before its servers lose power. It names the boots and the time that it is meant for, so it needs no
 * state in the operator, and stops nothing if it is seen only after the outage, or comes back with a backup.
 */
import { z } from "zod";
import { parseJsonObject } from "../lib/json-merge.ts";
import type { PowerStatus } from "./power.ts";
import { powerAnnotations } from "./requests.ts";

const time = z.iso.datetime({ offset: true });

const shutdownRequest = z.object({
  at: time,
  /** When the servers may power off. Without it, the VMs have to be off by `until`. */
  deadline: time.optional(),
  /** When the VM starts again if its nodes have not rebooted. */
  until: time,
  /** `status.nodeInfo.bootID` of the VM's nodes. */
  bootIds: z.record(z.string(), z.string()),
});

export type ShutdownRequest = z.output<typeof shutdownRequest>;

type Annotated = { readonly metadata: { readonly annotations?: Readonly<Record<string, string>> | undefined } };

export const hasShutdownRequest = ({ metadata }: Annotated): boolean =>
  metadata.annotations?.[powerAnnotations.stopUntilReboot] !== undefined;

/** Undefined if there is none, or if it is malformed. */
export function readShutdownRequest({ metadata }: Annotated): ShutdownRequest | undefined {
  const text = metadata.annotations?.[powerAnnotations.stopUntilReboot];
  return text === undefined ? undefined : shutdownRequest.safeParse(parseJsonObject(text)).data;
}

export const isStoppedUntilReboot = (power: PowerStatus | undefined): boolean => power?.until !== undefined;
