/**
 * DRPolicy: where recovery points of guests go, how new the newest one has to be, and what happens to a guest that was started at the
 * other site. How long points are kept, and when they are tested, is the vault's to say: what can write to a vault must not be able
 * to take anything from it.
 */
import { type z } from "zod";
import { parseInput } from "./checked-input.ts";
import { condition, DR_POLICY_CONDITION_TYPES } from "./conditions.ts";
import { ageColumn, type CustomResource, objectOf } from "./custom-resource.ts";
import { counter, listByKey, measure, objectName, setOf, shortName, struct, text, time } from "./fields.ts";
import { recoveryObjectiveSeconds, recoverySettings } from "./recovery-schemas.ts";

const PORT = String.raw`([1-9]\d{0,3}|[1-5]\d{4}|6[0-4]\d{3}|65[0-4]\d\d|655[0-2]\d|6553[0-5])`;
const vaultEndpoint = text(261, "HOST:PORT").regex(
  new RegExp(String.raw`^(\[[0-9a-f:.]+\]|[-a-z0-9.]+):${PORT}$`),
  "HOST:PORT, such as vault.example.org:7443; an IPv6 address in brackets",
);

const target = struct({
  endpoint: vaultEndpoint.describe("The address of the vault as HOST:PORT. The agents connect to it from their nodes."),
  credentialsSecretRef: struct({
    name: objectName().describe("The name of the Secret, in the namespace in which Twinrun is installed."),
  }).describe(
    "A Secret with the certificate of this site (tls.crt), its key (tls.key), and the authority of the vault's " +
      "certificate (ca.crt).",
  ),
}).describe("The vault that keeps the recovery points.");

const spec = struct({
  target,
  allowedNamespaces: setOf(shortName(), { max: 1_000 })
    .optional()
    .describe(
      "The namespaces whose VMs may begin to use this DRPolicy. VMs that already use it continue. Default: all.",
    ),
  recoveryPointObjectiveSeconds: recoveryObjectiveSeconds
    .default(60)
    .describe(
      "How old the newest recovery point of a guest may become, in seconds: so much is lost at most. A point shows all " +
        "disks of the guest as a loss of power would leave them.",
    ),
  ...recoverySettings.shape,
}).describe("Where recovery points go, and how new the newest one has to be.");

const status = struct({
  observedGeneration: counter().optional().describe("The metadata.generation that this status is about."),
  conditions: listByKey(condition, "type", { max: 32 })
    .optional()
    .describe(`What there is to know: ${DR_POLICY_CONDITION_TYPES.join(", ")}.`),
  certificateEndsAt: time()
    .optional()
    .describe("When the certificate of this site ends; absent while there is no usable one."),
  guests: struct({
    count: counter().describe("How many guests use the DRPolicy."),
    fresh: counter().describe("For how many of them the newest point is as new as the objective wants."),
  })
    .optional()
    .describe("The guests with this DRPolicy."),
  oldestPointSeconds: counter()
    .optional()
    .describe(
      "Of the newest points of all guests, the age of the oldest one as last reported, in seconds. Written every ten " +
        "seconds at most; absent while no guest has a point.",
    ),
  withinObjectivePercent: measure()
    .max(100)
    .optional()
    .describe(
      "For how much of the last 30 days the newest points were as new as the objective wants, in percent, over all " +
        "guests. Periods about which nobody knows are left out.",
    ),
}).describe("The state of the recovery points.");

const drPolicyObject = objectOf("DRPolicy", spec, status);

export type DrPolicy = z.output<typeof drPolicyObject>;
export type DrPolicyStatus = z.output<typeof status>;

/** A DRPolicy with its defaults; `subject` says where it comes from. Throws InputFailure with every mistake. */
export function parseDrPolicy(value: unknown, subject: string): DrPolicy {
  return parseInput(drPolicyObject, value, subject);
}

export const allowsNamespace = ({ spec: { allowedNamespaces } }: DrPolicy, namespace = ""): boolean =>
  allowedNamespaces?.includes(namespace) ?? true;

const conditionStatus = (type: string): string => `.status.conditions[?(@.type=="${type}")].status`;

export const drPolicyResource: CustomResource = {
  kind: "DRPolicy",
  plural: "drpolicies",
  shortNames: ["drp"],
  categories: ["twinrun"],
  scope: "Cluster",
  description: "Where recovery points of guests go, and how new the newest one has to be.",
  spec,
  status,
  columns: [
    {
      name: "Ready",
      type: "string",
      description: "Whether guests can use it.",
      jsonPath: conditionStatus("Ready"),
    },
    {
      name: "Reachable",
      type: "string",
      description: "Whether the nodes reach the vault.",
      jsonPath: conditionStatus("TargetReachable"),
    },
    { name: "Guests", type: "integer", description: "How many guests use it.", jsonPath: ".status.guests.count" },
    {
      name: "Fresh",
      type: "integer",
      description: "How many guests have a recovery point that is new enough.",
      jsonPath: ".status.guests.fresh",
    },
    {
      name: "Oldest s",
      type: "integer",
      description: "Of the newest points of all guests, the age of the oldest one, in seconds.",
      jsonPath: ".status.oldestPointSeconds",
    },
    {
      name: "Objective s",
      type: "integer",
      description: "How old the newest point of a guest may become, in seconds.",
      jsonPath: ".spec.recoveryPointObjectiveSeconds",
    },
    ageColumn,
    {
      name: "Vault",
      type: "string",
      description: "The address of the vault.",
      jsonPath: ".spec.target.endpoint",
      priority: 1,
    },
    {
      name: "Within %",
      type: "number",
      description: "For how much of the last 30 days the points were new enough.",
      jsonPath: ".status.withinObjectivePercent",
      priority: 1,
    },
  ],
};
