/** `start`, `stop`, `restart`, `reset`, `pause` and `resume`. With --all, `stop` shuts a site down, and `start` ends that early. */
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { offerPower, type PowerAction } from "../../core/power-changes.ts";
import { confirm } from "../shell/confirm.ts";
import { shouldWait, readWaitTimeoutMs, waitUntil } from "../shell/follow.ts";
import {
  kinds,
  type Session,
  listObjects,
  readScope,
  readVerifiedVms,
  readVms,
  type Command,
  readNamedVm,
  patchVm,
} from "../shell/session.ts";
import type { Node } from "../../../cluster/core/objects/object-views.ts";
import { valueOr } from "../../../lib/known.ts";
import { isTolerableKubeError, tryLookup } from "../../../platform/kube/cluster-reader.ts";
import type { KubeObject } from "../../../platform/kube/kube-object.ts";
import type { WaitStep } from "../../core/requests.ts";
import { formatObjectName } from "../../core/server-volumes.ts";
import { offerShutdown, offerShutdownEnd, type SiteChange } from "../../core/shutdown-request.ts";
import { ONE_VM, pickFlags, SHARED_FLAGS } from "../shell/command.ts";
import { submitChange } from "./submit-change.ts";

const common = { usage: "NAME", arguments: ONE_VM } as const;

const oneOrAll = { usage: "NAME | --all", arguments: { ...common.arguments, min: 0 } } as const;

const waitFor = (until: string) => ({ isDefault: true, until, timeoutMs: 600_000 });

const POWER_OFF = "power off without a shutdown";

const SHUTDOWN =
  "The guest OS is asked to shut down, and is powered off after the VM's terminationGracePeriodSeconds. That time is added " +
  "to the default timeout. --force powers it off at once, also during a shutdown.";

export const START_COMMAND: Command = {
  ...oneOrAll,
  summary: "boot a stopped VM",
  flags: {
    all: { help: "start the VMs that `stop --all` has stopped" },
    ...pickFlags("all-namespaces", "wait", "timeout"),
  },
  waits: waitFor("the VM runs"),
  details: ["The VM boots on the node that ran it last or, after a clean stop, on the other one if necessary."],
  examples: [
    { line: "start web", summary: "boot the VM, however it was stopped" },
    { line: "start --all -A", summary: "end a shutdown, because the power is back" },
  ],
  run: (session) => runStartOrStop(session, "start"),
};

export const STOP_COMMAND: Command = {
  ...oneOrAll,
  summary: "shut a VM down and keep it off, or shut all down before a power loss",
  flags: {
    all: { help: "stop all VMs until their nodes have rebooted" },
    ...pickFlags("all-namespaces"),
    for: { ...SHARED_FLAGS.for, help: "with --all: when they start without a reboot (default: --timeout plus 5m)" },
    force: { help: POWER_OFF },
    ...pickFlags("yes", "wait", "timeout"),
  },
  waits: waitFor("the VM is stopped"),
  details: [
    "With a name, sets spec.runState to Stopped. The VM stays off when its nodes reboot.",
    SHUTDOWN,
    "--all is for a UPS. It stops the VMs in reverse start order, and they start by themselves when their nodes have " +
      "rebooted, or else after --for. It gives up the order in time for --timeout, which it never extends. It changes no " +
      "spec, and needs permission to list nodes.",
  ],
  examples: [
    { line: "stop web", summary: "ask for confirmation, and shut the guest OS down" },
    { line: "stop web --force --yes", summary: "power the VM off" },
    { line: "stop --all -A --yes --timeout 4m", summary: "in the shutdown script of a UPS" },
  ],
  run: (session) => runStartOrStop(session, "stop"),
};

export const RESTART_COMMAND: Command = {
  ...common,
  summary: "shut a VM down, and boot it in new pods",
  flags: { force: { help: POWER_OFF }, ...pickFlags("yes", "wait", "timeout") },
  waits: waitFor("the VM runs again"),
  details: [SHUTDOWN],
  examples: [{ line: "restart web", summary: "ask for confirmation, and restart the VM" }],
  run: (session) => runPower(session, "restart"),
};

export const RESET_COMMAND: Command = {
  ...common,
  summary: "reboot a hung VM at once, as with a reset button",
  flags: pickFlags("yes", "wait", "timeout"),
  waits: waitFor("the VM is reset"),
  details: ["The VM keeps its pods and stays protected. Data that the guest OS has not written to disk is lost."],
  examples: [{ line: "reset web", summary: "ask for confirmation, and reset the VM" }],
  run: (session) => runPower(session, "reset"),
};

export const PAUSE_COMMAND: Command = {
  ...common,
  summary: "stop a VM's CPUs, and keep its memory",
  flags: pickFlags("wait", "timeout"),
  waits: waitFor("the VM is paused"),
  details: [
    "Sets spec.runState to Paused. The VM stays protected. After a failover it runs briefly, and is paused again.",
  ],
  examples: [{ line: "pause web", summary: "pause the VM until it is resumed" }],
  run: (session) => runPower(session, "pause"),
};

export const RESUME_COMMAND: Command = {
  ...common,
  summary: "continue a paused VM",
  flags: pickFlags("wait", "timeout"),
  waits: waitFor("the VM runs"),
  details: [],
  examples: [{ line: "resume web", summary: "resume the VM, also after virtctl pause" }],
  run: (session) => runPower(session, "resume"),
};

/** `start` and `stop` take a name or --all. */
function runStartOrStop(session: Session, action: "start" | "stop"): Promise<number> {
  const { names, switches, numbers } = session.invocation;
  if (switches.has("all") === names.length > 0) {
    throw usageError(`${action} needs either the name of a VM or --all`);
  }
  if (switches.has("all")) {
    return action === "stop" ? runShutdown(session) : runShutdownEnd(session);
  }
  if (switches.has("all-namespaces") || numbers.has("for")) {
    throw usageError(`${numbers.has("for") ? "--for" : "--all-namespaces"} needs --all instead of a name`);
  }
  return runPower(session, action);
}

async function runPower(session: Session, action: PowerAction): Promise<number> {
  const vm = await readNamedVm(session);
  const { name, namespace = "" } = vm.metadata;
  const offer = offerPower(vm, action, { isForced: session.invocation.switches.has("force") });
  if (offer.refused !== undefined && offer.isReached) {
    session.terminal.print([offer.refused]);
    return 0;
  }
  return submitChange(session, vm, offer, {
    isDestructive: ["stop", "restart", "reset"].includes(action),
    statusCommand: `describe ${name} -n ${namespace}`,
    requested: `${action} of ${name} was requested`,
  });
}

/** The time that the servers get to power off after the wait for their VMs. */
const POWER_OFF_MS = 300_000;
const LOOKUP_TIMEOUT_MS = 3_000;
const HOLD_MS_MAX = 30 * 86_400_000;

async function runShutdown(session: Session): Promise<number> {
  const { numbers, switches } = session.invocation;
  const forMs = numbers.get("for") ?? Math.min(HOLD_MS_MAX, readWaitTimeoutMs(session) + POWER_OFF_MS);
  if (forMs < 60_000 || forMs > HOLD_MS_MAX) {
    throw usageError("--for must be between 1m and 30d");
  }
  const namespace = await readScope(session);
  const [vms, nodes, vmis] = await Promise.all([
    readVerifiedVms(session, namespace),
    listObjects<Node>(session, kinds.node),
    listInstances(session, namespace),
  ]);
  const timeoutMs = shouldWait(session) ? readWaitTimeoutMs(session) : numbers.get("timeout");
  const offer = () =>
    offerShutdown(vms, nodes, { nowMs: Date.now(), forMs, isForced: switches.has("force"), timeoutMs, vmis });
  const { warnings, confirmation } = offer();
  warnings.forEach((warning) => session.terminal.log(`Warning: ${warning}`));
  await confirm(session, confirmation);
  return submitSiteChange(session, namespace, offer()); // The time counts from the confirmation.
}

/** They serve only a warning, so neither a missing permission nor a slow response holds the shutdown up. */
async function listInstances(
  { cluster, call }: Session,
  namespace: string | undefined,
): Promise<readonly KubeObject[]> {
  const reader = { cluster, call: { ...call, timeoutMs: LOOKUP_TIMEOUT_MS } };
  return valueOr(await tryLookup(listObjects(reader, kinds.vmi, { namespace })), []);
}

async function runShutdownEnd(session: Session): Promise<number> {
  const namespace = await readScope(session);
  return submitSiteChange(session, namespace, offerShutdownEnd(await readVms(session, namespace)));
}

/** The battery does not wait, so a request that fails delays neither the other requests nor the wait for them. */
async function submitSiteChange(session: Session, scope: string | undefined, change: SiteChange): Promise<number> {
  const { terminal } = session;
  const startedAtMs = performance.now();
  const failed: string[] = [];
  for (const { vm, patch } of change.patches) {
    await patchVm(session, vm, patch).catch((error: unknown) => {
      if (!isTolerableKubeError(error)) {
        throw error;
      }
      terminal.log(`Warning: ${formatObjectName(vm)}: ${error.message}`);
      failed.push(formatObjectName(vm));
    });
  }
  const poll = async (): Promise<WaitStep> => {
    const vms = await tryLookup(readVms(session, scope));
    // The script powers the server off when the command ends, so an API server that stumbles must not end the wait.
    return vms.tag === "known"
      ? change.evaluate(vms.value.filter((vm) => !failed.includes(formatObjectName(vm))))
      : { tag: "waiting", message: vms.tag === "unknown" ? vms.why : "the API server does not list the VMs" };
  };
  const timeoutHint = "it continues in the background; check with: kubectl twinrun status -A";
  terminal.print([
    shouldWait(session) ? await waitUntil(session, { timeoutHint, poll, startedAtMs }) : `requested; ${timeoutHint}`,
  ]);
  if (failed.length > 0) {
    throw new CliFailure("Failed", `the request for ${failed.join(", ")} failed: repeat the command`);
  }
  return 0;
}
