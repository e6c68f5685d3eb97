/**
 * Protocol between the operator and a prober: `POST /round` over mutual TLS, JSON both ways, every few seconds.
 *
 * The request is the complete assignment and replaces the previous one. The response has the samples since the last
 * response. A prober has no other state, and stops probing when requests stop. Samples have ages instead of timestamps,
 * so the clocks of two hosts are never compared.
 *
 * The command is `twinrun prober --listen HOST:PORT --cert FILE --key FILE --ca FILE [--credentials DIR] [--log-level
 * LEVEL]`. It accepts only `twinrun://operator/`, and its own identity is `twinrun://prober/NAMESPACE`. The entries of
 * a Secret are DIR/SECRET/username and DIR/SECRET/password.
 */
import { z } from "zod";
import { parseInput } from "../../api/checked-input.ts";
import { counter, measurement, oneOf, struct, text } from "../../api/fields.ts";
import { probe } from "../../api/monitoring.ts";

export const PROBER_PORT = 7800;
/** Nothing listens on this port: the round trip to an address of `paths` is the time until it refuses a connection there. */
export const PATH_PORT = 7801;
/** Maximum number of probes per prober. */
export const TARGETS_MAX = 1_024;

const address = z.union([z.ipv4(), z.ipv6()], "an IP address");

const probeAssignment = struct({
  /** `id` is the operator's name for the target. A target keeps its connection while all its fields stay the same. */
  targets: z.array(struct({ id: text(400), address, probe })).max(TARGETS_MAX),
  /** Addresses next to the guests, such as that of the prober on their node. A refused connection takes one round trip. */
  paths: z.array(address).max(TARGETS_MAX),
});

/** The phases of a request, which add up to its duration. A phase that did not occur is absent. */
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

/** A tenant can impersonate a prober, and absurd durations would corrupt the OTLP export that all tenants share. */
const durationMs = measurement().max(1e9, "a number from 0 to 1000000000");

/** The last time that X.509 and RFC 3339 can express. */
export const CERTIFICATE_TIME_MAX_MS = Date.parse("9999-12-31T23:59:59Z");
const certificateTimeMs = z.number().min(0).max(CERTIFICATE_TIME_MAX_MS);

const probeSample = struct({
  /** Time from the end of the probe request to this response. */
  ageMs: durationMs,
  /** Duration of the request, or the time spent waiting for it. */
  ms: durationMs,
  phases: z.partialRecord(oneOf(PROBE_PHASES), durationMs),
  /** Number of times that the prober had to wait for the guest. */
  roundTripsCount: counter(),
  /** Absent on success. The message has the remedy, and no data from the guest except a status or an error code. */
  failure: struct({ code: oneOf(PROBE_FAILURES), message: text(256) }).optional(),
  /** The request has been pending for seconds, so `ms` is a lower bound. Its completion produces another sample. */
  isPending: z.boolean().optional(),
  /** The validity of the server's certificate, in Unix time. Only the last sample of a response has it. */
  certificate: struct({ notBeforeMs: certificateTimeMs, notAfterMs: certificateTimeMs }).optional(),
  /** The response was an HTTP redirect, and the probe expects no particular status. */
  isRedirect: z.boolean().optional(),
});

/** Number of samples that a prober retains per target. */
export const SAMPLES_MAX = 64;

const probeResults = struct({
  targets: z.array(struct({ id: text(400), samples: z.array(probeSample).max(SAMPLES_MAX) })).max(TARGETS_MAX),
  /** The completed round trips, in milliseconds. */
  paths: z.array(struct({ address, roundTripsMs: z.array(durationMs).max(SAMPLES_MAX) })).max(TARGETS_MAX),
  /** The prober's own run queue wait and CPU time since the last response, and the age of that response. */
  own: struct({ waitMs: measurement(), runMs: measurement(), sinceMs: measurement() }).optional(),
});

export type ProbeAssignment = z.output<typeof probeAssignment>;
export type ProbeSample = z.output<typeof probeSample>;
export type ProbeResults = z.output<typeof probeResults>;

/** Throws an InputFailure that lists all errors. */
export const parseProbeAssignment = (value: unknown): ProbeAssignment =>
  parseInput(probeAssignment, value, "the operator's probe assignment");

/** `subject` names the source of the response. Throws an InputFailure that lists all errors. */
export const parseProbeResults = (value: unknown, subject: string): ProbeResults =>
  parseInput(probeResults, value, subject);
