/**
 * `make demo CHAPTER=console`: creates VMs in several states and prints the URLs of the in-cluster and local consoles.
 * Runs until a key is pressed. Without a terminal it checks both consoles and exits.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { WebSocket } from "ws";
import {
  type ConsoleClusters,
  type FeedMessage,
  KEY_PROTOCOL_PREFIX,
  WATCH_PROTOCOL,
} from "../../../src/ui/api/console-protocol.ts";
import { summarizeProtection } from "../../../src/ui/core/protection-summary.ts";
import type { ProtectedVmView } from "../../../src/cluster/core/objects/vm-views.ts";
import { buildMachine, buildProtectedGuest, type ManifestOptions } from "../../e2e/guest-manifests.ts";
import { tenantNamespace } from "../../e2e/platform.ts";
import { WEB_IMAGES } from "../../lab/kubernetes/kubevirt/data-volumes.ts";
import { sendLabCommand, webImageName } from "../../lab/kubernetes/lab-socket.ts";
import type { Check } from "../checks.ts";
import { type ClusterDemo, inLab, runChapter } from "../cluster-demo.ts";
import { checkSignIn, consoleNode, demoUserObjects, type ConsoleAccess, prepareConsoleAccess } from "../demo-user.ts";
import { PowerPage } from "../power-page.ts";

const FILE = "console.yaml";
const readyMsMax = 300_000;
const plugin = join(import.meta.dirname, "../../../src/main/kubectl-twinrun.sh");
const namespaceFlag = `--namespace ${tenantNamespace}`;

/** The browser competes with the guests for CPU, which must not trigger a failover. */
const common = { kind: "busybox", detectionTimeoutMs: 2_000 } as const;
const machines: readonly (ManifestOptions & { readonly word: string })[] = [
  { ...common, word: "Protected", name: "web", address: "10.77.0.62", placement: { nodes: ["node-a", "node-b"] } },
  {
    ...common,
    word: "Protected",
    name: "mail",
    address: "10.77.0.63",
    placement: { nodes: ["node-b", "node-c"] },
    mode: "HighAvailability",
  },
  { ...common, word: "Unprotected", name: "ledger", address: "10.77.0.64", placement: { nodeSelector: { rack: "2" } } },
];

async function run(demo: ClusterDemo): Promise<readonly Check[]> {
  const { narrator, shell, cluster } = demo;
  narrator.announce("Create four VMs: fault tolerant, highly available, unschedulable, and one without Twinrun");
  const plain = buildMachine({ name: "billing", kind: "busybox", address: "10.77.0.65" });
  await demo.apply(FILE, ...machines.map(buildProtectedGuest), plain, ...demoUserObjects);
  await cluster.waitUntilReady("web", readyMsMax);
  narrator.announce("Switch over the VM web, so that its page has a history");
  await shell.show(`kubectl twinrun switchover web ${namespaceFlag}`);
  await cluster.waitUntilReady("web", readyMsMax);
  await cluster.waitUntilReady("mail", readyMsMax);
  await shell.show(`kubectl twinrun status ${namespaceFlag}`);
  narrator.announce("Start the console, in the cluster and locally");
  const access = await prepareConsoleAccess(demo);
  const power = await PowerPage.open(["node-a", "node-b"], (command, node) => sendLabCommand([command, node]));
  narrator.log("$ kubectl twinrun console --no-browser");
  const env = { ...process.env, KUBECONFIG: cluster.kubeconfigPath };
  const command = ["--pdeathsig", "TERM", plugin, "console", "--no-browser"];
  const server = spawn("setpriv", command, { env, stdio: ["ignore", "pipe", "inherit"] });
  try {
    const address = await readFirstLine(server.stdout);
    const checks = [...checkStates(await listMachines(new URL(address))), await checkSignIn(access, "web")];
    printWalkthrough(demo, access, { laptop: address, power: power.address });
    await waitForKey(demo);
    return checks;
  } finally {
    power.close();
    server.kill("SIGINT");
  }
}

function printWalkthrough(
  { narrator }: ClusterDemo,
  access: ConsoleAccess,
  addresses: Readonly<Record<"laptop" | "power", string>>,
): void {
  const form = `namespace ${tenantNamespace}, memory 128Mi, network lan, on node-a and node-b`;
  narrator.log(`A token for the console:\n\n${access.token}\n`);
  narrator.table("Console walkthrough (use a browser on this host)", [
    ["1 sign in", `${access.address} (${consoleNode}); accept the lab's certificate, and paste the token`],
    ["  or, without a token", addresses.laptop],
    ["2 import", `"Virtual machines", "Import a VM": ${access.diskPath}`],
    ["", form],
    ["3 protect", '"Protect wiki", once its disk is imported'],
    ["4 cut the power", `of node-a, at ${addresses.power}`],
    ["5 watch", "the page of wiki, and its VNC console"],
    ["protect a running VM", 'billing, with "Protect a VM"'],
    ["create a VM", `from the image ${WEB_IMAGES}/${webImageName}, with a disk of 1Gi`],
  ]);
}

async function readFirstLine(input: NodeJS.ReadableStream): Promise<string> {
  for await (const line of createInterface({ input })) {
    return line;
  }
  throw new Error("the console exited without printing its URL");
}

/** Lists the VMs that the console at this URL sends to a browser. */
async function listMachines({ origin, hash }: URL): Promise<readonly ProtectedVmView[]> {
  const post = async <T>(name: string, body: object, key = ""): Promise<T> => {
    const headers = { "x-twinrun": "1", "x-twinrun-key": key };
    return (await (
      await fetch(`${origin}/api/${name}`, { method: "POST", headers, body: JSON.stringify(body) })
    ).json()) as T;
  };
  const { key } = await post<{ readonly key: string }>("sign-in", { ticket: hash.replace("#ticket=", "") });
  const { current: cluster } = await post<ConsoleClusters>("clusters", {}, key);
  const socket = new WebSocket(
    `${origin.replace("http", "ws")}/api/watch`,
    [WATCH_PROTOCOL, KEY_PROTOCOL_PREFIX + key],
    { origin },
  );
  await once(socket, "open");
  socket.send(JSON.stringify({ tag: "watch", id: 1, cluster, kind: "ProtectedVM" }));
  const vms: ProtectedVmView[] = [];
  socket.on("message", (data: Buffer) => {
    const message = JSON.parse(data.toString()) as FeedMessage;
    vms.push(...(message.tag === "listed" ? message.objects : []));
    if (message.tag === "listed" ? message.isLast : message.tag !== "beat") {
      socket.close();
    }
  });
  await once(socket, "close");
  return vms;
}

function checkStates(vms: readonly ProtectedVmView[]): readonly Check[] {
  return machines.map(({ name, word }) => {
    const vm = vms.find(({ metadata }) => metadata.name === name);
    const observed = vm === undefined ? "nothing" : summarizeProtection(vm).word;
    return { description: `the console shows ${name} as ${word}`, isMet: observed === word, observed };
  });
}

async function waitForKey({ narrator }: ClusterDemo): Promise<void> {
  const { stdin } = process;
  if (!stdin.isTTY) {
    narrator.log("stdin is not a terminal, so the demo ends now");
    return;
  }
  narrator.log("press any key to end the demo");
  await once(stdin.setRawMode(true).resume(), "data");
  stdin.setRawMode(false).pause();
}

// The label fails for an object that the user has deleted, and is still set on the others.
const fileFlag = `--filename ${inLab(FILE)}`;
await runChapter(
  run,
  `kubectl label ${fileFlag} twinrun.dev/allow-delete=true; kubectl delete ${fileFlag} --ignore-not-found`,
);
