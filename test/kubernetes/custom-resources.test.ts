/**
 * Custom resources on a real API server. It accepts the CRDs, and validates objects like zod and the simulated
 * validator in src/api's tests. Skipped with installation advice if no API server is available.
 */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseAllDocuments } from "yaml";
import { API_VERSION, GROUP, type CustomResource } from "../../src/api/custom-resource.ts";
import { customResources } from "../../src/api/custom-resources.ts";
import { drPolicyResource, parseDrPolicy } from "../../src/api/dr-policy.ts";
import { guestPairResource, parseGuestPair } from "../../src/api/guest-pair.ts";
import { parseProtectedVm, protectedVmResource } from "../../src/api/protected-vm.ts";
import { parseSplitSitePair, splitSitePairResource } from "../../src/api/split-site-pair.ts";
import { encodeStructural } from "../../src/api/structural.ts";
import { present } from "../../src/lib/assert.ts";
import { drPolicyRows } from "../fixtures/api/dr-policy-rows.ts";
import { buildReport } from "../fixtures/replication/engine-report.ts";
import { buildReportedSide, guestPairRows } from "../fixtures/api/guest-pair-rows.ts";
import { omitInitialStatus, validateWithZod } from "../fixtures/api/validators.ts";
import { protectedVmRows } from "../fixtures/api/protected-vm-rows.ts";
import { listRefusedVariants } from "../fixtures/api/object-variants.ts";
import type { Refusal } from "../fixtures/api/resource-rows.ts";
import {
  buildDrPolicy,
  buildGuestPair,
  buildProtectedVm,
  buildSplitSitePair,
  type ResourceObject,
} from "../fixtures/cluster/resources.ts";
import { splitSitePairRows } from "../fixtures/api/split-site-pair-rows.ts";
import { type ApiResponse, applyPatch } from "../lab/kubernetes/api-client.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { customResourceDefinitions } from "../lab/kubernetes/kubevirt/custom-resources.ts";
import { findPrograms, findRemedy } from "../lab/kubernetes/programs.ts";

type Json = Readonly<Record<string, unknown>>;
type Stored = ResourceObject & { readonly metadata: { readonly resourceVersion: string; readonly generation: number } };

const root = join(import.meta.dirname, "../..");
const namespace = "shop";
const startMsMax = 180_000;

const remedy = findRemedy(["etcd", "kube-apiserver", "kubectl"]);
if (remedy !== undefined) {
  process.stderr.write(`SKIPPED test/kubernetes/custom-resources.test.ts: ${remedy}\n`);
}

let plane: ControlPlane;

const kinds = [
  { resource: protectedVmResource, parse: parseProtectedVm, build: buildProtectedVm, rows: protectedVmRows },
  { resource: guestPairResource, parse: parseGuestPair, build: buildGuestPair, rows: guestPairRows },
  {
    resource: splitSitePairResource,
    parse: parseSplitSitePair,
    build: buildSplitSitePair,
    rows: splitSitePairRows,
  },
  { resource: drPolicyResource, parse: parseDrPolicy, build: buildDrPolicy, rows: drPolicyRows },
].map((kind) => ({ ...kind, kind: kind.resource.kind }));

(remedy === undefined ? describe : describe.skip)("a real API server", () => {
  beforeAll(async () => {
    plane = await startControlPlane();
    await expectStatus(201, "POST", "/api/v1/namespaces", { metadata: { name: namespace } });
    kubectl("apply", "--server-side", "-f", "crds/");
    kubectl("wait", "--for=condition=Established", "crd", "--all", "--timeout=60s");
    await Promise.all(customResources.map(waitUntilServed));
  }, startMsMax);

  afterAll(async () => {
    await (plane as ControlPlane | undefined)?.stop();
  }, startMsMax);

  test.each(customResources.map((resource) => ({ resource, kind: resource.kind })))(
    "accepts the CRD of $kind without problems",
    async ({ resource: { plural } }) => {
      const crd = await expectStatus(
        200,
        "GET",
        `/apis/apiextensions.k8s.io/v1/customresourcedefinitions/${plural}.${GROUP}`,
      );
      const { conditions } = crd["status"] as {
        readonly conditions: readonly { readonly type: string; readonly status: string }[];
      };
      // A schema that is not structural would be reported by a third condition, NonStructuralSchema.
      expect(Object.fromEntries(conditions.map(({ type, status }) => [type, status]))).toEqual({
        NamesAccepted: "True",
        Established: "True",
      });
    },
  );

  test("is tested with at least 60 invalid and 20 valid objects, which cover every field", () => {
    const bad = kinds.flatMap(({ rows }) => [
      ...rows.refused,
      ...rows.changes.filter(({ refused }) => refused !== undefined),
    ]);
    expect(bad.length).toBeGreaterThanOrEqual(60);
    expect(kinds.flatMap(({ rows }) => rows.accepted).length).toBeGreaterThanOrEqual(20);
    for (const { resource, rows } of kinds) {
      const { spec, status } = resource;
      const fields = listFields({ properties: { spec: encodeStructural(spec), status: encodeStructural(status) } });
      const given = new Set(rows.accepted.flatMap(({ object }) => listGiven(object)));
      const missing = fields.filter((field) => !given.has(field));
      expect(missing).toEqual([]);
    }
  });

  test("applies the defaults that kubectl explain documents", async () => {
    const path = collectionOf(protectedVmResource);
    const filled = await expectStatus(201, "POST", `${path}?dryRun=All`, buildProtectedVm());
    const side = { accessModes: ["ReadWriteOnce"], sizePolicy: "Capacity" };
    expect(filled["spec"]).toEqual({
      mode: "FaultTolerant",
      virtualMachineRef: { name: "web" },
      placement: { nodes: ["node-a", "node-b"] },
      storage: { first: side, second: side },
      checkpoint: { maxAddedLatencyMs: 50, maxIntervalMs: 1_000 },
      failover: { reprotect: "Automatic", isolateAfterFaults: 3 },
      start: { order: 0, waitSeconds: 300 },
    });
    const explained = kubectl("explain", "protectedvm.spec.checkpoint.maxAddedLatencyMs");
    expect(explained.replaceAll(/\s+/g, " ")).toContain("in milliseconds");
  });

  describe.each(kinds)("accepts a $kind", ({ resource, parse, rows }) => {
    test.each(rows.accepted)("$when, with the same result as zod", async ({ object }) => {
      const response = await submit(resource, object);
      expect(listProblems(response)).toEqual([]);
      expect(contentOf(response.body)).toEqual(contentOf(validateWithZod(parse, object).object));
    });
  });

  describe.each(kinds)("rejects a $kind", ({ resource, build, rows }) => {
    test.each(rows.refused)("$when", async ({ spec, status, ...refusal }) => {
      expectRefusal(await submit(resource, build(spec, status)), refusal);
    });
  });

  describe.each(kinds)("validates updates of a $kind", ({ resource, build, rows }) => {
    test.each(rows.changes)("$when", async ({ before, after, refused }) => {
      const response = await withStored(resource, build(before), ({ metadata }) =>
        plane.admin.send("PUT", `${pathOf(resource, metadata)}?dryRun=All`, { body: { ...build(after), metadata } }),
      );
      if (refused === undefined) {
        expect(listProblems(response)).toEqual([]);
      } else {
        expectRefusal(response, refused);
      }
    });
  });

  test.each(kinds)(
    "the parser accepts every generated $kind that the server accepts",
    async ({ resource, parse, build, rows }) => {
      const seed = Number(process.env["SEED"] ?? 1);
      const problemsOf = (object: unknown): readonly string[] =>
        validateWithZod(parse, object as ResourceObject).problems;
      const variants = listRefusedVariants(resource, rows, seed, (object) => problemsOf(object).length > 0);
      expect(variants.length).toBeGreaterThan(50);
      const unparsed = await withStored(resource, build(), async ({ metadata }) => {
        const found: string[] = [];
        for (const { part, object } of variants) {
          const { status, body } = await (part === "status"
            ? plane.admin.send("PUT", `${pathOf(resource, metadata)}/status?dryRun=All`, {
                body: { ...object, metadata },
              })
            : plane.admin.send("POST", `${collectionOf(resource)}?dryRun=All`, {
                body: { ...object, metadata: { name: "other" } },
              }));
          expect([200, 201, 400, 422]).toContain(status);
          found.push(...(status < 300 ? problemsOf(body) : []));
        }
        return found;
      });
      expect({ seed, unparsed }).toEqual({ seed, unparsed: [] });
    },
    startMsMax,
  );

  test.each([
    ["20G", "19074Mi"],
    ["1.5Ti", "1536Gi"],
    ["20GiB", "20Gi"],
    ["64Ti", "64Ti"],
  ])("accepts the size %s, which is %s", async (memory, parsed) => {
    const { body } = await submit(protectedVmResource, buildProtectedVm({ hardware: { memory } }));
    expect(parseProtectedVm(body, "test").spec.hardware).toEqual({ memory: parsed });
  });

  test("accepts weeks between verifications, which the agents get as days", async () => {
    const { body } = await submit(protectedVmResource, buildProtectedVm({ checkpoint: { verifyEvery: "2w" } }));
    expect(parseProtectedVm(body, "test").spec.checkpoint.verifyEvery).toBe("14d");
  });

  test.each(["8GB", "+1Gi", "0Gi", "1,5Gi"])("refuses the size %s with an example", async (memory) => {
    const response = await submit(protectedVmResource, buildProtectedVm({ hardware: { memory } }));
    expectRefusal(response, { path: "spec.hardware.memory", message: "such as 512Mi" });
  });

  test.each([
    { field: "memory", value: "99999Ti" },
    { field: "restartAt", value: "2027-03-01T04:00:00+99:00" },
  ])(
    "refuses $value, but a ProtectedVM that an earlier CRD has stored with it stays valid",
    async ({ field, value }) => {
      const object = buildProtectedVm({ hardware: { [field]: value } });
      expectRefusal(await submit(protectedVmResource, object), { path: `spec.hardware.${field}` });
      expect(validateWithZod(parseProtectedVm, object).problems).toEqual([]);
    },
  );

  test("two agents share a GuestPair's status, each under its own field manager", async () => {
    const sideA = buildReportedSide("node-a", buildReport());
    const sideB = buildReportedSide("node-b", buildReport({ role: "standby" }));
    await withStored(guestPairResource, buildGuestPair(), async ({ metadata }) => {
      const apply = (manager: string, sides: readonly object[]): Promise<ApiResponse> =>
        plane.admin.send("PATCH", `${pathOf(guestPairResource, metadata)}/status?fieldManager=${manager}`, {
          body: { apiVersion: API_VERSION, kind: "GuestPair", metadata: { name: metadata["name"] }, status: { sides } },
          type: applyPatch,
        });
      const read = async (): Promise<Stored> =>
        (await expectStatus(200, "GET", pathOf(guestPairResource, metadata))) as Stored;

      expect((await apply("agent-node-a", [sideA])).status).toBe(200);
      expect((await apply("agent-node-b", [sideB])).status).toBe(200);
      expect((await read()).status).toEqual({ sides: [sideA, sideB] });

      // Required lists can become empty.
      const later = { ...sideA, epoch: sideA.epoch + 1, disks: [], links: [], conditions: [] };
      expect((await apply("agent-node-a", [later])).status).toBe(200);
      expect((await read()).status).toEqual({ sides: [later, sideB] });

      // The other agent's fields must not be overwritten by mistake.
      expect((await apply("agent-node-a", [later, { ...sideB, epoch: 0 }])).status).toBe(409);

      // An omitted field is released, and deleted unless another manager owns it.
      expect((await apply("agent-node-a", [])).status).toBe(200);
      const { status, metadata: last } = await read();
      expect(status).toEqual({ sides: [sideB] });
      expect(last.generation).toBe(1);
    });
  });

  test("the main resource leaves the status alone, and the status subresource the spec", async () => {
    const side = buildReportedSide("node-a", buildReport());
    await withStored(guestPairResource, buildGuestPair({}, { sides: [side] }), async (stored) => {
      expect(stored.status).toBeUndefined();
      const both = { ...buildGuestPair({ port: 1 }, { sides: [side] }), metadata: stored.metadata };
      const path = pathOf(guestPairResource, stored.metadata);
      expect(await expectStatus(200, "PUT", `${path}/status?dryRun=All`, both)).toMatchObject({
        spec: { port: 7_500 },
        status: { sides: [side] },
      });
      const changed = await expectStatus(200, "PUT", `${path}?dryRun=All`, both);
      expect(changed).toMatchObject({ spec: { port: 1 } });
      expect(changed["status"]).toBeUndefined();
    });
  });

  test("kubectl get shows the columns, under every name there is for the kinds", async () => {
    const sides = [
      buildReportedSide("node-a", buildReport({ syncPercent: 99.5 })),
      buildReportedSide("node-b", buildReport({ role: "standby" })),
    ];
    await withStored(guestPairResource, buildGuestPair(), (pair) =>
      withStored(protectedVmResource, buildProtectedVm(), async (vm) => {
        await writeStatus(guestPairResource, pair, { sides });
        await writeStatus(protectedVmResource, vm, present(findTaken("a status").status, "status"));
        const pairTable = [
          ["NAME", "GUEST", "PRIMARY", "STATE", "TERM", "STANDBY", "SYNC", "AGE"],
          ["web", "shop.web", "node-a", "protected", "3", "node-b", "99.5", age],
        ];
        const vmTable = [
          ["NAME", "MODE", "READY", "REASON", "PRIMARY", "STANDBY", "AGE", "IN-SYNC", "TERM", "LATENCY-P99"],
          ["web", "FaultTolerant", "True", "Protected", "node-b", "node-a", age, "", "2", "21.5"],
        ];
        for (const name of ["guestpairs", ...guestPairResource.shortNames]) {
          expect(readTable("get", name)).toEqual(pairTable);
        }
        for (const name of ["protectedvms", ...protectedVmResource.shortNames]) {
          expect(readTable("get", name, "-o", "wide").map((row) => row.slice(0, 10))).toEqual(vmTable);
        }
        expect(kubectl("get", "twinrun", "-n", namespace, "-o", "name").trim().split("\n").sort()).toEqual([
          `guestpair.${GROUP}/web`,
          `protectedvm.${GROUP}/web`,
        ]);
      }),
    );
  });

  describe("[samples-accepted] accepts every sample, without unknown fields:", () => {
    beforeAll(async () => {
      for (const definition of customResourceDefinitions) {
        kubectlWith(JSON.stringify(definition), "apply", "--server-side", "-f", "-");
      }
      kubectl("wait", "--for=condition=Established", "crd", "--all", "--timeout=60s");
      kubectl("create", "namespace", "images"); // The reader of docs/guides/volumes.md has it already.
      for (const { kind, metadata } of listManifests().flatMap(({ objects }) => objects)) {
        if (kind === "Namespace" && metadata["name"] !== namespace) {
          await expectStatus(201, "POST", "/api/v1/namespaces", { metadata });
          // The controller that would create it does not run here.
          const path = `/api/v1/namespaces/${String(metadata["name"])}/serviceaccounts`;
          await expectStatus(201, "POST", path, { metadata: { name: "default" } });
        }
      }
    });

    test.each(listManifests())("$place", ({ objects }) => {
      const list = JSON.stringify({ apiVersion: "v1", kind: "List", items: objects });
      const args = ["apply", "--server-side", "--dry-run=server", "--validate=strict", "--force-conflicts", "-f", "-"];
      expect(
        kubectlWith(list, ...args)
          .trim()
          .split("\n"),
      ).toHaveLength(objects.length);
    });
  });
});

type Manifest = { readonly place: string; readonly objects: readonly ResourceObject[] };

/** Samples and examples on pages, as far as they are for an API server. */
function listManifests(): readonly Manifest[] {
  const list = (directory: string, ending: string): string[] =>
    readdirSync(join(root, directory), { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(ending))
      .map((name) => join(directory, name));
  const read = (path: string): string => readFileSync(join(root, path), "utf8");
  const samples = list("config/samples", ".yaml").map((place) => ({ place, text: read(place) }));
  const examples = ["README.md", ...list("docs", ".md")].flatMap((page) =>
    [...read(page).matchAll(/^```yaml\n(.*?)^```/gms)].map(([, text = ""], index) => ({
      place: `${page}, example ${index + 1}`,
      text,
    })),
  );
  return [...samples, ...examples]
    .map(({ place, text }) => {
      const objects = parseAllDocuments(text).map((each) => each.toJS() as ResourceObject);
      return { place, objects: objects.filter((object) => "kind" in object && "apiVersion" in object) };
    })
    .filter(({ objects }) => objects.length > 0);
}

const age: unknown = expect.stringMatching(/^[0-9]+[smh]/);

/** Runs kubectl against the control plane and returns its output. */
const kubectl = (...args: string[]): string => kubectlWith("", ...args);

function kubectlWith(input: string, ...args: string[]): string {
  const path = present(findPrograms(["kubectl"]).get("kubectl"), "kubectl");
  const command = [`--kubeconfig=${plane.kubeconfigPath}`, ...args];
  const { status, stdout, stderr } = spawnSync(path, command, { cwd: root, encoding: "utf8", input });
  if (status !== 0) {
    throw new Error(`kubectl ${args.join(" ")} failed: ${stderr}`);
  }
  return stdout;
}

/** Splits cells at the offsets of the headers, because a cell may be empty. */
function readTable(...args: string[]): string[][] {
  const lines = kubectl(...args, "-n", namespace)
    .trimEnd()
    .split("\n");
  const starts = [...(lines[0] ?? "").matchAll(/\S+/g)].map(({ index }) => index);
  return lines.map((line) => starts.map((start, column) => line.slice(start, starts[column + 1]).trim()));
}

async function expectStatus(expected: number, method: string, path: string, body?: unknown): Promise<Json> {
  const response = await plane.admin.send(method, path, { body });
  expect({ path, ...response }).toMatchObject({ path, status: expected });
  return response.body as Json;
}

const collectionOf = ({ plural, scope }: CustomResource): string =>
  `/apis/${API_VERSION}/${scope === "Cluster" ? "" : `namespaces/${namespace}/`}${plural}`;
const pathOf = (resource: CustomResource, metadata: Json): string =>
  `${collectionOf(resource)}/${String(metadata["name"])}`;

/** A CRD is established a moment before its objects can be asked for. */
async function waitUntilServed(resource: CustomResource): Promise<void> {
  while ((await plane.admin.send("GET", collectionOf(resource))).status !== 200) {
    await sleep(50);
  }
}

/** Returns the server's response to a new object. A status can be written only to an existing object. */
function submit(resource: CustomResource, object: ResourceObject): Promise<ApiResponse> {
  return object.status === undefined
    ? plane.admin.send("POST", `${collectionOf(resource)}?dryRun=All`, { body: object })
    : withStored(resource, object, ({ metadata }) =>
        plane.admin.send("PUT", `${pathOf(resource, metadata)}/status?dryRun=All`, { body: { ...object, metadata } }),
      );
}

async function withStored<T>(
  resource: CustomResource,
  object: ResourceObject,
  body: (stored: Stored) => Promise<T>,
): Promise<T> {
  const stored = (await expectStatus(201, "POST", collectionOf(resource), object)) as Stored;
  try {
    return await body(stored);
  } finally {
    await expectStatus(200, "DELETE", pathOf(resource, stored.metadata));
  }
}

async function writeStatus(resource: CustomResource, stored: Stored, status: Json): Promise<void> {
  await expectStatus(200, "PUT", `${pathOf(resource, stored.metadata)}/status`, { ...stored, status });
}

type SchemaPart = { readonly [keyword: string]: unknown };

/** Lists the paths of all nested properties. List items have the list's path, and free-form fields are skipped. */
function listFields(schema: SchemaPart, path = ""): string[] {
  const items = schema["items"] as SchemaPart | undefined;
  const own = Object.entries((schema["properties"] ?? {}) as Readonly<Record<string, SchemaPart>>);
  return [
    ...(items === undefined ? [] : listFields(items, path)),
    ...own.flatMap(([name, child]) => [`${path}.${name}`, ...listFields(child, `${path}.${name}`)]),
  ];
}

function listGiven(value: unknown, path = ""): string[] {
  if (Array.isArray(value)) {
    return value.flatMap((item: unknown) => listGiven(item, path));
  }
  const entries = typeof value === "object" && value !== null ? Object.entries(value) : [];
  return entries.flatMap(([name, child]) =>
    child === undefined ? [] : [`${path}.${name}`, ...listGiven(child, `${path}.${name}`)],
  );
}

const findTaken = (expected: string): ResourceObject =>
  present(protectedVmRows.accepted.find(({ when }) => when === expected)?.object, expected);

/** The object without the metadata that the server adds. */
function contentOf(object: unknown): unknown {
  const { apiVersion, kind, spec, status } = omitInitialStatus(object) as ResourceObject;
  return JSON.parse(JSON.stringify({ apiVersion, kind, spec, status }));
}

type Cause = { readonly field: string; readonly message: string };

/** Empty for an accepted object. */
function listProblems({ status, body }: ApiResponse): readonly Cause[] {
  const { details, message } = body as { details?: { causes?: readonly Cause[] }; message?: string };
  return status < 300 ? [] : (details?.causes ?? [{ field: "", message: message ?? "" }]);
}

/** For a duplicate item the server names the second occurrence, while the other validators name the list. */
function expectRefusal(response: ApiResponse, { path, message: expectedMessage = "" }: Refusal): void {
  const problems = listProblems(response);
  const isNamed = problems.some(
    ({ field, message }) => (field === path || field.startsWith(`${path}[`)) && message.includes(expectedMessage),
  );
  expect({ status: response.status, problems, isNamed }).toEqual({ status: 422, problems, isNamed: true });
}
