/** `unprotect`: writes its options to the ProtectedVM and deletes it. The operator does the rest, even after a ^C. */
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import { type ClusterObject, isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { isAdopted, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { removeConfirmed } from "../../console/confirmed-deletion.ts";
import { buildUnprotectConfirmation, decideUnprotectStep } from "../../core/confirmations.ts";
import {
  applyUnprotectOptions,
  decideConversionAccepted,
  decideReleasedVm,
  encodeUnprotectOptions,
  isFromInlineTemplate,
  mayBeRunning,
  type UnprotectOptions,
  willConvert,
  willRestart,
} from "../../core/unprotect-request.ts";
import { formatRepeatedCommand } from "../shell/command-text.ts";
import { confirm } from "../shell/confirm.ts";
import { shouldWait, waitForVm, waitUntil } from "../shell/follow.ts";
import {
  findObject,
  kinds,
  readNamespace,
  readVm,
  type Session,
  CLI_FIELD_MANAGER,
  type Command,
} from "../shell/session.ts";
import { ONE_VM, pickFlags } from "../shell/command.ts";

const FLAGS = {
  restart: { help: "restart a running VM, so that KubeVirt can live-migrate it again" },
  "keep-vm": { help: "turn a VM from a template into an ordinary VirtualMachine with its disks" },
  ...pickFlags("yes", "wait", "timeout"),
} as const;

export const UNPROTECT_COMMAND: Command = {
  summary: "remove protection from a VM",
  usage: "NAME",
  arguments: ONE_VM,
  flags: FLAGS,
  waits: { isDefault: true, until: "protection has ended", timeoutMs: 600_000 },
  details: [
    "An adopted VM gets its original spec back and keeps running. It stays tied to its node until its next restart, which " +
      "--restart does at once.",
    "A VM that was created from the ProtectedVM's own template is shut off, and the volumes that were created for it are " +
      "deleted. With --keep-vm it becomes a VirtualMachine instead, with its data, MAC addresses, firmware identity and TPM. " +
      "If it is running, that needs --restart.",
    "The operator completes the work if you interrupt the command.",
  ],
  examples: [
    { line: "unprotect web", summary: "explain the consequences, ask for confirmation, and wait" },
    { line: "unprotect web --restart", summary: "also restart the VirtualMachine" },
    { line: "unprotect db --keep-vm --restart", summary: "keep a VM from a template" },
  ],
  run: runUnprotect,
};

async function runUnprotect(session: Session<typeof FLAGS>): Promise<number> {
  const { invocation, cluster, terminal, call } = session;
  const [name = ""] = invocation.names;
  const namespace = await readNamespace(session);
  const stored = await readVm(session, namespace, name);
  const options = { converts: invocation.switches.has("keep-vm"), restarts: invocation.switches.has("restart") };
  const vm = applyUnprotectOptions(stored, options);
  assertOptions(vm, options);
  if (willConvert(vm) && !isTerminating(vm)) {
    await assertConvertible(session, vm, options);
  }
  await confirm(session, buildUnprotectConfirmation(vm));
  const ref = { kind: kinds.protectedVm, namespace, name };
  const patch = encodeUnprotectOptions(stored, options);
  if (patch !== undefined) {
    await cluster.patch(ref, patch, { ...call, fieldManager: CLI_FIELD_MANAGER });
  }
  const convertsTo = willConvert(vm)
    ? await waitForVm(session, {
        namespace,
        name,
        timeoutHint: "nothing was deleted",
        decide: decideConversionAccepted,
      })
    : undefined;
  await removeConfirmed(cluster, ref, {
    ...call,
    fieldManager: CLI_FIELD_MANAGER,
    ...omitUndefined({ uid: vm.metadata.uid }),
  });
  if (shouldWait(session)) {
    await waitForEnd(session, vm, convertsTo);
  } else {
    terminal.print([`protectedvm.twinrun.dev/${name} is being deleted`]);
  }
  return 0;
}

function assertOptions(vm: ProtectedVmView, { converts, restarts }: UnprotectOptions): void {
  const { name } = vm.metadata;
  if (isAdopted(vm) || willConvert(vm) || !(converts === true || restarts === true)) {
    return;
  }
  throw usageError(
    isFromInlineTemplate(vm)
      ? `--restart needs --keep-vm, because ${name} has no VirtualMachine and would be deleted`
      : `${name} is a recovery test, which takes neither --keep-vm nor --restart`,
  );
}

/** The operator would wait for the name too, but a deletion cannot be taken back. */
async function assertConvertible(session: Session, vm: ProtectedVmView, options: UnprotectOptions): Promise<void> {
  const { name, namespace } = vm.metadata;
  if (mayBeRunning(vm) && options.restarts !== true) {
    const command = formatRepeatedCommand(session.invocation, { restart: true });
    const message = `nothing was done: ${name} has to be restarted to become a VirtualMachine. Stop it first, or run:`;
    throw new CliFailure("Refused", `${message}\n  ${command}`);
  }
  if ((await findObject(session, { kind: kinds.virtualMachine, namespace, name })) !== undefined) {
    throw new CliFailure("Refused", `nothing was done: there is another VirtualMachine ${name}; delete it first`);
  }
}

async function waitForEnd(session: Session, vm: ProtectedVmView, convertsTo: string | undefined): Promise<void> {
  const { name, namespace = "default" } = vm.metadata;
  let released = willRestart(vm) ? virtualMachineNameOf(vm) : convertsTo;
  const message = await waitForVm(session, {
    namespace,
    name,
    timeoutHint: "it continues in the background; check with: kubectl twinrun status",
    decide: (current) => {
      // The name may be that of a replica, and the VM may still move.
      released = current?.status?.convertsTo ?? released;
      return decideUnprotectStep(current, vm);
    },
  });
  session.terminal.print([message]);
  if (released !== undefined) {
    session.terminal.print([await waitForReleased(session, { namespace, name: released })]);
  }
}

const waitForReleased = (session: Session, ref: { namespace: string; name: string }): Promise<string> =>
  waitUntil(session, {
    timeoutHint: `check with: kubectl describe vm ${ref.name} -n ${ref.namespace}`,
    poll: async () => {
      const virtualMachine = await findObject<ClusterObject>(session, { kind: kinds.virtualMachine, ...ref });
      return virtualMachine === undefined
        ? { tag: "refused", message: `there is no VirtualMachine ${ref.name} in namespace ${ref.namespace}` }
        : decideReleasedVm(virtualMachine, await findObject<ClusterObject>(session, { kind: kinds.vmi, ...ref }));
    },
  });
