/**
 * What the chart tells the operator about probers, as JSON in an environment variable. Without the variable nothing is probed.
 *
 * It is no flag, because the image of an earlier release, which people run with this chart during an upgrade, refuses unknown flags.
 */
import { z } from "zod";
import { parseInput } from "../../api/checked-input.ts";
import { objectName, oneOf, struct, text, wholeNumber } from "../../api/fields.ts";

export const PROBING_VARIABLE = "TWINRUN_PROBING";

const partOfPod = z.record(z.string(), z.unknown(), "an object");

const proberSettings = struct({
  image: text(1_024),
  pullPolicy: oneOf(["Always", "IfNotPresent", "Never"]),
  pullSecrets: z.array(objectName()),
  resources: partOfPod,
  /** That of the pod. OpenShift chooses the user itself. */
  securityContext: partOfPod,
  /** Where agents answer GET /figures. */
  agentPort: wholeNumber(1, 65_535),
});

export type ProberSettings = z.output<typeof proberSettings>;

/** Throws InputFailure with every mistake. */
export const parseProberSettings = (value: unknown): ProberSettings =>
  parseInput(proberSettings, value, PROBING_VARIABLE);
