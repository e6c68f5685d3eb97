/** Hardware change of a protected VirtualMachine: the form, followed by four steps. */
import type { ReactNode } from "react";
import { findChangeTask, type ChangeTask } from "../../api/change-task.ts";
import { GROUP } from "../../../api/custom-resource.ts";
import { findGitOpsTool } from "../../../cluster/core/objects/gitops-tools.ts";
import type { ClusterObject } from "../../../cluster/core/objects/cluster-objects.ts";
import { readOriginalSpec } from "../../../cluster/core/guest/original-spec.ts";
import { createChangeTask, type ChangeStage, encodeReprotection, findChangeStage } from "../../core/change-steps.ts";
import {
  type EditableVm,
  validateHardwareFields,
  type HardwareChange,
  planHardwareChange,
  defaultHardwareFields,
} from "../../core/hardware-change.ts";
import { summarizeProtection, toSentence } from "../../core/protection-summary.ts";
import { decideUnprotectStep } from "../../core/confirmations.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { applyChange, unprotectForChange, saveChangeTask, protectAgain } from "../change-operations.ts";
import { useConsole, useMissingPermission } from "../live.tsx";
import { asProtectedVm } from "../new-objects.ts";
import { useListing } from "../use-query.ts";
import { ConfirmButton } from "./confirm-button.tsx";
import { useForm } from "./form-controls.tsx";
import { DiskControls, HardwareControls } from "./hardware-controls.tsx";
import { CollapsibleManifest } from "./manifest-box.tsx";
import { AlertBox } from "./alert-box.tsx";
import { StepList } from "./step-list.tsx";

const STEPS = [
  ["End protection", "The VM keeps running, and moves back to its original node if necessary."],
  ["Change", "The VirtualMachine gets its new hardware, effective at the next start."],
  ["Restart", "The only downtime for its clients. You choose when."],
  ["Protect again", "With the previous settings. The standby receives a full copy."],
] as const;

const STEP_BY_STAGE: Readonly<Record<ChangeStage, number>> = {
  begun: 0,
  ending: 0,
  unprotected: 1,
  changed: 2,
  restarting: 2,
  protecting: 3,
  done: 4,
};

function useEditableVm(machine: ClusterObject): { readonly changed: EditableVm; readonly isLoading: boolean } {
  const { objects: claims, isLoading } = useListing("PersistentVolumeClaim", machine.metadata.namespace ?? "");
  return { changed: { name: machine.metadata.name, spec: readOriginalSpec(machine), claims }, isLoading };
}

/** Checks the permissions for all steps up front: a user without the last one would leave the VM unprotected. */
function useMissingPermissions({ metadata: { namespace } }: ClusterObject): string | undefined {
  return [
    useMissingPermission({ group: "kubevirt.io", resource: "virtualmachines", verb: "patch", namespace }),
    useMissingPermission({ group: GROUP, resource: "protectedvms", verb: "delete", namespace }),
    useMissingPermission({ group: GROUP, resource: "protectedvms", verb: "create", namespace }),
  ].find((each) => each !== undefined);
}

const buildUnprotectConfirmation = (name: string, { summary }: HardwareChange) => ({
  asks: `End the protection of ${name}, to change it?`,
  explains: [...summary, "It is unprotected from now on, until you have restarted it and its standby is in sync."],
});

export function HardwareChangeForm({
  machine,
  vm,
}: {
  readonly machine: ClusterObject;
  readonly vm: ProtectedVmView;
}): ReactNode {
  const { cluster } = useConsole();
  const { changed, isLoading } = useEditableVm(machine);
  const form = useForm(
    () => defaultHardwareFields(changed),
    (values) => validateHardwareFields(changed, values),
  );
  const missingPermission = useMissingPermissions(machine);
  const change = planHardwareChange(changed, form.values);
  const tool = findGitOpsTool(vm.metadata) ?? findGitOpsTool(machine.metadata);
  const controls = { form, machine: changed, namespace: machine.metadata.namespace ?? "" };
  return isLoading ? (
    <p>Loading</p>
  ) : (
    <div className="tw-form">
      {tool !== undefined && (
        <AlertBox
          tone="warning"
          title={`${tool} manages this VM or its protection, and would revert these steps. Suspend it first, and put the change into Git as well.`}
        />
      )}
      <HardwareControls {...controls} />
      <DiskControls {...controls} />
      <h2>Steps</h2>
      <StepList steps={STEPS} current={0}>
        <ConfirmButton
          label="End protection"
          variant="primary"
          confirmation={buildUnprotectConfirmation(vm.metadata.name, change)}
          disabledReason={
            missingPermission ?? (form.isValid && change.summary.length === 0 ? "No changes yet." : undefined)
          }
          validate={form.validate}
          onConfirm={() => unprotectForChange({ cluster, machine }, createChangeTask(vm, form.values), change)}
        />
      </StepList>
    </div>
  );
}

type HardwareChangeProps = {
  readonly machine: ClusterObject;
  readonly task: ChangeTask;
  /** The ProtectedVM that is being removed, or the new one. */
  readonly vm: ProtectedVmView | undefined;
  readonly onProtected: () => void;
};

export function HardwareChangeSteps(props: HardwareChangeProps): ReactNode {
  const { machine, task, vm } = props;
  const { name } = machine.metadata;
  const stage = findChangeStage(task, machine, vm);
  return (
    <div className="tw-form">
      {(stage === "unprotected" || stage === "changed") && (
        <AlertBox tone="danger" title={`${name} is unprotected. If its node fails, it stops.`} />
      )}
      {stage === "done" && <AlertBox tone="success" title={`${name} is protected again.`} />}
      <StepList steps={STEPS} current={STEP_BY_STAGE[stage]}>
        <CurrentStep {...props} stage={stage} />
      </StepList>
      <DiscardButton {...props} stage={stage} />
      <CollapsibleManifest
        label="YAML of the protection to restore"
        objects={[asProtectedVm(encodeReprotection(task, machine))]}
      />
    </div>
  );
}

type StepProps = HardwareChangeProps & { readonly stage: ChangeStage };

function formatWaiting({ vm, stage }: StepProps): string {
  if (vm === undefined) {
    return "The VirtualMachine is being released.";
  }
  const { sentence, remedy } = summarizeProtection(vm);
  return stage === "ending"
    ? toSentence(decideUnprotectStep(vm, vm).message)
    : `${sentence} ${remedy === undefined ? "" : toSentence(remedy)}`;
}

function CurrentStep(props: StepProps): ReactNode {
  const { machine, task, stage, onProtected } = props;
  const { cluster } = useConsole();
  const target = { cluster, machine };
  const { name } = machine.metadata;
  const { changed, isLoading } = useEditableVm(machine);
  const disabledReason = useMissingPermissions(machine) ?? (isLoading ? "Loading volumes." : undefined);
  const change = planHardwareChange(changed, task.fields);
  switch (stage) {
    case "begun":
      return (
        <ConfirmButton
          label="End protection"
          variant="primary"
          disabledReason={disabledReason}
          confirmation={buildUnprotectConfirmation(name, change)}
          onConfirm={() => unprotectForChange(target, task, change)}
        />
      );
    case "unprotected":
      return (
        <>
          <ConfirmButton
            label="Change it"
            variant="primary"
            disabledReason={disabledReason}
            confirmation={{ asks: `Change ${name}?`, explains: change.summary }}
            onConfirm={() => applyChange(target, task, change)}
          />
          <ConfirmButton
            label="Leave it as it is"
            disabledReason={disabledReason}
            confirmation={{
              asks: `Leave the hardware of ${name} as it is?`,
              explains: ["It still needs a restart to be protected again."],
            }}
            onConfirm={() => saveChangeTask(target, { ...task, isChanged: true })}
          />
        </>
      );
    case "changed":
      return (
        <ConfirmButton
          label="Restart and protect"
          variant="primary"
          isDangerous
          disabledReason={disabledReason}
          confirmation={{
            asks: `Restart ${name} now?`,
            explains: ["It is shut down and boots again, under protection. Its clients lose their connections."],
          }}
          onConfirm={() => {
            onProtected();
            return protectAgain(target, task);
          }}
        />
      );
    case "ending":
    case "restarting":
    case "protecting":
    case "done":
      return <p role="status">{formatWaiting(props)}</p>;
  }
}

/** A button that discards a change that was abandoned, or whose VM was protected again in another way. */
function DiscardButton({ machine, stage }: StepProps): ReactNode {
  const { cluster } = useConsole();
  const disabledReason = useMissingPermissions(machine);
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
        variant="link"
        isDangerous={isUnprotected}
        disabledReason={disabledReason}
        confirmation={{ asks: `Discard the change to ${machine.metadata.name}?`, explains }}
        onConfirm={() => saveChangeTask({ cluster, machine }, undefined)}
      />
    )
  );
}
