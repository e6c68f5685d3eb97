/**
 * The sample cluster's infrastructure: nodes, Twinrun's components, sites, a vault and a watchdog. All names are invented.
 */
import type { WebSocket } from "ws";
import { customResources } from "../../src/api/custom-resources.ts";
import { type Json, mergeJson } from "../../src/lib/json-merge.ts";
import {
  buildNode,
  buildObject,
  buildPod,
  healthyKubeVirt,
  healthyWorkloads,
  oldKernelReport,
} from "../fixtures/ui/doctor-facts.ts";
import type { FakeObject } from "../fixtures/cluster/fake-api-server.ts";

export type Moment = { readonly nowMs: number };

export const ago = (nowMs: number, minutes: number): string =>
  new Date(nowMs - minutes * 60_000).toISOString().replace(/[.]\d+Z/, "Z");

type ConditionArgs = readonly [type: string, status: string, since: string, reason: string, message: string];
export const condition = (...[type, status, since, reason, message]: ConditionArgs): Json => ({
  type,
  status,
  reason,
  message,
  lastTransitionTime: since,
});

/** The object after a merge patch. */
export const withPatch = (object: object, patch: Json): FakeObject =>
  mergeJson(object as Json, patch) as unknown as FakeObject;

const NODES = ["node-a", "node-b", "node-c", "node-d"];

const buildNodes = (): readonly FakeObject[] =>
  NODES.map((name, index) =>
    withPatch(buildNode(name, { ready: index === 0 ? "Unknown" : "True" }), {
      metadata: {
        uid: name,
        labels: { rack: "1", "host-model-cpu.node.kubevirt.io/EPYC-Milan": "true" },
        annotations: {
          "twinrun.dev/replication-links": `replication-1=192.0.2.${index + 1},replication-2=198.51.100.${index + 1}`,
          "twinrun.dev/uplinks": "bond0",
        },
      },
      status: {
        capacity: { cpu: "32", memory: "263846912Ki", "ephemeral-storage": "936640640Ki" },
        allocatable: { memory: "259550208Ki", "devices.kubevirt.io/kvm": "1k" },
        nodeInfo: {
          architecture: "amd64",
          osImage: "Debian GNU/Linux 13",
          kernelVersion: index === 3 ? "6.1.0" : "6.18.50",
        },
        addresses: [{ type: "InternalIP", address: `203.0.113.${index + 1}` }],
      },
    }),
  );

function buildComponents(): readonly FakeObject[] {
  const running = { status: { phase: "Running" } };
  const pods = [
    ...NODES.map((node, index) => buildPod("agent", node, "True", index === 3 ? oldKernelReport : {})),
    ...["node-b", "node-d"].map((node) => buildPod("quorum", node)),
    withPatch(buildPod("watchdog", "node-d"), running),
  ];
  return [
    ...[...healthyWorkloads, ...pods].map((each) =>
      withPatch(each, { metadata: { labels: { "app.kubernetes.io/name": "twinrun" } } }),
    ),
    healthyKubeVirt,
    ...customResources.map(({ plural }) => buildObject("CustomResourceDefinition", `${plural}.twinrun.dev`)),
    buildObject("StorageClass", "local", { "storageclass.kubernetes.io/is-default-class": "true" }),
    ...["shop", "bank", "office"].map((namespace) =>
      withPatch(buildObject("NetworkAttachmentDefinition", "lan"), {
        metadata: { namespace },
        spec: { config: '{ "type": "bridge" }' },
      }),
    ),
    withPatch(buildObject("NetworkAttachmentDefinition", "backup"), {
      metadata: { namespace: "shop" },
      spec: { config: '{ "type": "bridge" }' },
    }),
  ];
}

const buildResource = (kind: string, name: string, rest: Json): FakeObject =>
  withPatch({ apiVersion: "twinrun.dev/v1alpha1", kind, metadata: { name, uid: name } }, rest);

const quorums = (isReached: boolean): readonly Json[] => [
  { seat: "preferred", reachable: isReached, latencyMs: 3.4, guestsCount: 2 },
  { seat: "alternate", reachable: true, latencyMs: 11.2, guestsCount: 0 },
];

/** With `isBroken` one site reaches neither the quorum nor, over one link, the other site. */
export function buildSites({ nowMs }: Moment, name: string, isBroken: boolean): FakeObject {
  const since = ago(nowMs, 12);
  const unreached =
    "unreachable: the preferred quorum from hall-south; healthy pairs keep running, but cannot fail over; fix the network path or the quorum server";
  return buildResource("SplitSitePair", name, {
    spec: {
      sites: ["hall-north", "hall-south"].map((site) => ({ name: site, nodeSelector: { site } })),
      quorum: { preferred: ["quorum.example.org:7400"], alternate: ["gate.example.org:7400"] },
      maxRoundTripMs: 10,
    },
    status: {
      conditions: [
        condition("Ready", "True", since, "SitesFit", "each site has a node that can host a replica"),
        isBroken
          ? condition("QuorumReachable", "False", since, "Unreachable", unreached)
          : condition("QuorumReachable", "True", since, "Reachable", "every quorum is reached from both sites"),
      ],
      sites: [
        { name: "hall-north", nodesCount: 2, fitNodesCount: 1, quorums: quorums(true) },
        { name: "hall-south", nodesCount: 2, fitNodesCount: 2, quorums: quorums(!isBroken) },
      ],
      guestsCount: 2,
      links: [
        { name: "replication-1", guestsCount: 2, aliveCount: 2, dataCount: 2, roundTrip: { p50Ms: 1.8, p99Ms: 2.6 } },
        { name: "replication-2", guestsCount: 2, aliveCount: isBroken ? 0 : 2, dataCount: 0 },
      ],
      roundTripMs: 1.8,
    },
  });
}

const buildPolicy = ({ nowMs }: Moment): FakeObject =>
  buildResource("DRPolicy", "far-away", {
    spec: {
      target: { endpoint: "vault.example.org:7443", credentialsSecretRef: { name: "far-away" } },
      recoveryPointObjectiveSeconds: 60,
    },
    status: {
      conditions: [
        condition("Ready", "True", ago(nowMs, 9_000), "Usable", "the credentials are good"),
        condition("TargetReachable", "True", ago(nowMs, 9_000), "Reachable", "the nodes reach the vault"),
        condition(
          "RecoveryPointsFresh",
          "False",
          ago(nowMs, 6),
          "Late",
          "bank/ledger has no recovery point within its RPO",
        ),
      ],
      certificateEndsAt: ago(nowMs, -300_000),
      guests: { count: 2, fresh: 1 },
      oldestPointSeconds: 420,
      withinObjectivePercent: 99.92,
    },
  });

export const buildInstallation = (moment: Moment): readonly FakeObject[] => [
  ...buildNodes(),
  ...buildComponents(),
  buildSites(moment, "campus", false),
  buildPolicy(moment),
];

/** Responds to an exec in the watchdog's pod as the watchdog would. */
export function fakeWatchdog(socket: WebSocket, args: readonly string[], { nowMs }: Moment, more = ""): void {
  const lost = {
    incident: "node/node-a",
    code: "NodeLost",
    severity: "critical",
    startedAt: ago(nowMs, 26),
    users: "Clients are not affected.",
    failed: `node-a has been silent for 26 minutes.${more}`,
    done: "Its VMs failed over to node-b.",
    remedy: "See why node-a is off, and switch it on again.",
  };
  const resolved = {
    ...lost,
    incident: "node/node-c",
    severity: "warning",
    endedAt: ago(nowMs, 180),
    failed: "A link of node-c was down.",
  };
  const report = { writtenAt: ago(nowMs, 0), open: [lost], over: [resolved], sources: [] };
  const output = args.includes("incidents")
    ? JSON.stringify(report)
    : `alertmanager accepted it: ${args.slice(2, 4).join(" ")}`;
  socket.send(Buffer.from(`\u0001${output}\n`));
  socket.send(Buffer.from(`\u0003${JSON.stringify({ status: "Success" })}`));
  socket.close();
}
