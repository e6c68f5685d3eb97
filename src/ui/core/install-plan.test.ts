import { describe, expect, test } from "@jest/globals";
import type { KubeVirt, Node, ObjectHead } from "../../cluster/core/objects/object-views.ts";
import type { Json } from "../../lib/json-merge.ts";
import { encodeGatePatch, type InstallFacts, planInstall } from "./install-plan.ts";

const status = { conditions: [{ type: "Ready", status: "True" }] };
const buildServer = (name: string): Node =>
  ({ metadata: { name, labels: { "kubevirt.io/schedulable": "true" } }, status }) as unknown as Node;
const buildTainted = (key: string): Node =>
  ({ metadata: { name: "third" }, spec: { taints: [{ key, effect: "NoSchedule" }] }, status }) as unknown as Node;

function buildKubeVirt(developerConfiguration: Json, metadata: Json = {}): KubeVirt {
  return {
    metadata: { name: "kubevirt", namespace: "virt", resourceVersion: "7", ...metadata },
    spec: { configuration: { developerConfiguration } },
  } as unknown as KubeVirt;
}

function buildOperator(namespace: string, metadata: Json = {}): ObjectHead {
  const annotations = { "meta.helm.sh/release-name": "twinrun", "meta.helm.sh/release-namespace": namespace };
  return { metadata: { name: "twinrun-operator", namespace, annotations, ...metadata } } as unknown as ObjectHead;
}

const servers = [buildServer("node-a"), buildServer("node-b")];
const fresh: InstallFacts = {
  ownVersion: "0.6.0-rc.1",
  systemNamespace: "twinrun",
  nodes: [...servers, buildTainted("node-role.kubernetes.io/etcd")],
  kubevirt: buildKubeVirt({ featureGates: ["Sidecar"] }),
  hasDefaultStorageClass: true,
  operators: [],
  release: undefined,
  schema: { properties: { compatibilityVersion: false } },
};

const plan = (facts: Partial<InstallFacts>, values: Json = {}, witness?: string) =>
  planInstall({ ...fresh, ...facts }, { values, witness });
const refusal = (text: string): object => ({ tag: "refused", message: expect.stringContaining(text) });

describe("a new installation", () => {
  test("gets etcd with a witness node", () => {
    expect(plan({})).toEqual({
      tag: "install",
      values: { kubevirt: { namespace: "virt" }, quorum: { store: "etcd" } },
      dropped: [],
    });
  });

  test.each([
    ["192.0.2.9:7400", { kind: "quorum", endpoint: "192.0.2.9:7400" }],
    ["none", { kind: "none" }],
  ])("gets the pair store on two nodes with the witness %s", (flag, witness) => {
    expect(plan({ nodes: servers, hasDefaultStorageClass: false }, {}, flag)).toMatchObject({
      values: { quorum: { store: "pair", witness } },
    });
  });

  test.each([{ store: "pair", witness: { kind: "s3" } }, { install: false }, { etcd: { endpoints: ["https://a"] } }])(
    "on two nodes takes the user's quorum %j",
    (quorum) => expect(plan({ nodes: servers }, { quorum })).toMatchObject({ values: { quorum } }),
  );

  test.each<[string, Partial<InstallFacts>, string]>([
    ["one server", { nodes: fresh.nodes.slice(1) }, "only node-b can"],
    ["two nodes without a witness", { nodes: servers }, "--witness HOST:PORT"],
    ["a third node that etcd does not tolerate", { nodes: [...servers, buildTainted("gpu")] }, "quorum.tolerations"],
    ["no default storage class", { hasDefaultStorageClass: false }, "quorum.etcd.storageClassName"],
  ])("is refused with %s", (_what, facts, remedy) => expect(plan(facts)).toEqual(refusal(remedy)));

  test("accepts the values that those refusals name", () => {
    const quorum = { tolerations: [{ key: "gpu" }], etcd: { storageClassName: "local" } };
    const facts = { nodes: [...servers, buildTainted("gpu")], hasDefaultStorageClass: false };
    expect(plan(facts, { quorum }).tag).toBe("install");
  });
});

describe("an existing installation", () => {
  const values = { quorum: { store: "pair", witness: { kind: "none" } }, agent: { nodeSelector: null } };
  const release = { version: fresh.ownVersion, isDeployed: true, values };
  const installed = { release, operators: [buildOperator("twinrun")] };

  test("retains its values, whatever nodes it has now", () => {
    expect(plan(installed)).toEqual({ tag: "install", values, dropped: [] });
    expect(plan({ ...installed, nodes: [] })).toEqual({ tag: "install", values, dropped: [] });
  });

  test("retains an etcd image that the user has chosen", () => {
    const chosen = { quorum: { etcd: { image: { tag: "3.5.21-0" } } } };
    const facts = { ...installed, release: { ...release, values: chosen } };
    expect(plan(facts, { quorum: { etcd: { extraEnv: [] } } })).toMatchObject({ values: chosen });
  });

  test("gets new values on top of its own", () => {
    expect(plan(installed, { agent: { logLevel: "debug", tolerations: null } }, "192.0.2.9:7400")).toHaveProperty(
      "values",
      {
        quorum: { store: "pair", witness: { kind: "quorum", endpoint: "192.0.2.9:7400" } },
        agent: { nodeSelector: null, logLevel: "debug", tolerations: null },
      },
    );
  });

  test("gets the witness of the flag, also with saved values that have another", () => {
    expect(plan(installed, values, "192.0.2.9:7400")).toEqual({
      tag: "install",
      dropped: [],
      values: { ...values, quorum: { store: "pair", witness: { kind: "quorum", endpoint: "192.0.2.9:7400" } } },
    });
  });

  const server = { store: "pair", witness: { kind: "quorum", endpoint: "192.0.2.9:7400" } };
  const bucket = { store: "pair", witness: { kind: "s3", s3: { endpoint: "https://s3.example", bucket: "a" } } };
  test.each<[Json, Json, string | undefined, RegExp | undefined]>([
    [server, {}, "none", /from the pair store with the witness 192.0.2.9:7400 to .* without a witness.*split brain/],
    [server, values, undefined, /to the pair store without a witness/],
    [server, { quorum: server }, "none", /to the pair store without a witness/],
    [server, {}, "192.0.2.8:7400", /to the pair store with the witness 192.0.2.8:7400/],
    [bucket, {}, "192.0.2.8:7400", /from the pair store with the witness https:..s3.example.a to/],
    [bucket, { quorum: { witness: { s3: { bucket: "b" } } } }, undefined, /to .*s3.example.b/],
    [{}, {}, "none", /from the store etcd to the pair store/],
    [values.quorum, { quorum: { store: null, witness: null } }, undefined, /to the store etcd/],
    [server, {}, "192.0.2.9:7400", undefined],
    [server, { quorum: { logLevel: "debug" } }, undefined, undefined],
    [{}, { quorum: { store: "etcd" } }, undefined, undefined],
  ])("with the quorum %j, %j and the witness %s, asks: %s", (quorum, given, witness, question) => {
    const result = plan({ ...installed, release: { ...release, values: { quorum } } }, given, witness);
    const change = question && { message: expect.stringMatching(question), removesVote: expect.any(Boolean) };
    expect(result).toHaveProperty("quorumChange", change);
  });

  test.each<[Json, Json, boolean]>([
    [server, values.quorum, true],
    [{}, values.quorum, true],
    [server, { store: "etcd", witness: null }, true],
    [server, bucket, false],
    [{}, server, false],
  ])("loses a vote from %j to %j: %s", (before, quorum, removesVote) => {
    const result = plan({ ...installed, release: { ...release, values: { quorum: before } } }, { quorum });
    expect(result).toMatchObject({ quorumChange: { removesVote } });
  });

  const key = { vault: { encryptionSecret: "key" } };
  test.each<[Json, Json, Json, string | undefined]>([
    [values, { ...values, quorum: server }, {}, "quorum.witness.kind, quorum.witness.endpoint"],
    [{}, key, {}, "vault.encryptionSecret"],
    [key, {}, {}, "vault.encryptionSecret"],
    [{}, { vault: { retention: { daily: "90d" } } }, key, "vault.retention.daily"],
    [{}, key, key, undefined],
    [{}, key, { vault: { encryptionSecret: null } }, undefined],
    [{}, key, { vault: null }, undefined],
    [key, { ...key, agent: { logLevel: "warn" } }, {}, undefined],
    [{ vault: { gone: true } }, { vault: {} }, {}, undefined],
  ])("with %j, after a failed change to %j, given %j, refuses to revert %s", (stored, failed, given, names) => {
    const schema = { properties: { vault: { properties: { gone: false } } } };
    const unfinished = { revision: 7, values: failed };
    expect(plan({ ...installed, schema, release: { ...release, values: stored, unfinished } }, given)).toMatchObject(
      names === undefined ? { tag: "install" } : refusal(`revision 7 failed, but may have changed ${names}:`),
    );
  });

  const byFlux = { labels: { "helm.toolkit.fluxcd.io/name": "twinrun" } };
  test.each<[string, Partial<InstallFacts>, string]>([
    ["of a later release", { ...installed, release: { ...release, version: "0.10.0" } }, "use the plugin of 0.10.0"],
    ["in another namespace", { operators: [buildOperator("ft")] }, "--system-namespace ft"],
    ["without Helm", { operators: [buildOperator("twinrun", { annotations: {} })] }, "the tool that installed it"],
    ["by Flux", { release, operators: [buildOperator("twinrun", byFlux)] }, "change it with Flux"],
  ])("%s is left alone", (_what, facts, remedy) => expect(plan(facts)).toEqual(refusal(remedy)));
});

describe("an upgrade", () => {
  const upgrade = (values: Json, given: Json = {}, version = "0.5.0") =>
    plan({ release: { version, isDeployed: true, values }, operators: [buildOperator("twinrun")] }, given);

  test.each(["0.5.0", "0.6.0-rc.0"])(
    "from %s drops only the installed values that the chart does not know",
    (version) => {
      const kept = { quorum: { store: "lease", etcd: { image: { tag: "3.5.37-0" } } } };
      expect(upgrade({ compatibilityVersion: "0.2.0", ...kept }, {}, version)).toEqual({
        tag: "install",
        values: kept,
        dropped: ["compatibilityVersion"],
      });
    },
  );

  test("leaves an unknown value of the user's file for Helm to refuse", () => {
    const given = { compatibilityVersion: "0.2.0" };
    expect(upgrade({}, given)).toMatchObject({ values: given, dropped: [] });
  });

  test.each<[Json, Json, string | undefined]>([
    [{ tag: "0.5.0" }, {}, "tag"],
    [{ tag: "0.5.0" }, { tag: "0.5.0" }, "tag"],
    [{ tag: "latest" }, {}, "tag"],
    [{ digest: "sha256:a" }, { digest: "sha256:a" }, "digest"],
    [{ tag: "latest" }, { tag: "latest" }, undefined],
    [{ tag: "0.5.0", digest: "sha256:a" }, { tag: null, digest: "sha256:b" }, undefined],
    [{ tag: "", repository: "a" }, {}, undefined],
  ])("with the images %j and then %j refuses the pinned %s", (stored, image, field) => {
    const forAll = (each: Json): Json => ({ image: each, hook: { image: each }, vault: { image: each } });
    expect(upgrade(forAll(stored), forAll(image))).toMatchObject(
      field === undefined ? { tag: "install" } : refusal(`image.${field}, hook.image.${field}, vault.image.${field}`),
    );
    expect(upgrade(forAll(stored), {}, fresh.ownVersion).tag).toBe("install");
  });
});

describe("KubeVirt's feature gate", () => {
  test.each([
    ["Sidecar", "Sidecar"],
    ["NetworkBinding", undefined],
  ])("for the hook mode %s is %s", (mode, gate) => {
    expect(plan({ kubevirt: buildKubeVirt({}) }, { hook: { mode } })).toHaveProperty("gate", gate);
  });

  test("is not set in an object whose owner would revert it", () => {
    const kubevirt = buildKubeVirt({}, { ownerReferences: [{ kind: "HyperConverged", name: "hco" }] });
    expect(plan({ kubevirt })).toEqual(refusal("kubectl annotate -n virt hyperconverged hco"));
  });

  test("is added to the others, and no longer disabled", () => {
    const kubevirt = buildKubeVirt({ featureGates: ["Snapshot"], disabledFeatureGates: ["Sidecar", "ImageVolume"] });
    const developerConfiguration = { featureGates: ["Snapshot", "Sidecar"], disabledFeatureGates: ["ImageVolume"] };
    expect(encodeGatePatch(kubevirt, "Sidecar")).toEqual({
      metadata: { resourceVersion: "7" },
      spec: { configuration: { developerConfiguration } },
    });
  });
});
