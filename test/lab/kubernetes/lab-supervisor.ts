/** The process that owns a running lab: lab-command.ts starts it, and sends it commands over the socket of lab-socket.ts. */
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { join, relative } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { stringify } from "yaml";
import { installConsole } from "../../e2e/chart-console.ts";
import { buildProtectedGuest, type ManifestOptions } from "../../e2e/guest-manifests.ts";
import { type Platform, startPlatform, tenantNamespace } from "../../e2e/platform.ts";
import { installWithWitness, twoServers, withWitnessNode } from "../../e2e/two-servers.ts";
import { shutDownNode } from "../host-shutdown.ts";
import { writeBootDisk } from "../boot-disk.ts";
import { volumeFaults } from "./faulty-volumes.ts";
import type { KubernetesLab } from "./lab.ts";
import {
  type LabResponse,
  LabRefusal,
  labDirectory,
  type LabFacts,
  type LabLayout,
  socketName,
  webImageName,
} from "./lab-socket.ts";
import { type NetworkName, networkNames } from "./network.ts";
import { requirePrograms } from "./programs.ts";
import { witnessHostName, type WitnessHost } from "./witness-host.ts";
import { windowsImageName } from "../../e2e/windows-machine.ts";
import { provideTwinrunImages } from "./images.ts";

const checkout = join(import.meta.dirname, "../../..");
const inDirectory = (name: string): string => join(labDirectory, name);

type Command = {
  /** Argument syntax for the help. */
  readonly usage: string;
  readonly description: string;
  readonly run: (lab: KubernetesLab, args: readonly string[], platform: Platform) => Promise<string> | string;
};

const layout = process.argv[2] as LabLayout;
let witness: WitnessHost | undefined;

const commands: Readonly<Record<string, Command>> = {
  "power-off": {
    usage: "NODE...",
    description: "cut the power of the nodes at once: their processes die, their disks are kept",
    run: async (lab, names) => {
      await Promise.all(findPowerSwitches(lab, names).map((each) => each.powerOff()));
      return names.map((name) => `${name} is powered off`).join("\n");
    },
  },
  "shut-down": {
    usage: "NODE",
    description: "shut the node down as systemd does: its network stops before its pods",
    run: async (lab, [node = ""]) => {
      await shutDownNode(lab, checkNode(lab, node));
      return `${node} is shut down`;
    },
  },
  "power-on": {
    usage: "NODE...",
    description: "boot the nodes from their disks",
    run: async (lab, names) => {
      await Promise.all(findPowerSwitches(lab, names).map(async (each) => each.powerOn()));
      return names.map((name) => `${name} has booted`).join("\n");
    },
  },
  "pull-cable": {
    usage: `NODE ${networkNames.join("|")}`,
    description: "unplug the node from a network, so that its port loses the carrier",
    run: (lab, args) => {
      const [node, network] = checkLink(lab, args);
      lab.pullCable(node, network);
      return `unplugged: ${node} ${network}`;
    },
  },
  "plug-cable": {
    usage: "NODE NETWORK",
    description: "plug the cable in again",
    run: (lab, args) => {
      const [node, network] = checkLink(lab, args);
      lab.plugCable(node, network);
      return `plugged in: ${node} ${network}`;
    },
  },
  "cut-link": {
    usage: `NODE ${networkNames.join("|")} [OTHER-NODE]`,
    description: "drop all traffic between the node and a network, or one other node on it",
    run: (lab, args) => {
      lab.cutLink(...checkLink(lab, args));
      return `cut: ${args.join(" ")}`;
    },
  },
  "mend-link": {
    usage: "NODE NETWORK [OTHER-NODE]",
    description: "restore a cut link",
    run: (lab, args) => {
      lab.restoreLink(...checkLink(lab, args));
      return `restored: ${args.join(" ")}`;
    },
  },
  "frail-disks": {
    usage: "",
    description: "enable disk fault injection for new volumes",
    run: (lab) => {
      lab.provideFaultyVolumes();
      return "disk fault injection is enabled for new volumes";
    },
  },
  "fail-disk": {
    usage: `NODE ${volumeFaults.join("|")}`,
    description: "inject a fault into the node's newest volume; requires frail-disks",
    run: async (lab, [node = "", name]) => {
      const fault = volumeFaults.find((known) => known === name);
      if (fault === undefined) {
        const known = volumeFaults.join(", ");
        throw new LabRefusal({ code: "NotUnderstood" }, `unknown fault "${name ?? ""}"; use one of: ${known}`);
      }
      await lab.provideFaultyVolumes().inject(checkNode(lab, node), fault);
      return `disk fault on ${node}: ${fault}`;
    },
  },
  "mend-disk": {
    usage: "NODE",
    description: "clear the node's disk faults",
    run: async (lab, [node = ""]) => {
      await lab.provideFaultyVolumes().repair(checkNode(lab, node));
      return `the disks of ${node} are repaired`;
    },
  },
  "stop-api-server": {
    usage: "",
    description: "kill the API server and keep it stopped",
    run: async (lab) => {
      await lab.stopApiServer();
      return "the API server is stopped";
    },
  },
  "start-api-server": {
    usage: "",
    description: "start the API server again",
    run: async (lab) => {
      await lab.startApiServer();
      return "the API server is ready";
    },
  },
  "api-outage": {
    usage: "SECONDS",
    description: "stop the API server for this many seconds",
    run: async (lab, [seconds = ""]) => {
      if (!(Number(seconds) > 0)) {
        throw new LabRefusal({ code: "NotUnderstood" }, `SECONDS must be a positive number, not "${seconds}"`);
      }
      await lab.stopApiServer();
      await sleep(1000 * Number(seconds));
      await lab.startApiServer();
      return `the API server was down for ${seconds} s`;
    },
  },
  "stop-kubelet": {
    usage: "NODE",
    description: "kill the node's kubelet and keep it stopped; its pods keep running",
    run: async (lab, [node = ""]) => {
      await lab.stopKubelet(checkNode(lab, node));
      return `the kubelet of ${node} is stopped`;
    },
  },
  "start-kubelet": {
    usage: "NODE",
    description: "start the node's kubelet again",
    run: async (lab, [node = ""]) => {
      await lab.startKubelet(checkNode(lab, node));
      return `the kubelet of ${node} is starting`;
    },
  },
  import: {
    usage: "ARCHIVE",
    description: "import a docker-archive on every running node",
    run: async (lab, [archive = ""]) => {
      await Promise.all(
        lab.nodeNames.filter((node) => lab.isPoweredOn(node)).map((node) => lab.importImage(node, archive)),
      );
      return `imported ${archive}`;
    },
  },
  exec: {
    usage: "NODE COMMAND...",
    description: "run a command on the node as root",
    run: (lab, [node = "", ...command]) => lab.nodeExec(checkNode(lab, node), command),
  },
  console: {
    usage: "NODE",
    description: "install the chart's console and print its URL on that node",
    run: async (lab, [node = ""], platform) =>
      (await installConsole(platform, { ingressNode: checkNode(lab, node), log: () => undefined })).address,
  },
  facts: {
    usage: "",
    description: "print the kubeconfig, the nodes and the client's network namespace as JSON",
    run: (lab) => {
      const { kubeconfigPath, nodeNames } = lab;
      const authorityPath = lab.plane.ca.certPath;
      const facts: LabFacts = {
        layout,
        kubeconfigPath,
        authorityPath,
        nodeNames,
        clientNamespace: lab.network.clientNamespace,
        machineAddress: lab.network.machineAddress,
      };
      return JSON.stringify(facts);
    },
  },
  help: { usage: "", description: "show this help", run: (lab) => formatHelp(lab) },
};

function checkNode(lab: KubernetesLab, node: string): string {
  if (!lab.nodeNames.includes(node)) {
    throw new LabRefusal({ code: "NotUnderstood" }, `unknown node "${node}"; use one of: ${lab.nodeNames.join(", ")}`);
  }
  return node;
}

type PowerSwitch = { readonly powerOff: () => Promise<void>; readonly powerOn: () => Promise<void> | void };

/** Checks all names before any host is switched. */
function findPowerSwitches(lab: KubernetesLab, [first = "", ...others]: readonly string[]): PowerSwitch[] {
  return [first, ...others].map((name) => {
    if (name === witnessHostName && witness !== undefined) {
      return witness;
    }
    checkNode(lab, name);
    return { powerOff: () => lab.powerOff(name), powerOn: () => lab.powerOn(name) };
  });
}

function checkLink(lab: KubernetesLab, [node = "", name, peer]: readonly string[]): [string, NetworkName, string?] {
  const network = networkNames.find((known) => known === name);
  if (network === undefined) {
    throw new LabRefusal(
      { code: "NotUnderstood" },
      `unknown network "${name ?? ""}"; use one of: ${networkNames.join(", ")}`,
    );
  }
  return peer === undefined ? [checkNode(lab, node), network] : [checkNode(lab, node), network, checkNode(lab, peer)];
}

function formatHelp(lab: KubernetesLab): string {
  const script = "node_modules/.bin/node test/lab/kubernetes/lab-command.ts";
  const [node = "", other = ""] = lab.nodeNames;
  const path = (name: string): string => relative(checkout, inDirectory(name));
  const client = `ip netns exec ${lab.network.clientNamespace}`;
  return [
    "The lab is running with Twinrun installed. In this directory, try:",
    "",
    `  ${`. ${path("env")}`.padEnd(30)} # kubectl, kubectl twinrun and helm for this lab`,
    `  kubectl apply --filename ${path("guest.yaml")}`,
    `  kubectl wait --namespace ${tenantNamespace} protectedvm/${guest.name} --for condition=Ready --timeout 5m`,
    "  kubectl twinrun status --all-namespaces",
    `  ${client} psql --host ${guest.address} --username lab lab    # PostgreSQL is ready about 30 s later`,
    "",
    `  make lab-power-off NODE=${node}            make lab-power-on NODE=${node}`,
    `  make lab-cut-link NODE=${node} NETWORK=replication PEER=${other}     make lab-restore-link, same arguments`,
    `  make lab-pull-cable NODE=${node} NETWORK=lan                      make lab-plug-cable, same arguments`,
    ...(witness === undefined
      ? []
      : [`  make lab-power-off NODE=${witnessHostName}           make lab-power-on NODE=${witnessHostName}`]),
    "  make lab-api-outage SECONDS=60",
    "  make lab-down",
    "",
    `KUBECONFIG is ${lab.kubeconfigPath}. To run a client on the VM network (10.77.0.0/24): ${client} COMMAND`,
    `More commands: ${script} COMMAND`,
    "",
    ...Object.entries(commands).map(
      ([name, { usage, description }]) => `  ${`${name} ${usage}`.padEnd(60)} ${description}`,
    ),
  ].join("\n");
}

const guest: ManifestOptions = {
  name: "web",
  kind: "debian",
  address: "10.77.0.60",
  placement: { nodes: ["node-a", "node-b"] },
};

/** Writes the shell environment and a sample VM manifest. */
function writeUserFiles(lab: KubernetesLab): void {
  const binDirectory = inDirectory("bin");
  rmSync(binDirectory, { recursive: true, force: true });
  mkdirSync(binDirectory);
  for (const [name, path] of requirePrograms(["kubectl", "helm"])) {
    symlinkSync(path, join(binDirectory, name));
  }
  symlinkSync(join(checkout, "src/main/kubectl-twinrun.sh"), join(binDirectory, "kubectl-twinrun"));
  writeFileSync(inDirectory("env"), `export KUBECONFIG=${lab.kubeconfigPath}\nexport PATH=${binDirectory}:$PATH\n`);
  writeFileSync(inDirectory("guest.yaml"), stringify(buildProtectedGuest(guest)));
}

/** Runs the lab until `down`. Reports startup progress to the parent, then detaches. */
async function serve(): Promise<void> {
  const log = (line: string): void => {
    if (process.connected) {
      process.send?.({ tag: "said", line });
    } else {
      process.stdout.write(`${line}\n`);
    }
  };
  // The chapter `windows` writes its own image.
  const webImages = Object.fromEntries([webImageName, windowsImageName].map((name) => [name, inDirectory(name)]));
  const installChart = async (platform: Platform): Promise<void> => {
    witness = await installWithWitness(platform, log);
  };
  const topology = {
    "three-nodes": {},
    "two-servers": { topology: twoServers, installChart },
    "witness-node": { topology: withWitnessNode },
  }[layout];
  const starting = writeBootDisk(inDirectory(webImageName), "10.77.0.67", log)
    .then(() => provideTwinrunImages(log, true)) // With the vault's image, so that snapshots can be enabled.
    .then((images) => startPlatform({ kinds: ["busybox", "debian"], images, webImages, log, ...topology }));
  const shutDown = (status: number): void => {
    const stopped = starting.then((platform) => platform.stop()).catch(() => undefined);
    void stopped.finally(() => {
      rmSync(inDirectory(socketName), { force: true });
      process.exit(status);
    });
  };
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
    process.once(signal, () => {
      shutDown(0);
    });
  }
  process.once("uncaughtException", (cause) => {
    process.stderr.write(`${cause.stack ?? cause.message}\n`);
    shutDown(1);
  });
  // The parent exited during startup.
  const abandon = (): void => {
    shutDown(1);
  };
  process.once("disconnect", abandon);
  const platform = await starting;
  writeUserFiles(platform.lab);
  process.chdir(labDirectory);
  rmSync(socketName, { force: true });
  const server = createServer((socket) => {
    void respond(platform, socket, shutDown);
  });
  await new Promise<void>((resolve) => server.listen(socketName, resolve));
  process.send?.({ tag: "ready", text: formatHelp(platform.lab) });
  process.off("disconnect", abandon);
  process.disconnect?.();
}

/** Serves one command per connection, as a JSON request and response. */
async function respond(platform: Platform, socket: Socket, shutDown: (status: number) => void): Promise<void> {
  socket.on("error", () => undefined); // The client disconnected early.
  const [name = "", ...args] = JSON.parse(await readLine(socket)) as string[];
  if (name === "down") {
    await platform.stop();
  }
  socket.end(JSON.stringify(name === "down" ? { tag: "done", text: "" } : await run(platform, name, args)), () => {
    if (name === "down") {
      shutDown(0);
    }
  });
}

async function run(platform: Platform, name: string, args: readonly string[]): Promise<LabResponse> {
  const command = commands[name];
  if (command === undefined) {
    return { tag: "failed", message: `unknown command "${name}"; use one of: ${Object.keys(commands).join(", ")}` };
  }
  try {
    return { tag: "done", text: await command.run(platform.lab, args, platform) };
  } catch (cause) {
    return { tag: "failed", message: cause instanceof Error ? cause.message : String(cause) };
  }
}

async function readLine(socket: Socket): Promise<string> {
  let text = "";
  for await (const part of socket.setEncoding("utf8").iterator({ destroyOnReturn: false })) {
    text += part as string;
    if (text.includes("\n")) {
      break;
    }
  }
  return text;
}

try {
  await serve();
} catch (cause) {
  process.stderr.write(`lab: ${cause instanceof Error ? cause.message : String(cause)}\n`);
  process.exit(1);
}
