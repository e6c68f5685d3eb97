/**
 * `make demo CHAPTER=live-protection`: a database runs in an ordinary VirtualMachine. It is protected while its clients work, without
 * a restart, and then survives the loss of its node.
 */
import { present } from "../../../src/lib/assert.ts";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { readText } from "../../../src/lib/json-merge.ts";
import { buildMachine } from "../../e2e/guest-manifests.ts";
import { tenantNamespace } from "../../e2e/platform.ts";
import { type Check } from "../checks.ts";
import { address, type ClusterDemo, guest, tellChapter } from "../cluster-demo.ts";

const place = `--namespace ${tenantNamespace}`;
/** pgbench is to work until the takeover is over. */
const pgbenchSeconds = 180;

/** Resolves with its node when PostgreSQL answers. */
async function startMachine(demo: ClusterDemo): Promise<string> {
  demo.narrator.announce("An ordinary VirtualMachine with PostgreSQL runs, without Twinrun");
  await demo.apply("demo.yaml", buildMachine({ name: guest, kind: "debian", address }));
  await demo.waitForDatabase();
  await demo.shell.show(`kubectl get vmi ${place}`);
  const ref = { kind: kindOf("kubevirt.io/v1", "VirtualMachineInstance"), namespace: tenantNamespace, name: guest };
  return present(readText(await demo.cluster.cluster.read<KubeObject>(ref), "status", "nodeName"), "its node");
}

async function tell(demo: ClusterDemo): Promise<readonly Check[]> {
  const { narrator, shell } = demo;
  const source = await startMachine(demo);
  const target = source === "node-a" ? "node-b" : "node-a";
  await demo.startClients(pgbenchSeconds);
  narrator.announce(`It is protected while it works: the guest moves to ${target}, and ${source} gets the standby`);
  demo.note("the guest is protected");
  const startedAtMs = Date.now();
  await shell.show(`kubectl twinrun protect ${guest} ${place} --nodes ${source},${target} --wait --timeout 10m`);
  const { status = {} } = await demo.readReady();
  const { phase, pauseMs } = status.liveProtection ?? {};
  demo.addRow("from the command to protected", `${((Date.now() - startedAtMs) / 1000).toFixed(1)} s`);
  demo.addRow("the guest stood still for its move", pauseMs === undefined ? "not measured" : `${pauseMs} ms`);
  await shell.show(`kubectl twinrun status ${place}`);
  narrator.announce(`${target} loses its power: the guest goes on where it began`);
  demo.note("the node loses power");
  await shell.show(`make lab-power-off NODE=${target}`);
  await demo.waitForMove(target);
  await shell.show(`kubectl twinrun status ${place}`);
  await shell.show(`make lab-power-on NODE=${target}`);
  await demo.readReady();
  await shell.show(`kubectl twinrun events ${place}`);
  const moved = {
    what: "the guest comes under protection by a move to the second node",
    isMet: phase === "Moved" && status.primary?.node === target,
    seen: JSON.stringify(status.liveProtection ?? null),
  };
  return [moved, ...(await demo.judge())];
}

const forget = ["protectedvm", "vm"].map((kind) => `kubectl delete ${kind}/${guest} ${place} --ignore-not-found`);
await tellChapter(tell, forget.join(" && "));
