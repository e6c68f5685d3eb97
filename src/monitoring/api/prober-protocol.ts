/**
 * What the operator and a prober tell one another: `POST /round` over mutual TLS, JSON both ways, every few seconds.
 *
 * The request is the whole order, and replaces the one before. The answer has the samples since the last answer. A prober keeps
 * nothing else, and stops probing when no order comes. Samples have ages instead of times, so that clocks of two hosts never meet.
 *
 * `twinrun prober --listen HOST:PORT --cert FILE --key FILE --ca FILE [--credentials DIR] [--log-level LEVEL]` is the program. It
 * answers only `twinrun://operator/`, and is `twinrun://prober/NAMESPACE` itself. The entries of a Secret are DIR/SECRET/username and
 * DIR/SECRET/password.
 */
import { z } from "zod";
import { parseInput } from "../../api/checked-input.ts";
import { counter, measure, oneOf, struct, text } from "../../api/fields.ts";
import { probe } from "../../api/monitoring.ts";

export const PROBER_PORT = 7800;
/** Nothing listens on this port: the round trip to an address of `paths` is the time until it refuses a connection there. */
export const PATH_PORT = 7801;
/** The most probes that one prober is given. */
export const TARGETS_MAX = 1_024;

const address = z.union([z.ipv4(), z.ipv6()], "an IP address");

const probeOrder = struct({
  /** `id` is the operator's name for the target. A target keeps its connection while all its fields stay the same. */
  targets: z.array(struct({ id: text(400), address, probe })).max(TARGETS_MAX),
  /** Addresses below guests, such as that of the prober on their node. A refused connection to one takes one round trip. */
  paths: z.array(address).max(TARGETS_MAX),
});

/** The parts of a request; they add up to the whole. A part that did not happen is absent. */
export const PROBE_PHASES = ["connect", "tls", "login", "processing", "transfer"] as const;
export type ProbePhase = (typeof PROBE_PHASES)[number];

export const PROBE_FAILURES = [
  "Refused",
  "Unreachable",
  "TimedOut",
  "Closed",
  "WrongAnswer",
  "LoginFailed",
  "NoCredentials",
] as const;

/** A tenant can answer in a prober's place, and absurd times would spoil the export by OTLP that all tenants share. */
const durationMs = measure().max(1e9, "a number from 0 to 1000000000");

const probeSample = struct({
  /** How long before the answer the request ended. */
  ageMs: durationMs,
  /** How long the request took, or how long it was waited for. */
  ms: durationMs,
  phases: z.partialRecord(oneOf(PROBE_PHASES), durationMs),
  /** How often the prober had to wait for the guest before it could go on. */
  roundTripsCount: counter(),
  /** Absent if the answer was right. The message has the remedy, and nothing that the guest said but a status or an error code. */
  failure: struct({ code: oneOf(PROBE_FAILURES), message: text(256) }).optional(),
  /** The request has hung for seconds and is still waited for, so `ms` is a lower bound. Its end gives another sample. */
  isPending: z.boolean().optional(),
});

/** A prober keeps so many samples of a target, the newest. */
export const SAMPLES_MAX = 64;

const probeResults = struct({
  targets: z.array(struct({ id: text(400), samples: z.array(probeSample).max(SAMPLES_MAX) })).max(TARGETS_MAX),
  /** The round trips that were answered, in milliseconds. */
  paths: z.array(struct({ address, roundTripsMs: z.array(durationMs).max(SAMPLES_MAX) })).max(TARGETS_MAX),
  /** How long the prober was ready but without a processor since the last answer, and how long ago that answer was. */
  own: struct({ waitMs: measure(), runMs: measure(), sinceMs: measure() }).optional(),
});

export type ProbeOrder = z.output<typeof probeOrder>;
export type ProbeSample = z.output<typeof probeSample>;
export type ProbeResults = z.output<typeof probeResults>;

/** Throws InputFailure with every mistake. */
export const parseProbeOrder = (value: unknown): ProbeOrder => parseInput(probeOrder, value, "the operator's order");

/** `subject` says where the answer comes from. Throws InputFailure with every mistake. */
export const parseProbeResults = (value: unknown, subject: string): ProbeResults =>
  parseInput(probeResults, value, subject);
