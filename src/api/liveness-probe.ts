/**
 * KubeVirt's `livenessProbe`. No replica's VMI has it: KubeVirt rejects it in a VMI that starts paused, and the kubelet would kill
 * the standby's pod. The primary's agent runs it instead (agent/liveness-prober.ts), and the operator resets a VM that fails it.
 */
import { z } from "zod";
import { type Json, mergeJson, readPath, asObjects } from "../lib/json-merge.ts";
import { struct, text, time } from "./fields.ts";
import { type InstanceSpec, listInstanceInterfaces } from "./kube-types.ts";

/** The probe is stored in an annotation of the GuestPair. */
const PROBE_LENGTH_MAX = 16_384;
const SECONDS_MAX = 86_400;

/** For KubeVirt, 0 selects the default. */
const count = (fallback: number) =>
  z
    .int("must be an integer")
    .min(0, "must not be negative")
    .max(SECONDS_MAX, `must be at most ${SECONDS_MAX}`)
    .default(0)
    .transform((value) => value || fallback);

const PORT_RULE = "must be a number from 1 to 65535, or the name of a port of an interface";

const endpoint = {
  port: z.int(PORT_RULE).min(1, PORT_RULE).max(65_535, PORT_RULE),
  // Agents are in the host network, so a tenant must not choose where they connect to.
  host: z.literal("", "must be left out: only the VM's own pod address is probed").optional(),
};

const header = z.object({
  name: z.string().regex(/^[-\w!#$%&'*+.^`|~]+$/, "must be the name of an HTTP header"),
  value: z.string().regex(/^[\t -~]*$/, "must be printable ASCII"),
});

const httpGet = z.object({
  ...endpoint,
  path: z
    .string()
    .regex(/^[!-~]*$/, "must be percent-encoded")
    .default("/"),
  scheme: z.enum(["HTTP", "HTTPS"], "must be HTTP or HTTPS").default("HTTP"),
  httpHeaders: z.array(header).default([]),
});

const HANDLERS = ["exec", "guestAgentPing", "httpGet", "tcpSocket"] as const;

export const livenessProbe = z
  .object({
    initialDelaySeconds: count(0),
    periodSeconds: count(10),
    timeoutSeconds: count(1),
    failureThreshold: count(3),
    exec: z.object({ command: z.array(z.string()).min(1, "must not be empty") }).optional(),
    guestAgentPing: z.object({}).optional(),
    httpGet: httpGet.optional(),
    tcpSocket: z.object(endpoint).optional(),
  })
  .refine(
    (probe) => HANDLERS.filter((handler) => probe[handler] !== undefined).length === 1,
    `must have exactly one of ${HANDLERS.join(", ")}`,
  )
  .refine((probe) => JSON.stringify(probe).length <= PROBE_LENGTH_MAX, "is too large: move the command into the VM");

export type LivenessProbe = z.output<typeof livenessProbe>;

export const usesNetwork = ({ httpGet, tcpSocket }: LivenessProbe): boolean => (httpGet ?? tcpSocket) !== undefined;

/** `field` is the path below the VMI's spec. */
type ProbeProblem = { readonly field: string; readonly message: string };

/** `spec` is that of a VMI. The result is empty if it has no probe. */
export function parseLivenessProbe(spec: InstanceSpec): {
  readonly probe?: LivenessProbe;
  readonly problem?: ProbeProblem;
} {
  if ((spec.livenessProbe ?? undefined) === undefined) {
    return {};
  }
  const result = livenessProbe.safeParse(resolvePorts(spec)["livenessProbe"]);
  if (!result.success) {
    const [{ path, message } = { path: [], message: "is invalid" }] = result.error.issues;
    return { problem: { field: ["livenessProbe", ...path].join("."), message } };
  }
  const hasPodNetwork = asObjects(spec.networks).some((network) => network.pod !== undefined);
  return usesNetwork(result.data) && !hasPodNetwork
    ? { problem: { field: "livenessProbe", message: "needs the pod network for httpGet and tcpSocket" } }
    : { probe: result.data };
}

function resolvePorts(spec: InstanceSpec): Json {
  const ports = listInstanceInterfaces(spec).flatMap((each) => asObjects(each.ports));
  return ["httpGet", "tcpSocket"].reduce<Json>((resolved, handler) => {
    // The published types lack `port`.
    const given = readPath(spec.livenessProbe, handler, "port");
    if (typeof given !== "string") {
      return resolved;
    }
    const port = ports.find(({ name }) => name === given)?.port ?? Number(given);
    return mergeJson(resolved, { livenessProbe: { [handler]: { port } } });
  }, spec);
}

export const livenessFailure = struct({
  at: time().describe("When the probe reached its failure threshold."),
  message: text(1_024).describe("The result of that attempt."),
}).describe("Present while the VM fails its liveness probe, until it is reset.");

export type LivenessFailure = z.output<typeof livenessFailure>;
