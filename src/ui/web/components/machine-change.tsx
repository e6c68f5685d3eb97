/** Hardware change of a protected VirtualMachine: the form, followed by four steps. */
import { type ReactNode } from "react";
import { findChangeTask, type ChangeTask } from "../../api/change-task.ts";
import { GROUP } from "../../../api/custom-resource.ts";
import { findGitTool } from "../../../cluster/core/objects/owners.ts";
import { type ClusterObject } from "../../../cluster/core/objects/cluster-objects.ts";
import { readOriginalSpec } from "../../../cluster/core/guest/original-spec.ts";
import { beginChangeTask, type ChangeStage, encodeProtectionAgain, findChangeStage } from "../../core/change-steps.ts";
import {
  type ChangedMachine,
  findHardwareTroubles,
  type HardwareChange,
  planHardwareChange,
  proposeHardware,
} from "../../core/hardware-change.ts";
import { summarizeProtection, toSentence } from "../../core/protection-summary.ts";
import { decideFarewell } from "../../core/confirmations.ts";
import { type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { applyChange, endForChange, keepChangeTask, protectAgain } from "../change-operations.ts";
import { useConsole, useMissingRight } from "../live.tsx";
import { asProtectedVm } from "../new-objects.ts";
import { useListing } from "../use-query.ts";
import { ConfirmButton } from "./confirm-button.tsx";
import { useForm } from "./form-controls.tsx";
import { DiskControls, HardwareControls } from "./hardware-controls.tsx";
import { FoldedManifest } from "./manifest-box.tsx";
import { NoticeBox } from "./notice-box.tsx";
import { StepList } from "./step-list.tsx";

const STEPS = [
  ["End protection", "The VM keeps running, and moves back to its original node if necessary."],
  ["Change", "The VirtualMachine gets its new hardware, effective at the next start."],
  ["Restart", "The only downtime for its clients. You choose when."],
  ["Protect again", "With the previous settings. The standby receives a full copy."],
] as const;

const DUE: Readonly<Record<ChangeStage, number>> = {
  begun: 0,
  ending: 0,
  unprotected: 1,
  changed: 2,
  restarting: 2,
  protecting: 3,
  done: 4,
};

function useChangedMachine(machine: ClusterObject): { readonly changed: ChangedMachine; readonly isLoading: boolean } {
  const { objects: claims, isLoading } = useListing("PersistentVolumeClaim", machine.metadata.namespace ?? "");
  return { changed: { name: machine.metadata.name, spec: readOriginalSpec(machine), claims }, isLoading };
}

/** Checks the permissions for all steps up front: a user without the last one would leave the VM unprotected. */
function useMissingRights({ metadata: { namespace } }: ClusterObject): string | undefined {
  return [
    useMissingRight({ group: "kubevirt.io", resource: "virtualmachines", verb: "patch", namespace }),
    useMissingRight({ group: GROUP, resource: "protectedvms", verb: "delete", namespace }),
    useMissingRight({ group: GROUP, resource: "protectedvms", verb: "create", namespace }),
  ].find((each) => each !== undefined);
}

const askToEnd = (name: string, { says }: HardwareChange) => ({
  asks: `End the protection of ${name}, to change it?`,
  explains: [...says, "It is unprotected from now on, until you have restarted it and its standby is in sync."],
});

export function MachineChangeForm({
  machine,
  vm,
}: {
  readonly machine: ClusterObject;
  readonly vm: ShownVm;
}): ReactNode {
  const { cluster } = useConsole();
  const { changed, isLoading } = useChangedMachine(machine);
  const form = useForm(
    () => proposeHardware(changed),
    (values) => findHardwareTroubles(changed, values),
  );
  const missingRight = useMissingRights(machine);
  const change = planHardwareChange(changed, form.values);
  const tool = findGitTool(vm.metadata) ?? findGitTool(machine.metadata);
  const controls = { form, machine: changed, namespace: machine.metadata.namespace ?? "" };
  return isLoading ? (
    <p>Loading</p>
  ) : (
    <div className="tw-form">
      {tool !== undefined && (
        <NoticeBox
          tone="warning"
          title={`${tool} manages this VM or its protection, and would revert these steps. Suspend it first, and put the change into Git as well.`}
        />
      )}
      <HardwareControls {...controls} />
      <DiskControls {...controls} />
      <h2>Steps</h2>
      <StepList steps={STEPS} due={0}>
        <ConfirmButton
          label="End protection"
          look="primary"
          question={askToEnd(vm.metadata.name, change)}
          refused={missingRight ?? (form.isRight && change.says.length === 0 ? "No changes yet." : undefined)}
          attempt={form.attempt}
          onConfirm={() => endForChange({ cluster, machine }, beginChangeTask(vm, form.values), change)}
        />
      </StepList>
    </div>
  );
}

type MachineChangeProps = {
  readonly machine: ClusterObject;
  readonly task: ChangeTask;
  /** The ProtectedVM that is being removed, or the new one. */
  readonly vm: ShownVm | undefined;
  readonly onProtected: () => void;
};

export function MachineChange(props: MachineChangeProps): ReactNode {
  const { machine, task, vm } = props;
  const { name } = machine.metadata;
  const stage = findChangeStage(task, machine, vm);
  return (
    <div className="tw-form">
      {(stage === "unprotected" || stage === "changed") && (
        <NoticeBox tone="danger" title={`${name} is unprotected. If its node fails, it stops.`} />
      )}
      {stage === "done" && <NoticeBox tone="success" title={`${name} is protected again.`} />}
      <StepList steps={STEPS} due={DUE[stage]}>
        <DueStep {...props} stage={stage} />
      </StepList>
      <ForgetButton {...props} stage={stage} />
      <FoldedManifest
        says="YAML of the protection to restore"
        objects={[asProtectedVm(encodeProtectionAgain(task, machine))]}
      />
    </div>
  );
}

type StepProps = MachineChangeProps & { readonly stage: ChangeStage };

function sayWaiting({ vm, stage }: StepProps): string {
  if (vm === undefined) {
    return "The VirtualMachine is being released.";
  }
  const { sentence, remedy } = summarizeProtection(vm);
  return stage === "ending"
    ? toSentence(decideFarewell(vm, vm).says)
    : `${sentence} ${remedy === undefined ? "" : toSentence(remedy)}`;
}

function DueStep(props: StepProps): ReactNode {
  const { machine, task, stage, onProtected } = props;
  const { cluster } = useConsole();
  const where = { cluster, machine };
  const { name } = machine.metadata;
  const { changed, isLoading } = useChangedMachine(machine);
  const refused = useMissingRights(machine) ?? (isLoading ? "Loading volumes." : undefined);
  const change = planHardwareChange(changed, task.fields);
  switch (stage) {
    case "begun":
      return (
        <ConfirmButton
          label="End protection"
          look="primary"
          refused={refused}
          question={askToEnd(name, change)}
          onConfirm={() => endForChange(where, task, change)}
        />
      );
    case "unprotected":
      return (
        <>
          <ConfirmButton
            label="Change it"
            look="primary"
            refused={refused}
            question={{ asks: `Change ${name}?`, explains: change.says }}
            onConfirm={() => applyChange(where, task, change)}
          />
          <ConfirmButton
            label="Leave it as it is"
            refused={refused}
            question={{
              asks: `Leave the hardware of ${name} as it is?`,
              explains: ["It still needs a restart to be protected again."],
            }}
            onConfirm={() => keepChangeTask(where, { ...task, isChanged: true })}
          />
        </>
      );
    case "changed":
      return (
        <ConfirmButton
          label="Restart and protect"
          look="primary"
          isDangerous
          refused={refused}
          question={{
            asks: `Restart ${name} now?`,
            explains: ["It is shut down and boots again, under protection. Its clients lose their connections."],
          }}
          onConfirm={() => {
            onProtected();
            return protectAgain(where, task);
          }}
        />
      );
    case "ending":
    case "restarting":
    case "protecting":
    case "done":
      return <p role="status">{sayWaiting(props)}</p>;
  }
}

/** A button that discards a change that was abandoned, or whose VM was protected again in another way. */
function ForgetButton({ machine, stage }: StepProps): ReactNode {
  const { cluster } = useConsole();
  const refused = useMissingRights(machine);
  const isUnprotected = stage === "ending" || stage === "unprotected" || stage === "changed";
  const explains = [
    isUnprotected
      ? "The VM stays unprotected, and no page reminds you of it."
      : "The VM and its protection stay as they are.",
  ];
  return (
    findChangeTask(machine) !== undefined && (
      <ConfirmButton
        label="Discard this change"
        look="link"
        isDangerous={isUnprotected}
        refused={refused}
        question={{ asks: `Discard the change to ${machine.metadata.name}?`, explains }}
        onConfirm={() => keepChangeTask({ cluster, machine }, undefined)}
      />
    )
  );
}
