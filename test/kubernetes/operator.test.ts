/**
 * The operator process against a real API server. The test fakes KubeVirt, CDI and the agents step by step, and checks
 * the operator's writes and that the server accepts them. test/scenario covers its decisions.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { createPrivateKey } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, afterEach, beforeAll, expect, test } from "@jest/globals";
import { parseAllDocuments, parse } from "yaml";
import type { ProtectedVmStatus } from "../../src/api/protected-vm.ts";
import { guestNameOf, sideSuffix } from "../../src/api/guest-names.ts";
import { Cluster } from "../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject, type ResourceKind } from "../../src/platform/kube/kube-object.ts";
import { encodeMicroTime } from "../../src/platform/kube/micro-time.ts";
import { readSecretText, type SecretObject } from "../../src/cluster/certificates/ca-secret.ts";
import { present } from "../../src/lib/assert.ts";
import { encodeRestoreKey } from "../../src/recovery/client/grant-signature.ts";
import { isSameJson, type Json, mergeJson, readObject, readObjects, readText } from "../../src/lib/json-merge.ts";
import { ensureCaDirectory, issueCertificate } from "../../src/platform/net/pki.ts";
import { TlsCredentials } from "../../src/platform/net/tls.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { FileStore } from "../../src/replication/quorum/file-store.ts";
import { QuorumServer } from "../../src/replication/quorum/quorum-server.ts";
import { findFreePort } from "../fixtures/free-port.ts";
import { addNode } from "../fixtures/cluster/cluster-node.ts";
import { buildReport } from "../fixtures/replication/engine-report.ts";
import { buildReportedSide } from "../fixtures/api/guest-pair-rows.ts";
import { buildDrPolicy, buildSeenFault, courierStatus } from "../fixtures/cluster/resources.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { encodeOverrideRequest } from "../../src/api/requests.ts";
import { asRestored, asRestoredFrom } from "../fixtures/cluster/restored-object.ts";

const root = resolve(import.meta.dirname, "../..");
const startMsMax = 300_000;
/** Enough for twenty operator restarts on a busy host. */
const waitTimeoutMs = 150_000;

type Stored = KubeObject & { readonly spec?: Json; readonly status?: Json };

const protectedVms = kindOf("twinrun.dev/v1alpha1", "ProtectedVM");
const pairs = kindOf("twinrun.dev/v1alpha1", "GuestPair");
const drPolicies = kindOf("twinrun.dev/v1alpha1", "DRPolicy");
const splitSitePairs = kindOf("twinrun.dev/v1alpha1", "SplitSitePair");
const vmis = kindOf("kubevirt.io/v1", "VirtualMachineInstance");
const dataVolumes = kindOf("cdi.kubevirt.io/v1beta1", "DataVolume");
const claims = kindOf("v1", "PersistentVolumeClaim");
const secrets = kindOf("v1", "Secret");
const leases = kindOf("coordination.k8s.io/v1", "Lease");

describeWith(["etcd", "kube-apiserver"], import.meta.filename)("the operator in front of a real API server", () => {
  let plane: ControlPlane;
  let cluster: Cluster;
  let directory: string;
  let operator: ChildProcess | undefined;
  let output = "";
  let startsCount = 0;
  let quorumPort: number;
  let records: FileStore;
  const opened = new AsyncDisposableStack();

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-test-"));
    plane = await startControlPlane();
    cluster = Cluster.fromKubeconfig(plane.kubeconfigPath);
    await installKinds();
    await Promise.all(["twinrun", "shop"].map(addNamespace));
    const nodes = [
      { name: "node-a", address: "10.1.0.1" },
      { name: "node-b", address: "10.1.0.2" },
    ];
    await Promise.all(nodes.map((node) => addNode(cluster, { ...node, memory: "8Gi", namespace: "twinrun" })));
    await startQuorum();
  }, startMsMax);

  afterAll(async () => {
    await stopOperator();
    await opened.disposeAsync();
    (cluster as Cluster | undefined)?.close();
    await (plane as ControlPlane | undefined)?.stop();
    rmSync(directory, { recursive: true });
  }, startMsMax);

  afterEach(async () => {
    await stopOperator();
  });

  async function installKinds(): Promise<void> {
    const own = ["protectedvms", "guestpairs", "splitsitepairs", "drpolicies"].map((plural) => `crds/${plural}.yaml`);
    const crds = [...own, "test/lab/kubernetes/kubevirt-crds.yaml"].flatMap((file) =>
      parseAllDocuments(readFileSync(join(root, file), "utf8")),
    );
    await Promise.all(crds.map((crd) => cluster.apply(crd.toJS() as KubeObject, "twinrun-test")));
    for (const kind of [protectedVms, pairs, splitSitePairs, drPolicies, vmis, dataVolumes]) {
      await until(() => cluster.hasResource(kind));
      await until(() =>
        cluster.list(kind).then(
          () => true,
          () => false,
        ),
      );
    }
  }

  /** No deletion ends without a quorum. The operator issues its certificate. */
  async function startQuorum(): Promise<void> {
    quorumPort = await findFreePort();
    startOperator();
    const secret = (await waitFor(secrets, "twinrun", "twinrun-quorum-tls")) as SecretObject;
    await stopOperator();
    const store = (name: string): string => {
      writeFileSync(join(directory, name), readSecretText(secret, name));
      return join(directory, name);
    };
    const credentials = await TlsCredentials.open({
      certPath: store("tls.crt"),
      keyPath: store("tls.key"),
      caPath: store("ca.crt"),
    });
    opened.defer(() => credentials.close());
    records = await FileStore.open(join(directory, "records"));
    opened.defer(() => records.close());
    const server = await QuorumServer.open({
      hosts: ["127.0.0.1"],
      port: quorumPort,
      credentials,
      store: records,
      log: silentLog,
    });
    opened.defer(() => server.close());
  }

  async function addNamespace(name: string): Promise<void> {
    await cluster.create({ apiVersion: "v1", kind: "Namespace", metadata: { name } });
    await cluster.create({ apiVersion: "v1", kind: "ServiceAccount", metadata: { name: "default", namespace: name } });
  }

  function startOperator(environment: Record<string, string> = {}): ChildProcess {
    startsCount += 1;
    const args = [
      ...["--disable-warning=ExperimentalWarning", join(root, "src/main/operator.ts")],
      ...["--namespace=twinrun", `--identity=operator-${startsCount}`, "--hook-image=twinrun/hook:test"],
      ...[`--kubeconfig=${plane.kubeconfigPath}`, "--health=127.0.0.1:7197", "--metrics=127.0.0.1:7198"],
      ...["--streams=127.0.0.1:7196", `--quorum=127.0.0.1:${quorumPort}`],
    ];
    const child = spawn(process.execPath, args, {
      env: { ...process.env, TMPDIR: directory, ...environment },
      stdio: ["ignore", "pipe", "pipe"],
    });
    const onOutput = (text: Buffer): void => {
      output += text.toString();
    };
    child.stdout.on("data", onOutput);
    child.stderr.on("data", onOutput);
    operator = child;
    return child;
  }

  async function stopOperator(): Promise<number | null> {
    const child = operator;
    operator = undefined;
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) {
      return child?.exitCode ?? null;
    }
    child.kill("SIGTERM");
    const [code] = (await once(child, "exit")) as [number | null];
    return code;
  }

  async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
    const startedAtMs = performance.now();
    while (!(await condition())) {
      if (performance.now() - startedAtMs > waitTimeoutMs) {
        throw new Error(`timed out; operator output:\n${output.split("\n").slice(-20).join("\n")}`);
      }
      await sleep(50);
    }
  }

  const read = (kind: ResourceKind, namespace: string, name: string): Promise<Stored | undefined> =>
    cluster.read<Stored>({ kind, namespace, name });

  async function waitFor(kind: ResourceKind, namespace: string, name: string): Promise<Stored> {
    let found: Stored | undefined;
    await until(async () => {
      found = await read(kind, namespace, name);
      return found !== undefined;
    });
    return found as Stored;
  }

  async function waitForCondition(name: string, type: string, reason: string): Promise<void> {
    await until(async () => {
      const vm = await read(protectedVms, "shop", name);
      return readObjects(vm?.status, "conditions").some((each) => each["type"] === type && each["reason"] === reason);
    });
  }

  async function applySample(
    name: string,
    spec: Json = {},
  ): Promise<{ readonly guest: string; readonly marks: readonly [string, string] }> {
    const sample = parse(readFileSync(join(root, "config/samples/protected-vm.yaml"), "utf8")) as Stored;
    const object = { ...sample, metadata: { ...sample.metadata, name }, spec: mergeJson(sample.spec ?? {}, spec) };
    const created = await cluster.apply<KubeObject>(object, "kubectl");
    const uid = created.metadata.uid ?? "";
    return { guest: guestNameOf(name, uid), marks: [sideSuffix(uid, "node-a"), sideSuffix(uid, "node-b")] };
  }

  /** As CDI does. */
  async function fillVolume(namespace: string, name: string): Promise<void> {
    const volume = await waitFor(dataVolumes, namespace, name);
    const { resources, accessModes, storageClassName } = {
      ...readObject(volume.spec, "storage"),
      ...readObject(volume.spec, "pvc"),
    };
    const claim = {
      apiVersion: "v1",
      kind: "PersistentVolumeClaim",
      metadata: { namespace, name },
      spec: { resources, accessModes, storageClassName },
    };
    await cluster.apply<KubeObject>(claim, "cdi");
    const status = { phase: "Bound", capacity: { storage: "11Gi" } };
    await cluster.patch({ kind: claims, namespace, name }, { status }, { subresource: "status" });
    await cluster.patch(
      { kind: dataVolumes, namespace, name },
      { status: { phase: "Succeeded" } },
      { subresource: "status" },
    );
  }

  async function report(guest: string, node: string, difference: Json): Promise<void> {
    const pair = await waitFor(pairs, "twinrun", guest);
    const conditions = [
      {
        type: "InSync",
        status: "True",
        reason: "Protected",
        message: "in sync",
        lastTransitionTime: "2026-11-27T12:00:00Z",
      },
    ];
    const side = {
      ...buildReportedSide(node, buildReport({ term: 1, primaryNode: "node-a" })),
      reportedAt: new Date().toISOString(),
      observedGeneration: pair.metadata.generation,
      conditions,
      ...difference,
    };
    const intent = {
      apiVersion: pair.apiVersion,
      kind: pair.kind,
      metadata: { namespace: "twinrun", name: guest },
      status: { sides: [side] },
    };
    await cluster.applyStatus(intent, `twinrun-agent-${node}`);
  }

  /** Volumes and VMIs exist, and the agents report a healthy pair. */
  async function bringUp(
    name: string,
    { guest, marks: [first, second] }: Awaited<ReturnType<typeof applySample>>,
  ): Promise<void> {
    await fillVolume("shop", `system-${first}`);
    await waitFor(vmis, "shop", `${name}-${first}`);
    const scheduled = { status: { activePods: { [`pod-${first}`]: "node-a" } } };
    await cluster.patch({ kind: vmis, namespace: "shop", name: `${name}-${first}` }, scheduled);
    await fillVolume("shop", `system-${second}`);
    await waitFor(vmis, "shop", `${name}-${second}`);
    await report(guest, "node-b", { role: "standby" });
    await report(guest, "node-a", { role: "primary" });
    await waitForCondition(name, "Ready", "Protected");
  }

  async function expectGone(name: string, guest: string): Promise<void> {
    await until(async () => {
      const left = await Promise.all([
        read(protectedVms, "shop", name),
        read(pairs, "twinrun", guest),
        ...[vmis, dataVolumes].flatMap((kind) => [
          cluster.list(kind, { labelSelector: `twinrun.dev/guest=${guest}` }).then(({ items }) => items[0]),
        ]),
      ]);
      return left.every((object) => object === undefined);
    });
  }

  test(
    "GitOps tools may prune neither new objects nor those of an earlier release, but still the ProtectedVM",
    async () => {
      const chart = { "app.kubernetes.io/instance": "shop" };
      const labels = { ...chart, "kustomize.toolkit.fluxcd.io/name": "shop" };
      const annotations = { "argocd.argoproj.io/tracking-id": "shop", "argocd.argoproj.io/hook": "Sync" };
      const earlier = {
        namespace: "shop",
        name: "earlier",
        labels: { ...labels, "twinrun.dev/guest": "earlier" },
        annotations: { ...annotations, "twinrun.dev/protected-vm": "shop/earlier" },
      };
      const sample = parse(readFileSync(join(root, "config/samples/protected-vm.yaml"), "utf8")) as Stored;
      const [template] = readObjects(sample.spec, "virtualMachineTemplate", "spec", "dataVolumeTemplates");
      for (const metadata of [earlier, { ...earlier, name: "foreign", annotations }]) {
        const { apiVersion, kind } = dataVolumes;
        await cluster.create<Stored>({ apiVersion, kind, metadata, spec: readObject(template, "spec") });
      }
      startOperator();
      const dataVolumeTemplates = [mergeJson(template ?? {}, { metadata: { labels, annotations } })];
      const virtualMachineTemplate = { spec: { dataVolumeTemplates } };
      const { guest, marks } = await applySample("charted", { virtualMachineTemplate });
      const readMarks = async (kind: ResourceKind, namespace: string, name: string): Promise<Json> => {
        const { metadata } = await waitFor(kind, namespace, name);
        const entries = Object.entries({ ...metadata.labels, ...metadata.annotations });
        return Object.fromEntries(entries.filter(([key]) => /argocd|fluxcd|instance/.test(key)));
      };
      const exempt = {
        "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
        "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
        "kustomize.toolkit.fluxcd.io/prune": "disabled",
      };
      expect(await readMarks(dataVolumes, "shop", `system-${marks[0]}`)).toEqual({ ...chart, ...exempt });
      expect(await readMarks(pairs, "twinrun", guest)).toEqual(exempt);
      expect(await readMarks(protectedVms, "shop", "charted")).toEqual({});
      await until(async () => isSameJson(await readMarks(dataVolumes, "shop", "earlier"), { ...chart, ...exempt }));
      expect(await readMarks(dataVolumes, "shop", "foreign")).toEqual({ ...labels, ...annotations });
      for (const name of ["earlier", "foreign"]) {
        await cluster.remove({ kind: dataVolumes, namespace: "shop", name });
      }
      await cluster.remove({ kind: protectedVms, namespace: "shop", name: "charted" });
      await expectGone("charted", guest);
    },
    startMsMax,
  );

  test(
    "a SplitSitePair reports whether its sites have nodes, and follows changes",
    async () => {
      startOperator();
      const label = async (node: string, site: string | null): Promise<void> => {
        await cluster.patch({ kind: kindOf("v1", "Node"), name: node }, { metadata: { labels: { site } } });
      };
      const isReady = (expected: string) => async (): Promise<boolean> => {
        const found = await cluster.read<Stored>({ kind: splitSitePairs, name: "campus" });
        const ready = readObjects(found?.status, "conditions").find(({ type }) => type === "Ready");
        return ready?.["status"] === expected;
      };
      await label("node-a", "north");
      const sites = ["north", "south"].map((name) => ({ name, nodeSelector: { site: name } }));
      const { apiVersion, kind } = splitSitePairs;
      await cluster.create<Stored>({ apiVersion, kind, metadata: { name: "campus" }, spec: { sites } });
      await until(isReady("False"));
      await label("node-b", "south");
      await until(isReady("True"));
      await label("node-b", null);
      await until(isReady("False"));
    },
    waitTimeoutMs,
  );

  test(
    "a guest with a DRPolicy: from the Secret to the first recovery point, and back",
    async () => {
      startOperator();
      const readEntries = async (): Promise<readonly string[]> => {
        const secret = await cluster.read<KubeObject & { readonly data?: Json }>({
          kind: secrets,
          namespace: "twinrun",
          name: "twinrun-recovery-credentials",
        });
        return Object.keys(secret?.data ?? {}).sort();
      };
      const policyHasReason = (type: string, reason: string) => async (): Promise<boolean> => {
        const policy = await cluster.read<Stored>({ kind: drPolicies, name: "far-away" });
        return readObjects(policy?.status, "conditions").some(
          (each) => each["type"] === type && each["reason"] === reason,
        );
      };
      // The operator connects to the vault to renew the certificate.
      const vault = { host: "127.0.0.1", port: await findFreePort("127.0.0.1") };
      const target = {
        endpoint: `${vault.host}:${vault.port}`,
        credentialsSecretRef: { name: "far-away" },
      };
      const applyPolicy = (): Promise<Stored> =>
        cluster.apply(buildDrPolicy({ target }) as unknown as Stored, "gitops");
      const applied = await applyPolicy();
      await until(policyHasReason("Stalled", "SecretNotFound"));
      const vmWithDr = await applySample("kept", { disasterRecovery: { policyRef: { name: "far-away" } } });
      await waitForCondition("kept", "RecoveryPointFresh", "PolicyNotReady");
      expect((await waitFor(pairs, "twinrun", vmWithDr.guest)).spec).not.toHaveProperty("recovery");

      const authority = join(directory, "vault-pki");
      await ensureCaDirectory(authority);
      const { certPath, keyPath, caPath } = await issueCertificate(authority, {
        identity: { service: "site", name: "north" },
      });
      const files = { "tls.crt": certPath, "tls.key": keyPath, "ca.crt": caPath };
      const data = Object.entries(files).map(([name, path]) => [name, readFileSync(path).toString("base64")]);
      const secret = { apiVersion: "v1", kind: "Secret", metadata: { namespace: "twinrun", name: "far-away" } };
      await cluster.create({ ...secret, data: Object.fromEntries(data) as Json } as KubeObject);
      await until(policyHasReason("Ready", "Usable"));
      expect(await readEntries()).toEqual(["far-away_ca.crt", "far-away_tls.crt", "far-away_tls.key"]);
      const stored = await cluster.read<SecretObject>({
        kind: secrets,
        namespace: "twinrun",
        name: "twinrun-restore-key",
      });
      const restoreKey = encodeRestoreKey(createPrivateKey(readSecretText(present(stored, "a key"), "restore.key")));
      expect(await cluster.read({ kind: drPolicies, name: "far-away" })).toMatchObject({ status: { restoreKey } });
      await until(async () => (await read(pairs, "twinrun", vmWithDr.guest))?.spec?.["recovery"] !== undefined);
      expect((await read(pairs, "twinrun", vmWithDr.guest))?.spec).toMatchObject({
        recovery: {
          policy: "far-away",
          vault,
          guest: { name: "shop/kept", machine: { disks: [{ id: "system" }] }, manifest: expect.any(String) as unknown },
        },
      });

      await bringUp("kept", vmWithDr);
      const fresh = { ...courierStatus, fresh: true, trouble: undefined };
      await report(vmWithDr.guest, "node-b", { role: "standby", courier: fresh });
      await waitForCondition("kept", "RecoveryPointFresh", "Fresh");
      expect((await read(protectedVms, "shop", "kept"))?.status).toMatchObject({
        disasterRecovery: { policy: "far-away", newestPoint: "2026-01-31T08:29:20Z", points: courierStatus.points },
      });
      // A guest that is not running yet cannot violate its RPO, so the policy is Fresh before the point is reported.
      await until(async () => {
        const policy = await cluster.read<Stored>({ kind: drPolicies, name: "far-away" });
        return policy?.status?.["oldestPointSeconds"] !== undefined;
      });
      await until(policyHasReason("RecoveryPointsFresh", "Fresh"));
      expect((await cluster.read<Stored>({ kind: drPolicies, name: "far-away" }))?.status).toMatchObject({
        guests: { count: 1, fresh: 1 },
        oldestPointSeconds: 95,
      });

      // GitOps applies the same policy again, which changes neither it nor the agents' configuration.
      const recoverySpec = (await read(pairs, "twinrun", vmWithDr.guest))?.spec?.["recovery"];
      const again = await applyPolicy();
      expect([again.metadata.generation, again.spec]).toEqual([1, applied.spec]);
      expect(again.status).toMatchObject({ observedGeneration: 1, guests: { count: 1 } });
      expect((await read(pairs, "twinrun", vmWithDr.guest))?.spec?.["recovery"]).toEqual(recoverySpec);

      await cluster.remove({ kind: drPolicies, name: "far-away" });
      await waitForCondition("kept", "RecoveryPointFresh", "PolicyNotFound");
      await until(async () => (await readEntries()).length === 0);
      // The engines' recorded changes are retained.
      expect((await read(pairs, "twinrun", vmWithDr.guest))?.spec).toHaveProperty("recovery");
      const ref = { kind: protectedVms, namespace: "shop", name: "kept" };
      await cluster.patch(ref, { spec: { disasterRecovery: null } });
      await until(async () => (await read(pairs, "twinrun", vmWithDr.guest))?.spec?.["recovery"] === undefined);
      await cluster.remove(ref);
      await expectGone("kept", vmWithDr.guest);
    },
    startMsMax,
  );

  test(
    "creates the sample's guest, tracks it, moves it, and deletes it",
    async () => {
      startOperator();
      const guest = await applySample("web");
      const pair = await waitFor(pairs, "twinrun", guest.guest);
      expect(await (await fetch("http://127.0.0.1:7197/readyz")).text()).toBe("ok\n");
      expect((await fetch("http://127.0.0.1:7197/metrics")).status).toBe(404);
      await waitFor(secrets, "twinrun", "twinrun-operator-tls");
      // There is no response without a Twinrun certificate.
      await expect(fetch("https://127.0.0.1:7198/metrics")).rejects.toThrow();
      await until(() => output.includes('"port":7196'));
      await expect(fetch("https://127.0.0.1:7196/apis")).rejects.toThrow();
      expect(pair.spec).toMatchObject({ roles: { term: 1, primary: "node-a" }, port: 7_100, disks: ["system"] });
      await bringUp("web", guest);
      const [first, second] = guest.marks;
      const standby = await waitFor(vmis, "shop", `web-${second}`);
      const primary = await waitFor(vmis, "shop", `web-${first}`);
      expect(readText(standby.spec, "domain", "firmware", "uuid")).toBe(
        readText(primary.spec, "domain", "firmware", "uuid"),
      );
      expect(readObjects(standby.spec, "networks")[0]).toMatchObject({ multus: { networkName: "lan" } });
      expect([primary, standby].map(({ metadata }) => metadata.ownerReferences)).toEqual([undefined, undefined]);
      expect((await waitFor(dataVolumes, "shop", `system-${second}`)).spec).toMatchObject({
        source: { blank: {} },
        pvc: { resources: { requests: { storage: "11Gi" } }, storageClassName: "fast-b" },
      });

      const ref = { kind: protectedVms, namespace: "shop", name: "web" };
      await cluster.patch(ref, { metadata: { annotations: { "twinrun.dev/switchover-to": "node-b" } } });
      await until(
        async () => readObject((await read(pairs, "twinrun", guest.guest))?.spec, "roles")["primary"] === "node-b",
      );
      await report(guest.guest, "node-a", { role: "standby", term: 2, primaryNode: "node-b" });
      await report(guest.guest, "node-b", { role: "primary", term: 2, primaryNode: "node-b" });
      await until(
        async () =>
          (await read(protectedVms, "shop", "web"))?.metadata.annotations?.["twinrun.dev/switchover-to"] === undefined,
      );
      expect((await read(protectedVms, "shop", "web"))?.status).toMatchObject({
        term: 2,
        primary: { node: "node-b" },
        links: [{ name: "direct", alive: true }],
        history: expect.arrayContaining([
          expect.objectContaining({ primary: "node-b" }),
          expect.objectContaining({ primary: "node-a", standby: "node-b", ready: true }),
        ]),
      });
      const { items: events } = await cluster.list<KubeObject & { reason: string }>(
        kindOf("events.k8s.io/v1", "Event"),
        { namespace: "shop" },
      );
      expect(events.map(({ reason }) => reason)).toEqual(
        expect.arrayContaining(["Placed", "Protected", "SwitchedOver"]),
      );

      const record = {
        guest: guest.guest,
        version: 1,
        term: 1,
        owner: "node-a",
        peer: "node-b",
        epoch: 0,
        lastRequestId: "1",
      };
      await records.compareAndSet(guest.guest, undefined, { ...record, peerState: "Stale" });
      expect(await records.read(guest.guest)).toBeDefined();
      await cluster.remove(ref);
      await expectGone("web", guest.guest);
      expect(await records.read(guest.guest)).toBeUndefined();
      expect(await stopOperator()).toBe(0);
    },
    startMsMax,
  );

  test.each(["restored", "rebuilt"])(
    "resumes a restored VM whose GuestPair is %s, and can remove the fields and the finalizer that the restore wrote",
    async (how) => {
      startOperator();
      const sample = await applySample("back");
      await bringUp("back", sample);
      const readAnnotations = async (): Promise<string> =>
        JSON.stringify((await read(pairs, "twinrun", sample.guest))?.metadata.annotations);
      await until(async () => (await readAnnotations()).includes("inSyncTerm"));
      await until(async () => JSON.stringify(await read(protectedVms, "shop", "back")).includes("inSyncTerm"));
      const [vm, pair] = [await waitFor(protectedVms, "shop", "back"), await waitFor(pairs, "twinrun", sample.guest)];
      expect(vm.metadata.annotations).toMatchObject({ "twinrun.dev/id": `shop/back/${vm.metadata.uid ?? ""}` });
      const ref = { kind: protectedVms, namespace: "shop", name: "back" };
      await cluster.remove(ref);
      await expectGone("back", sample.guest);

      // No controller removes the original claims here, and the operator refuses to take those for restored ones.
      for (const mark of sample.marks) {
        const claimRef = { kind: claims, namespace: "shop", name: `system-${mark}` };
        const claim = await waitFor(claims, "shop", claimRef.name);
        await cluster.patch(claimRef, { metadata: { finalizers: null } });
        await cluster.remove(claimRef);
        await cluster.create(asRestoredFrom("nightly", claim, "snapshot"), { fieldManager: "restore" });
      }
      const withoutSummary = mergeJson(vm, {
        metadata: { annotations: { "twinrun.dev/replicas": null } },
      }) as typeof vm;
      await cluster.create(asRestoredFrom("nightly", how === "rebuilt" ? vm : withoutSummary), {
        fieldManager: "restore",
      });
      if (how === "restored") {
        await waitForCondition("back", "Stalled", "RestoreIncomplete");
        const annotations = { ...pair.metadata.annotations, "twinrun.dev/start": "true" };
        await cluster.create(asRestored({ ...pair, metadata: { ...pair.metadata, annotations } }), {
          fieldManager: "restore",
        });
      }
      await waitForCondition("back", "Stalled", "RestoreUnconfirmed");
      await until(async () => !(await readAnnotations()).includes("twinrun.dev/start"));
      const override = { who: "admin", why: "restore", at: "2026-11-27T12:00:00Z" };
      const request = encodeOverrideRequest({ ...override, node: "node-a", isCertain: true });
      await cluster.patch(ref, { metadata: { annotations: { "twinrun.dev/force-owner": request } } });
      await report(sample.guest, "node-a", { role: "primary", term: 2, override: { ...override, term: 2 } });
      await waitForCondition("back", "Stalled", "NotStalled");
      await until(async () => (await readAnnotations()).includes("resumedBy"));
      await cluster.remove(ref);
      await expectGone("back", sample.guest);
    },
    startMsMax,
  );

  test(
    "the status includes the message of a VMI's pod",
    async () => {
      startOperator();
      const guest = await applySample("broken");
      const [first] = guest.marks;
      await fillVolume("shop", `system-${first}`);
      const { metadata } = await waitFor(vmis, "shop", `broken-${first}`);
      const name = "virt-launcher-broken";
      const labels = { ...metadata.labels, "kubevirt.io/created-by": metadata.uid ?? "" };
      const pod: Stored = {
        apiVersion: "v1",
        kind: "Pod",
        metadata: { namespace: "shop", name, labels },
        spec: { containers: [{ name: "compute", image: "virt-launcher" }] },
      };
      await cluster.create(pod);
      const state = { waiting: { reason: "ImagePullBackOff", message: "there is no such image" } };
      const container = { name: "compute", image: "virt-launcher", imageID: "", ready: false, restartCount: 0, state };
      const ref = { kind: kindOf("v1", "Pod"), namespace: "shop", name };
      await cluster.patch(ref, { status: { containerStatuses: [container] } }, { subresource: "status" });
      await until(async () => {
        const { status } = (await read(protectedVms, "shop", "broken")) ?? {};
        return JSON.stringify(status ?? {}).includes("ImagePullBackOff: there is no such image");
      });
      await cluster.remove({ kind: protectedVms, namespace: "shop", name: "broken" });
      await expectGone("broken", guest.guest);
    },
    startMsMax,
  );

  test(
    "a released VMI stops when its node is drained",
    async () => {
      startOperator();
      const place = { namespace: "shop", name: "former" };
      const cordon = (unschedulable: boolean): Promise<unknown> =>
        cluster.patch({ kind: kindOf("v1", "Node"), name: "node-a" }, { spec: { unschedulable } });
      await cordon(true);
      await cluster.create<Stored>({
        apiVersion: "kubevirt.io/v1",
        kind: "VirtualMachine",
        metadata: place,
        spec: { runStrategy: "Always", template: { spec: { evictionStrategy: "None" } } },
      });
      await cluster.create<Stored>({
        apiVersion: "kubevirt.io/v1",
        kind: "VirtualMachineInstance",
        metadata: { ...place, annotations: { "twinrun.dev/guest": "former-1" } },
        spec: { evictionStrategy: "External" },
        status: { phase: "Running", nodeName: "node-a", evacuationNodeName: "node-a" },
      });
      await until(async () => (await read(vmis, "shop", "former")) === undefined);
      await cordon(false);
    },
    startMsMax,
  );

  test(
    "an operator that has lost leadership becomes a candidate again instead of exiting",
    async () => {
      const child = startOperator();
      const lease = { kind: leases, namespace: "twinrun", name: "twinrun-operator" };
      const isOurs = async (): Promise<boolean> =>
        (await cluster.read<Stored>(lease))?.spec?.["holderIdentity"] === `operator-${startsCount}`;
      await until(isOurs);
      const taken = { holderIdentity: "another", leaseDurationSeconds: 3, renewTime: encodeMicroTime(new Date()) };
      await cluster.patch(lease, { spec: taken });
      await until(() => output.includes("leadership lost"));
      const guest = await applySample("late");
      await waitFor(pairs, "twinrun", guest.guest);
      expect(await isOurs()).toBe(true);
      expect(child.exitCode).toBeNull();
      await cluster.remove({ kind: protectedVms, namespace: "shop", name: "late" });
      await expectGone("late", guest.guest);
      expect(await stopOperator()).toBe(0);
    },
    startMsMax,
  );

  test(
    "the guests of a group follow the one that was taken over, at once",
    async () => {
      startOperator();
      const spec = { failover: { group: "shop" } };
      const guests = await Promise.all(["db", "cache"].map((name) => applySample(name, spec)));
      const [db, cache] = guests as [(typeof guests)[0], (typeof guests)[0]];
      await Promise.all([bringUp("db", db), bringUp("cache", cache)]);
      await waitForCondition("cache", "PlacementMet", "Met");
      await report(db.guest, "node-a", { role: "starting", state: "starting", term: 1 });
      await report(db.guest, "node-b", { role: "primary", term: 2, primaryNode: "node-b" });
      await until(
        async () => readObject((await read(pairs, "twinrun", cache.guest))?.spec, "roles")["primary"] === "node-b",
      );
      await waitForCondition("cache", "PlacementMet", "GroupScattered");
      await report(cache.guest, "node-a", { role: "fenced", state: "fenced", term: 2, primaryNode: "node-b" });
      await report(cache.guest, "node-b", { role: "primary", term: 2, primaryNode: "node-b" });
      await waitForCondition("cache", "PlacementMet", "Met");
      // Every member shows the same group after its next reconcile.
      for (const name of ["db", "cache"]) {
        await until(async () => {
          const group = (await read(protectedVms, "shop", name))?.status?.["group"] as ProtectedVmStatus["group"];
          return group?.members.every(({ primary }) => primary === "node-b") === true;
        });
        const seen = (await read(protectedVms, "shop", name))?.status?.["group"] as ProtectedVmStatus["group"];
        // Sorted by age in whole seconds, so either of the two may come first.
        const members = seen?.members.toSorted((one, other) => one.name.localeCompare(other.name));
        expect({ ...seen, members }).toEqual({
          name: "shop",
          node: "node-b",
          members: [
            { name: "cache", primary: "node-b" },
            { name: "db", primary: "node-b" },
          ],
        });
      }
      expect(output).not.toMatch(/reconcile failed/);
      for (const [index, name] of ["db", "cache"].entries()) {
        await cluster.remove({ kind: protectedVms, namespace: "shop", name });
        await expectGone(name, guests[index]?.guest ?? "");
      }
      expect(await stopOperator()).toBe(0);
    },
    startMsMax,
  );

  test(
    "guests that are created simultaneously get distinct ports, without errors",
    async () => {
      startOperator();
      output = "";
      const names = Array.from({ length: 8 }, (_, index) => `crowd-${index}`);
      const guests = await Promise.all(names.map((name) => applySample(name)));
      const created = await Promise.all(guests.map(({ guest }) => waitFor(pairs, "twinrun", guest)));
      expect(new Set(created.map(({ spec }) => spec?.["port"])).size).toBe(names.length);
      expect(output).not.toMatch(/reconcile failed/);
      for (const [index, name] of names.entries()) {
        await cluster.remove({ kind: protectedVms, namespace: "shop", name });
        await expectGone(name, guests[index]?.guest ?? "");
      }
    },
    startMsMax,
  );

  test(
    "creates no replica on a repeatedly failing disk until a user clears the fault",
    async () => {
      startOperator();
      const guest = await applySample("worn");
      await bringUp("worn", guest);
      const standby = { kind: vmis, namespace: "shop", name: `worn-${guest.marks[1]}` };
      const incidents = [30, 20, 10].map((seconds) => new Date(Date.now() - seconds * 1_000).toISOString());
      const times = { firstAt: incidents[0], lastAt: incidents[2], incidents, count: 3 };
      const alone = {
        type: "InSync",
        status: "False",
        reason: "Unprotected",
        message: "",
        lastTransitionTime: incidents[2],
      };
      await report(guest.guest, "node-b", {
        role: "starting",
        state: "starting",
        wantedShape: "standby",
        faults: [buildSeenFault({ node: "node-b", ...times })],
      });
      await report(guest.guest, "node-a", { role: "primary", state: "alone", conditions: [alone] });
      await waitForCondition("worn", "Stalled", "Isolated");
      await waitForCondition("worn", "ComponentsHealthy", "Isolated");
      await until(async () => (await cluster.read(standby)) === undefined);
      await sleep(1_000);
      expect(await cluster.read(standby)).toBeUndefined();
      expect((await read(protectedVms, "shop", "worn"))?.status?.["faults"]).toMatchObject([
        { node: "node-b", component: "disk/system", state: "Isolated", count: 3 },
      ]);

      const ref = { kind: protectedVms, namespace: "shop", name: "worn" };
      const annotations = { "twinrun.dev/clear-faults": "node-b/disk/system" };
      await cluster.patch(ref, { metadata: { annotations } });
      await until(async () => (await cluster.read(standby)) !== undefined);
      await until(
        async () => (await cluster.read<Stored>(ref))?.metadata.annotations?.["twinrun.dev/clear-faults"] === undefined,
      );
      await waitForCondition("worn", "ComponentsHealthy", "OutOfService");
      const { items } = await cluster.list<KubeObject & { reason: string }>(kindOf("events.k8s.io/v1", "Event"), {
        namespace: "shop",
      });
      expect(items.map(({ reason }) => reason)).toEqual(
        expect.arrayContaining(["FaultDetected", "ComponentIsolated", "FaultsCleared"]),
      );
      await cluster.remove(ref);
      await expectGone("worn", guest.guest);
      expect(await stopOperator()).toBe(0);
    },
    startMsMax,
  );

  test(
    "an operator that dies after every action reaches the same state",
    async () => {
      const file = join(directory, "fail-point");
      const environment = { TWINRUN_FAIL_POINTS: "1", TWINRUN_FAIL_POINT_FILE: file };
      const state = { isOver: false };
      let deaths = 0;
      // Each crash leaves the leader Lease held. This avoids waiting 15 s for it to expire.
      const lives = (async (): Promise<void> => {
        while (!state.isOver) {
          writeFileSync(file, deaths < 12 ? "any\n" : "none\n");
          await cluster.remove({ kind: leases, namespace: "twinrun", name: "twinrun-operator" });
          const [, signal] = (await once(startOperator(environment), "exit")) as [number | null, string | null];
          deaths += signal === "SIGKILL" ? 1 : 0;
        }
      })();
      const guest = await applySample("often");
      await bringUp("often", guest);
      await cluster.remove({ kind: protectedVms, namespace: "shop", name: "often" });
      await expectGone("often", guest.guest);
      state.isOver = true;
      await stopOperator();
      await lives;
      expect(deaths).toBeGreaterThanOrEqual(8);
    },
    startMsMax,
  );

  test(
    "a write that the server rejects is reported in the status with its error, and retried",
    async () => {
      startOperator();
      const quota: KubeObject & { spec: Json } = {
        apiVersion: "v1",
        kind: "ResourceQuota",
        metadata: { name: "none", namespace: "shop" },
        spec: { hard: { "count/virtualmachineinstances.kubevirt.io": "0" } },
      };
      await cluster.create(quota);
      await cluster.patch(
        {
          kind: { apiVersion: "v1", kind: "ResourceQuota", plural: "resourcequotas", namespaced: true },
          namespace: "shop",
          name: "none",
        },
        { status: { hard: quota.spec["hard"], used: { "count/virtualmachineinstances.kubevirt.io": "0" } } },
        { subresource: "status" },
      );
      const guest = await applySample("refused");
      await waitForCondition("refused", "Stalled", "Refused");
      const { status } = await waitFor(protectedVms, "shop", "refused");
      expect(JSON.stringify(status)).toContain("exceeded quota");
      await cluster.remove({ kind: protectedVms, namespace: "shop", name: "refused" });
      await expectGone("refused", guest.guest);
      expect(await stopOperator()).toBe(0);
    },
    startMsMax,
  );

  test(
    "a VM whose status the server refuses is stalled, and can be deleted",
    async () => {
      startOperator();
      const template = { spec: { domain: { cpu: { cores: -1.5 } } } };
      const { guest } = await applySample("odd", { virtualMachineTemplate: { spec: { template } } });
      await waitForCondition("odd", "Stalled", "Invalid");
      const [ready] = readObjects((await read(protectedVms, "shop", "odd"))?.status, "conditions");
      expect(ready).toMatchObject({ status: "Unknown", message: expect.stringContaining("status.hardware.cpus") });
      await cluster.remove({ kind: protectedVms, namespace: "shop", name: "odd" });
      await until(async () => (await read(protectedVms, "shop", "odd")) === undefined);
      expect(await read(pairs, "twinrun", guest)).toBeUndefined();
    },
    startMsMax,
  );
});
