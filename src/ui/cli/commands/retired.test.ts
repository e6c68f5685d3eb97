/** Replica content, retired volumes and faults in the plugin, against a fake API server. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  buildPairOfWeb,
  buildSampleCluster,
  changeSample,
  findSample,
} from "../../../../test/console/sample-clusters.ts";
import { FakeApiServer } from "../../../../test/fixtures/cluster/fake-api-server.ts";
import { buildSeenFault } from "../../../../test/fixtures/cluster/resources.ts";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { buildRetiredVolume, retiredStatus } from "../../../../test/fixtures/ui/retired-volumes.ts";
import { parseOverrideRequest, requestAnnotations } from "../../../api/requests.ts";
import { RELEASE_VOLUMES_ANNOTATION, releaseRequest } from "../../../api/retired-volumes.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { type Json, readObjects, readText } from "../../../lib/json-merge.ts";
import { run } from "../run.ts";
import type { Terminal } from "../shell/terminal.ts";

const directory = mkdtempSync(join(tmpdir(), "twinrun-retired-"));
const kubeconfig = join(directory, "config");
let api: FakeApiServer;

beforeAll(async () => {
  api = await FakeApiServer.open({ "": "alice" });
  const config = {
    "current-context": "lab",
    contexts: [{ name: "lab", context: { cluster: "lab", user: "alice", namespace: "shop" } }],
    clusters: [{ name: "lab", cluster: { server: api.url.origin } }],
    users: [{ name: "alice", user: {} }],
  };
  writeFileSync(kubeconfig, JSON.stringify(config));
});
afterAll(async () => {
  await api.close();
  rmSync(directory, { recursive: true });
});
beforeEach(() => {
  api.clear();
  api.put(...buildSampleCluster({ nowMs: Date.now() }));
  setStatus(retiredStatus);
});

const setStatus = (status: Json): void => changeSample(api, "ProtectedVM", "web", { status });
const readAnnotation = (name: string): string | undefined =>
  readText(findSample(api, "ProtectedVM", "web"), "metadata", "annotations", name);

/** `onProgress` is called while the command waits for the operator. */
async function twinrun(line: string, onProgress: () => void = () => undefined) {
  let [out, errors] = ["", ""];
  const print = (lines: readonly string[]): void => void (out += `${lines.join("\n")}\n`);
  const log = (text: string): void => void (errors += `${text}\n`);
  const showProgress = onProgress as Terminal["showProgress"];
  const terminal = { paint: plainPalette, stderrPaint: plainPalette, print, log, showProgress } as Terminal;
  const context = { terminal, environment: { KUBECONFIG: kubeconfig }, ownVersion: "0.2.0" };
  const status = await run(line.split(" "), { ...context, signal: new AbortController().signal });
  return { status, out, errors };
}

const CONTENTS = ["node-b: Consistent.", "node-c: Inconsistent since 2026-01-31T08:21:00Z."];

describe("what users see", () => {
  test("status has the content only in its wide form, and describe has its times", async () => {
    expect((await twinrun("status web")).out).not.toContain("Consistent");
    expect((await twinrun("status web -o wide")).out).toMatch(/ node-b=Consistent,node-c=Inconsistent +3$/m);
    const { out } = await twinrun("describe web");
    expect(out).toMatch(/^ +node-c: +Inconsistent since 2026-01-31T08:21:00Z$/m);
    expect(out).toMatch(/^ +system-aaaaaa +system +node-a +Diverged +\S+ +Consistent as of 2026-01-31T08:15:00Z$/m);
  });

  test("describe and doctor name the reason why a replica has no fast checkpoints", async () => {
    api.put(...buildPairOfWeb({ nowMs: Date.now() }));
    const reason = "fast checkpoints: QEMU was started with the shim of another release";
    const [primary, standby] = readObjects(findSample(api, "GuestPair", "web-0a1b2c3d"), "status", "sides");
    const sides = [{ ...primary, tracking: { method: "dirtyLog", passedOver: [reason] } }, standby];
    changeSample(api, "GuestPair", "web-0a1b2c3d", { status: { sides } });
    expect((await twinrun("describe web")).out).toMatch(new RegExp(`Skipped: +${reason}`));
    expect((await twinrun("doctor web")).out).toMatch(
      new RegExp(`note +Tracking: node-b: dirtyLog; skipped: ${reason}`),
    );
  });

  test("a replica that reports no content is Unknown, as is every replica before the operator reports them", async () => {
    setStatus({ replicas: [retiredStatus.replicas[0], { node: "node-c" }] });
    expect((await twinrun("status web -o wide")).out).toContain("node-b=Consistent,node-c=Unknown");
    setStatus({ replicas: null });
    expect((await twinrun("status web -o wide")).out).toContain("node-b=Unknown,node-c=Unknown");
  });

  test("retired lists the volumes as a table and for scripts", async () => {
    expect((await twinrun("retired -A")).out).toMatch(/^shop +web +logs-bbbbbb +logs +node-b +Detached,Newest /m);
    const protectedVm = { namespace: "shop", name: "web" };
    expect(JSON.parse((await twinrun("retired web -o json")).out)).toEqual({
      retiredVolumes: retiredStatus.retiredVolumes.map((volume) => ({ protectedVm, ...volume })),
    });
    expect(await twinrun("retired -n bank")).toMatchObject({ status: 0, out: "", errors: textWith(["No retired"]) });
  });

  test("doctor names the volumes that wait for a decision, and not those that are deleted automatically", async () => {
    const { out } = await twinrun("doctor web");
    expect(out.match(/(?<=kubectl twinrun retired release web -n shop )\S+/g)).toEqual([
      "system-aaaaaa",
      "logs-bbbbbb",
    ]);
  });

  test.each([
    "unprotect web",
    "restore web 812",
    "resize web --remove-disk orders --restart now",
    "retired release web system-aaaaaa",
    "failover web --force-owner node-b --reason lost",
  ])("%s shows the content of both replicas before it asks", async (line) => {
    expect(await twinrun(line)).toMatchObject({ status: 3, errors: textWith([...CONTENTS, "--yes"]) });
  });

  test("detaching a disk shows the content also when no confirmation is needed", async () => {
    const result = await twinrun("resize web --remove-disk orders --no-wait");
    expect(result).toMatchObject({ status: 0, errors: textWith(["retired", ...CONTENTS]) });
  });

  test("unprotect names the retired volumes that it depends on", async () => {
    const { errors } = await twinrun("unprotect web");
    expect(errors).toEqual(textWith(["system-aaaaaa", "logs-bbbbbb", "waits until you release"]));
    expect(errors).not.toContain("system-dddddd");
  });

  test("completion offers the claims that are not named yet", async () => {
    const { out } = await twinrun("__complete retired release web logs-bbbbbb ");
    expect(out.match(/\w+-\w{6}/g)).toEqual(["system-aaaaaa", "system-dddddd"]);
  });
});

describe("a release", () => {
  const readRequest = () => releaseRequest.parse(JSON.parse(readAnnotation(RELEASE_VOLUMES_ANNOTATION) ?? ""));

  test("explains what is lost, and sends nothing without a confirmation", async () => {
    const { errors } = await twinrun("retired release web system-aaaaaa");
    expect(errors).toEqual(textWith(["Consistent as of 2026-01-31T08:15:00Z", "writes that no other", "DELETED"]));
    expect(errors).not.toContain("LAST COPY");
    setStatus({ replicas: [{ node: "node-b" }, retiredStatus.replicas[1]] });
    expect((await twinrun("retired release web system-aaaaaa")).errors).toContain("LAST COPY");
    setStatus({ retiredVolumes: [buildRetiredVolume("own", { isUserOwned: true })] });
    expect((await twinrun("retired release web own")).errors).toMatch(/not deleted.*OVERWRITTEN/);
    expect(readAnnotation(RELEASE_VOLUMES_ANNOTATION)).toBeUndefined();
  });

  test.each([
    { phase: "Succeeded", status: 0 },
    { phase: "Failed", status: 3 },
  ])("names the claims by UID, and exits with $status when it has $phase", async ({ phase, status }) => {
    const result = await twinrun("retired release web system-aaaaaa logs-bbbbbb --yes", () => {
      const { id, uids } = readRequest();
      setStatus({ volumeRelease: { id, uids, phase, message: "the operator's result" } });
    });
    expect(readRequest().uids).toEqual(["uid-system-aaaaaa", "uid-logs-bbbbbb"]);
    expect([result.status, result.out + result.errors]).toEqual([status, textWith(["the operator's result"])]);
  });

  test.each([
    { line: "retired release web", status: 2, message: "at least one CLAIM" },
    { line: "retired release web system-aaaaaa -A --yes", status: 2, message: "--all-namespaces" },
    { line: "retired release web system-aaaaaa typo --yes", status: 3, message: "no retired volume typo" },
  ])("$line is refused", async ({ line, status, message }) => {
    expect(await twinrun(line)).toMatchObject({ status, errors: textWith([message]) });
    expect(readAnnotation(RELEASE_VOLUMES_ANNOTATION)).toBeUndefined();
  });
});

describe("an override", () => {
  const force = (flags: string) => twinrun(`failover web --reason lost --yes --no-wait ${flags}`);
  const readRequest = () => parseOverrideRequest(readAnnotation(requestAnnotations.forceOwner));

  test.each(["Empty", "Inconsistent"] as const)("of an %s copy is refused before the prompt", async (state) => {
    setStatus({
      replicas: [retiredStatus.replicas[0], { node: "node-c", content: { state, volumes: [] } }],
      retiredVolumes: [retiredStatus.retiredVolumes[2], buildRetiredVolume("partial", { content: { state } })],
    });
    const alternatives = ["--force-owner node-b (Consistent)", "--force-owner node-d --retired system-dddddd"];
    for (const flags of ["--force-owner node-c", "--force-owner node-a", "--force-owner node-a --retired partial"]) {
      const { status, errors } = await force(flags);
      expect([status, errors]).toEqual([3, textWith([`is ${state}`, ...alternatives])]);
      expect(errors).not.toContain("SPLIT BRAIN");
    }
    expect(readRequest()).toBeUndefined();
  });

  test("of Unknown content is sent, with a warning", async () => {
    setStatus({ replicas: null });
    expect(await force("--force-owner node-c")).toMatchObject({ status: 0, errors: textWith(["partly copied"]) });
    expect(readRequest()).toMatchObject({ node: "node-c" });
  });

  test.each(["--force-owner node-d", "--force-owner node-d --retired system-dddddd"])(
    "with %s selects the previous standby's volumes",
    async (flags) => {
      expect(await force(flags)).toMatchObject({ status: 0, errors: textWith(["system-dddddd", "as of 2026"]) });
      expect(readRequest()).toMatchObject({ node: "node-d", retired: "system-dddddd" });
    },
  );

  test.each([
    { flags: "--retired system-dddddd", status: 2, message: "needs --force-owner" },
    { flags: "--force-owner node-x", status: 2, message: "node-d" },
    { flags: "--force-owner node-a", status: 3, message: "name one of system-aaaaaa, older" },
    { flags: "--force-owner node-b --retired typo", status: 3, message: "no retired volume typo" },
    { flags: "--force-owner node-b --retired system-aaaaaa", status: 3, message: "former replica on node-b" },
    { flags: "--force-owner node-b --retired logs-bbbbbb", status: 3, message: "former replica on node-b" },
  ])("with $flags is refused", async ({ flags, status, message }) => {
    setStatus({ retiredVolumes: [...retiredStatus.retiredVolumes, buildRetiredVolume("older", { replica: "web-0" })] });
    expect(await force(flags)).toMatchObject({ status, errors: textWith([message]) });
    expect(readRequest()).toBeUndefined();
  });
});

describe("faults clear -A", () => {
  const nodes = { one: "node-x", two: "node-x", three: "node-y" };
  const listRequests = (): readonly (string | undefined)[] =>
    Object.keys(nodes).map((name) =>
      readText(findSample(api, "ProtectedVM", name), "metadata", "annotations", requestAnnotations.clearFaults),
    );

  beforeEach(() => {
    for (const [name, node] of Object.entries(nodes)) {
      const status = { faults: [buildSeenFault({ node, state: "Isolated" })] };
      api.put({ apiVersion: "twinrun.dev/v1alpha1", kind: "ProtectedVM", metadata: { name, namespace: name } });
      changeSample(api, "ProtectedVM", name, { status });
    }
  });

  test.each(["node-x", "node-x/disk/system"])("clears %s for its VMs in all namespaces", async (target) => {
    expect(await twinrun(`faults clear -A ${target} --yes --wait=false`)).toMatchObject({ status: 0 });
    expect(listRequests()).toEqual([target, target, undefined]);
  });

  test.each([
    ["node-x", 3],
    ["one --yes", 3],
    ["all --yes", 3],
    ["one node-x --yes", 2],
    ["node-x -n one --yes", 2],
  ])("with %s clears nothing", async (words, status) => {
    expect(await twinrun(`faults clear -A ${words}`)).toMatchObject({ status });
    expect(listRequests()).toEqual([undefined, undefined, undefined]);
  });
});
