/**
 * SplitSitePair: two sites that hold one side each of every guest placed by it, so that the loss of a whole site is the loss of
 * one side. The quorum belongs at a witness site: the installation's, or quorum servers that are named here.
 */
import { z } from "zod";
import { parseInput } from "./checked-input.ts";
import { condition, SPLIT_SITE_PAIR_CONDITION_TYPES } from "./conditions.ts";
import { ageColumn, type CustomResource, objectOf } from "./custom-resource.ts";
import {
  counter,
  listByKey,
  measurement,
  oneOf,
  atomicList,
  shortName,
  struct,
  text,
  stringMap,
  integerInRange,
} from "./fields.ts";
import { withRule } from "./structural.ts";

const nodeSelector = withRule(
  stringMap(32, 63),
  { rule: "size(self) > 0", message: "must hold at least one label" },
  (labels) => Object.keys(labels).length > 0,
).describe("Labels that all nodes of this site have, and no node of the other site.");

const sites = withRule(
  listByKey(
    struct({
      name: shortName().describe("The name of the site."),
      nodeSelector,
    }),
    "name",
    {
      min: 2,
      max: 2,
    },
  ),
  {
    rule: "size(self) != 2 || self[0].nodeSelector != self[1].nodeSelector",
    message: "must not select the same nodes twice",
  },
  ([first, second]) =>
    first === undefined || second === undefined || !hasSameEntries(first.nodeSelector, second.nodeSelector),
).describe("The two sites. A VM starts in the first.");

function hasSameEntries(first: Readonly<Record<string, string>>, second: Readonly<Record<string, string>>): boolean {
  const names = Object.keys(first);
  return names.length === Object.keys(second).length && names.every((name) => first[name] === second[name]);
}

const endpoint = text(261, "HOST:PORT").regex(
  /^([a-z0-9]([-a-z0-9.]*[a-z0-9])?|\[[0-9a-f:.]+\]):[0-9]{1,5}$/,
  "HOST:PORT; an IPv6 address in brackets",
);

const quorum = struct({
  preferred: atomicList(endpoint, { min: 1, max: 4 }).describe(
    "The address of the quorum server at a witness site. Several addresses are replicas with one store.",
  ),
  alternate: atomicList(endpoint, { min: 1, max: 4 })
    .optional()
    .describe(
      "A second quorum server with its own store. A VM's record is moved there when a site does not reach the " +
        "preferred quorum server, but both sites reach the second one. It is moved back when both sites reach the preferred " +
        "quorum server again.",
    ),
}).describe(
  "Quorum servers for the VMs of these sites, instead of the quorum of the installation. A VM keeps the " +
    "quorum servers with which it was first started.",
);

const spec = struct({
  sites,
  quorum: quorum.optional(),
  maxRoundTripMs: integerInRange(1, 1_000)
    .default(10)
    .describe(
      "The longest round trip between the sites, in milliseconds. Every acknowledgement takes one round trip, so it " +
        "adds to the latency of VMs. If it is longer, the condition RoundTripWithinBound is False, and no new VM is " +
        "placed on these sites.",
    ),
}).describe("The nodes of the sites, and how far apart the sites may be.");

const status = struct({
  observedGeneration: counter().optional().describe("The metadata.generation that this status reflects."),
  conditions: listByKey(condition, "type", { max: 32 })
    .optional()
    .describe(`Condition types: ${SPLIT_SITE_PAIR_CONDITION_TYPES.join(", ")}.`),
  sites: listByKey(
    struct({
      name: shortName().describe("The name of the site."),
      nodesCount: counter().describe("How many nodes the site has."),
      fitNodesCount: counter().describe("How many of these nodes can take a replica of a VM now."),
      quorums: listByKey(
        struct({
          seat: oneOf(["preferred", "alternate"]).describe("The role of the quorum server."),
          reachable: z
            .boolean("true or false")
            .describe("Whether all VMs with a replica in this site reach the quorum."),
          latencyMs: measurement()
            .optional()
            .describe("The longest time that a request to the quorum takes, in milliseconds."),
          guestsCount: counter().describe("How many VMs with a replica in this site have their record in the quorum."),
        }),
        "seat",
        { max: 2 },
      )
        .optional()
        .describe("The quorums as this site sees them; absent while no VM has a replica in this site."),
    }),
    "name",
    { max: 2 },
  )
    .optional()
    .describe("The state of each site."),
  guestsCount: counter().optional().describe("How many VMs use this SplitSitePair."),
  links: listByKey(
    struct({
      name: shortName().describe("The name of the link."),
      guestsCount: counter().describe("How many VMs have this link."),
      aliveCount: counter().describe("For how many of these VMs the link works."),
      dataCount: counter().describe("For how many of these VMs checkpoints use the link."),
      roundTrip: struct({
        p50Ms: measurement().describe("The median."),
        p99Ms: measurement().describe("The 99th percentile."),
      })
        .optional()
        .describe("The longest round trip of any VM in the last minute, in milliseconds."),
    }),
    "name",
    { max: 16 },
  )
    .optional()
    .describe("The replication links between the sites."),
  roundTripMs: measurement()
    .optional()
    .describe(
      "The median round trip of each VM over its best link, and of these the longest, in milliseconds. Absent while " +
        "none is measured. Written every ten seconds at most.",
    ),
}).describe("The state of the two sites.");

const splitSitePairObject = objectOf("SplitSitePair", spec, status);

export type SplitSitePair = z.output<typeof splitSitePairObject>;
export type SplitSitePairStatus = z.output<typeof status>;

/** Parses a SplitSitePair and applies defaults; `subject` names its source. Throws InputFailure with all errors. */
export function parseSplitSitePair(value: unknown, subject: string): SplitSitePair {
  return parseInput(splitSitePairObject, value, subject);
}

export const splitSitePairResource: CustomResource = {
  kind: "SplitSitePair",
  plural: "splitsitepairs",
  shortNames: ["ssp"],
  categories: ["twinrun"],
  scope: "Cluster",
  description: "Two sites. Every VM that uses the SplitSitePair has one replica in each of them.",
  spec,
  status,
  columns: [
    {
      name: "Ready",
      type: "string",
      description: "Whether both sites can take a replica of a VM.",
      jsonPath: '.status.conditions[?(@.type=="Ready")].status',
    },
    {
      name: "Guests",
      type: "integer",
      description: "How many VMs use it.",
      jsonPath: ".status.guestsCount",
    },
    {
      name: "Round trip ms",
      type: "number",
      description: "The longest round trip of a VM's best link, in milliseconds.",
      jsonPath: ".status.roundTripMs",
    },
    {
      name: "Max ms",
      type: "integer",
      description: "The longest round trip that is allowed, in milliseconds.",
      jsonPath: ".spec.maxRoundTripMs",
    },
    ageColumn,
  ],
};
