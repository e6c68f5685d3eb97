/** Prober settings, which the chart passes to the operator as JSON in an environment variable. Without it nothing is probed. */
import { z } from "zod";
import { parseInput } from "../../api/checked-input.ts";
import { objectName, oneOf, struct, text, integerInRange } from "../../api/fields.ts";

export const PROBING_VARIABLE = "TWINRUN_PROBING";

const podFragment = z.record(z.string(), z.unknown(), "an object");

const proberSettings = struct({
  image: text(1_024),
  pullPolicy: oneOf(["Always", "IfNotPresent", "Never"]),
  pullSecrets: z.array(objectName()),
  resources: podFragment,
  /** The pod-level security context. OpenShift chooses the user itself. */
  securityContext: podFragment,
  /** The port on which agents serve GET /figures. */
  agentPort: integerInRange(1, 65_535),
});

export type ProberSettings = z.output<typeof proberSettings>;

/** Throws an InputFailure that lists all errors. */
export const parseProberSettings = (value: unknown): ProberSettings =>
  parseInput(proberSettings, value, PROBING_VARIABLE);
