/** Steps of the smoke test. They use the same requests as `verify`, `failover`, `pause`, `resume` and `serial`. */
import { randomUUID } from "node:crypto";
import { GUEST_LABEL } from "../../../api/vmi-contract.ts";
import type { PodView } from "../../../cluster/core/objects/pod-views.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import { Failure } from "../../../lib/failure.ts";
import { valueOr } from "../../../lib/known.ts";
import { offerFailover } from "../../core/confirmations.ts";
import { offerPower, type PowerAction } from "../../core/power-changes.ts";
import { decideVerification, encodeVerify, hasDiffered } from "../../core/verify-request.ts";
import type { Finding } from "../../doctor/core/findings.ts";
import { TOKEN_LENGTH, type GuestTokens, parseTokens, TOKEN_QUERY } from "../../doctor/core/smoke-test-guest.ts";
import type { PodScope } from "../../doctor/pod-facts.ts";
import { type VmWaitOptions, waitForVm, waitUntil, unlessDeleted } from "../shell/follow.ts";
import { type GuestConsoleTarget, connectGuest, CONSOLE_CONNECT_TIMEOUTS_MS } from "../shell/guest-connection.ts";
import { PodWatch } from "../shell/pod-watch.ts";
import { kinds, listObjects, readVm, type Session, tryLookup, CLI_FIELD_MANAGER } from "../shell/session.ts";
import { decideReady } from "./protection-wait.ts";
import { submitRequest } from "./submit-change.ts";
import type { WebSocket } from "ws";

export type VmName = Pick<VmWaitOptions, "namespace" | "name">;

/** `run` throws a Failure if the step fails. */
export type SmokeTestStep = { readonly check: string; readonly run: () => Promise<Outcome> };
type Outcome = Omit<Finding, "check">;

const passed = (message: string): Outcome => ({ level: "ok", message });
const TIMEOUT_HINT = "--timeout allows more time";

export function listSmokeTestSteps(session: Session, vm: VmName): readonly SmokeTestStep[] {
  const { write, read } = planTokenSteps(session, { ...vm, kind: "serial", id: randomUUID() });
  return [
    { check: "Protect", run: () => waitUntilProtected(session, vm) },
    { check: "Write", run: write },
    // Serial output is not held until its checkpoint. The comparison ensures that the standby has the token.
    { check: "Verify", run: () => verify(session, vm) },
    { check: "Failover", run: () => failOver(session, vm) },
    { check: "Read", run: read },
    { check: "ProtectAgain", run: () => waitUntilProtected(session, vm) },
    { check: "VerifyAgain", run: () => verify(session, vm) },
    // Only these steps make the operator call KubeVirt's subresource API.
    { check: "Pause", run: () => changePower(session, vm, "pause") },
    { check: "Resume", run: () => changePower(session, vm, "resume") },
  ];
}

/** Consoles are optional in the chart, and protection does not depend on them, so the other steps run without one. */
function planTokenSteps(session: Session, target: GuestConsoleTarget): Record<"write" | "read", SmokeTestStep["run"]> {
  const token = randomUUID().slice(0, TOKEN_LENGTH);
  let isWritten = false;
  return {
    write: async () => {
      let socket;
      try {
        socket = await openSerial(session, target);
      } catch (error) {
        if (error instanceof Failure && !session.signal.aborted) {
          return { level: "unknown", message: error.message };
        }
        throw error;
      }
      await writeToken(session, socket, token);
      isWritten = true;
      return passed("the guest stored a random token in memory and on disk");
    },
    read: async () => {
      if (!isWritten) {
        return {
          level: "unknown",
          message: "without the serial console, the guest's data was not checked after the failover",
        };
      }
      await assertToken(session, await openSerial(session, target), token);
      return passed("the guest still has the token in memory and on disk, so it did not restart");
    },
  };
}

async function waitUntilProtected(session: Session, vm: VmName): Promise<Outcome> {
  const watch = new PodWatch(session, "The test VM does not start.");
  const decide: VmWaitOptions["decide"] = async (current) => {
    const step = decideReady(current);
    if (step.tag === "waiting" && current?.status?.guest !== undefined) {
      await watch.check(await readLaunchers(session, vm.namespace, current.status.guest));
    }
    return step.tag === "done" && current !== undefined ? { ...step, message: describeReplicas(current) } : step;
  };
  return passed(await watch.explain(waitForVm(session, { ...vm, timeoutHint: TIMEOUT_HINT, decide })));
}

async function readLaunchers(session: Session, namespace: string, guest: string): Promise<PodScope> {
  const scope = { namespace, labelSelector: `${GUEST_LABEL}=${guest}` };
  const [pods, vmis] = await Promise.all([
    tryLookup(listObjects<PodView>(session, kinds.pod, scope)),
    tryLookup(listObjects(session, kinds.vmi, scope)),
  ]);
  return { namespace, pods: valueOr(pods, []), controllers: valueOr(vmis, []) };
}

const describeReplicas = ({ status }: ProtectedVmView): string =>
  `runs on ${status?.primary?.node ?? "?"}, with a standby on ${status?.standby?.node ?? "?"}`;

async function verify(session: Session, vm: VmName): Promise<Outcome> {
  const before = await readVm(session, vm.namespace, vm.name);
  const requestId = new Date().toISOString();
  const options = { ...session.call, fieldManager: CLI_FIELD_MANAGER };
  await session.cluster.patch({ kind: kinds.protectedVm, ...vm }, encodeVerify(before, requestId), options);
  const decide: VmWaitOptions["decide"] = (current) => {
    const step = decideVerification(current, { requestId, node: before.status?.primary?.node });
    return step.tag === "done" && hasDiffered(current?.status?.verification?.last) ? { ...step, tag: "refused" } : step;
  };
  return passed(await waitForVm(session, { ...vm, timeoutHint: TIMEOUT_HINT, decide }));
}

async function failOver(session: Session, { namespace, name }: VmName): Promise<Outcome> {
  const vm = await readVm(session, namespace, name);
  const offer = offerFailover(vm);
  if (offer.tag === "refused") {
    throw new CliFailure("Refused", offer.message);
  }
  const decideRequest = await submitRequest(session, vm, offer.request);
  const decide: VmWaitOptions["decide"] = async (current) => {
    const step = await decideRequest(current);
    // The event can arrive before the status, whose old Ready the next steps would then believe.
    const isStale = step.tag === "done" && current?.status?.primary?.node !== vm.status?.standby?.node;
    return isStale ? { tag: "waiting", message: "waiting for the standby to become the primary" } : step;
  };
  return passed(await waitForVm(session, { namespace, name, timeoutHint: TIMEOUT_HINT, decide }));
}

async function changePower(session: Session, vm: VmName, action: PowerAction): Promise<Outcome> {
  const offer = offerPower(await readVm(session, vm.namespace, vm.name), action);
  if (offer.refused !== undefined) {
    throw new CliFailure("Refused", offer.refused);
  }
  const options = { ...session.call, fieldManager: CLI_FIELD_MANAGER };
  await session.cluster.patch({ kind: kinds.protectedVm, ...vm }, offer.patch, options);
  const decide = unlessDeleted(offer.evaluate);
  return passed(await waitForVm(session, { ...vm, timeoutHint: TIMEOUT_HINT, decide }));
}

const OUTPUT_LENGTH_MAX = 256;

const openSerial = (session: Session, target: GuestConsoleTarget): Promise<WebSocket> =>
  connectGuest(session, target, { timeoutMs: CONSOLE_CONNECT_TIMEOUTS_MS.first, signal: session.signal });

/** Resolves when the guest has the token in memory and on disk. Closes the socket. */
async function writeToken(session: Session, socket: WebSocket, token: string): Promise<void> {
  try {
    // The firmware may discard input, so the token is sent only once the guest answers.
    await queryUntil(session, socket, () => true);
    socket.send(Buffer.from(token));
    await queryUntil(session, socket, ({ memory, disk }) => memory === token && disk === token);
  } finally {
    socket.terminate();
  }
}

/** Throws unless the guest still has the token in memory and on disk. Closes the socket. */
async function assertToken(session: Session, socket: WebSocket, token: string): Promise<void> {
  try {
    await queryUntil(session, socket, (found) => {
      if (found.memory !== token || found.disk !== token) {
        throw new CliFailure(
          "Failed",
          `the VM lost data in the failover: expected ${token}, found ${JSON.stringify(found)}`,
        );
      }
      return true;
    });
  } finally {
    socket.terminate();
  }
}

async function queryUntil(session: Session, socket: WebSocket, isDone: (found: GuestTokens) => boolean): Promise<void> {
  let output = "";
  socket.on("message", (data, isBinary) => {
    output = isBinary ? (output + (data as Buffer).toString("latin1")).slice(-OUTPUT_LENGTH_MAX) : output;
  });
  socket.resume();
  await waitUntil(session, {
    timeoutHint: "the guest does not run, or cannot write to its disk",
    poll: () => {
      const found = parseTokens(output);
      if (found !== undefined && isDone(found)) {
        return Promise.resolve({ tag: "done", message: "" });
      }
      if (socket.readyState !== socket.OPEN) {
        return Promise.resolve({ tag: "refused", message: "the connection to the serial console was closed" });
      }
      socket.send(Buffer.from(TOKEN_QUERY));
      return Promise.resolve({ tag: "waiting", message: "waiting for the guest's reply on the serial console" });
    },
  });
}
