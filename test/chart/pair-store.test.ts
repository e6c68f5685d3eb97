/** The chart with quorum.store=pair, without a cluster. */
import { expect, test } from "@jest/globals";
import { mergeJson } from "../../src/lib/json-merge.ts";
import { parseOperatorFlags } from "../../src/operator/operator-flags.ts";
import { parseQuorumFlags } from "../../src/replication/quorum/quorum-flags.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { type ChartObject, findPodSpec, type Json, renderChart, renderNotes, templateChart } from "./chart.ts";

const withPair = (quorum: Json): Json => ({ quorum: mergeJson({ store: "pair", witness: { kind: "none" } }, quorum) });
const s3 = { endpoint: "https://s3.example.org/", bucket: "witness", credentialsSecret: "keys" };

function readArgs(objects: readonly ChartObject[], workload: string): readonly string[] {
  const args = findPodSpec(objects, workload).containers[0]?.args ?? [];
  const flags = args.slice(args.findIndex((arg) => arg.startsWith("src/main/")) + 1);
  return flags.map((arg) => arg.replaceAll(/[$][(]\w+[)]/g, "name"));
}

describeWith(["helm"], import.meta.filename)("the values of a pair store", () => {
  test.each<[Json, Json]>([
    [{ kind: "none" }, {}],
    [{ kind: "quorum", endpoint: "[fd00::9]:7400" }, { endpoint: { host: "fd00::9", port: 7_400 } }],
    [
      { kind: "s3", s3 },
      { endpoint: "https://s3.example.org", bucket: "witness", pathStyle: true, caPath: undefined },
    ],
    [
      { kind: "s3", s3: { ...s3, prefix: "plants/7", region: "eu-1", pathStyle: false, caSecret: "ca" } },
      { prefix: "plants/7", region: "eu-1", pathStyle: false, caPath: "/etc/twinrun/s3-ca/ca.crt" },
    ],
  ])("the programs receive the witness %j", (witness, expected) => {
    const objects = renderChart(withPair({ witness, pair: { port: 7_050 } }));
    expect(parseQuorumFlags(readArgs(objects, "DaemonSet twinrun-quorum"))).toMatchObject({
      port: 7_050,
      store: { tag: "pair", witness: { kind: witness["kind"], ...expected } },
    });
    expect(parseOperatorFlags(readArgs(objects, "Deployment twinrun-operator"))).toMatchObject({
      pairStorePort: 7_050,
      witness: witness["kind"] === "quorum" ? { host: "fd00::9", port: 7_400 } : undefined,
      quorumService: "twinrun-quorum",
    });
  });

  test.each<[Json, RegExp]>([
    [{ witness: { kind: "" } }, /needs quorum.witness.kind.*split brain/],
    [{ witness: { kind: "bmc" } }, /quorum.witness.kind/],
    [{ witness: { kind: "quorum" } }, /quorum.witness.endpoint is required/],
    [{ witness: { kind: "quorum", endpoint: "192.0.2.9" } }, /quorum.witness.endpoint/],
    [{ witness: { kind: "s3", s3: { ...s3, credentialsSecret: "" } } }, /s3.credentialsSecret is required/],
    [{ witness: { kind: "s3", s3: { ...s3, endpoint: "https://s3:port" } } }, /quorum.witness.s3.endpoint/],
    [{ witness: { kind: "s3", s3: { ...s3, prefix: "../a" } } }, /quorum.witness.s3.prefix/],
    [{ store: "etcd" }, /quorum.witness.kind has no effect/],
    [{ pair: { port: 7_001 } }, /quorum.pair.port is 7001/],
    [{ externalEndpoints: ["192.0.2.9:7000"] }, /quorum.externalEndpoints.*split brain/],
    [{ extraVolumes: [{ name: "records", emptyDir: {} }] }, /quorum.extraVolumes/],
  ])("Helm refuses %j", (quorum, message) => {
    expect(templateChart(withPair(quorum))).toMatchObject({ status: 1, stderr: expect.stringMatching(message) });
  });

  test("the pods need neither the API server, the pod network nor privileges, and no other store is installed", () => {
    const objects = renderChart(withPair({}));
    expect(findPodSpec(objects, "DaemonSet twinrun-quorum")).toMatchObject({
      hostNetwork: true,
      dnsPolicy: "Default",
      automountServiceAccountToken: false,
      containers: [{ securityContext: { capabilities: { drop: ["ALL"] }, readOnlyRootFilesystem: true } }],
    });
    const own = objects.filter(({ metadata }) => /^twinrun-(quorum|etcd)/.test(metadata.name));
    expect(own.map(({ kind }) => kind).sort()).toEqual(["DaemonSet", "ServiceAccount"]);
  });

  test("the notes warn of a pair without a witness", () => {
    expect(renderNotes("--set", "quorum.store=pair,quorum.witness.kind=none")).toMatch(/WARNING.*split brain/);
  });
});
