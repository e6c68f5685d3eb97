/**
 * Schema of the hardware state file, which persists across agent restarts. `calmSinceMs` is when a fault's symptom ended.
 */
import { z } from "zod";
import { HARDWARE_CODES, type HardwareCode } from "../../cluster/core/faults/hardware-faults.ts";
import type { HardwareState } from "./core/hardware-state.ts";
import { HARDWARE_SOURCES } from "./core/part-readings.ts";

const anyCode = z.enum(Object.keys(HARDWARE_CODES) as HardwareCode[]);
const tally = z.object({
  last: z.number(),
  recent: z.array(z.object({ atMs: z.number(), count: z.number() })).readonly(),
});
const knownPart = z.object({
  id: z.string(),
  part: z.string(),
  source: z.enum(HARDWARE_SOURCES),
  bootId: z.string(),
  tallies: z.record(z.string(), tally),
  wasSound: z.boolean(), // The part has been seen healthy.
  suspected: anyCode.optional(),
  fault: z
    .object({ code: anyCode, message: z.string(), since: z.string(), calmSinceMs: z.number().optional() })
    .optional(),
});

/** Parses the stored state. An invalid entry is dropped, so its part counts as new. */
export const parseHardwareState = (stored: unknown): HardwareState =>
  Array.isArray(stored) ? stored.flatMap((each) => knownPart.safeParse(each).data ?? []) : [];
