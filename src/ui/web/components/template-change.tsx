/**
 * Hardware change of a VM defined by its ProtectedVM's template, such as an imported one. It must be shut down; its
 * disks cannot change.
 */
import { type ReactNode, useState } from "react";
import { GROUP } from "../../../api/custom-resource.ts";
import { isShutDown } from "../../core/guest-changes.ts";
import { validateHardwareFields, planHardwareChange, defaultHardwareFields } from "../../core/hardware-change.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { PageLink, useConsole, useMissingPermission } from "../live.tsx";
import { patchVm, startGuest } from "../vm-operations.ts";
import { ConfirmButton } from "./confirm-button.tsx";
import { useForm } from "./form-controls.tsx";
import { HardwareControls } from "./hardware-controls.tsx";
import { OperationButton, OperationProgress, type SentOperation } from "./operation-button.tsx";
import { StepList } from "./step-list.tsx";
import { assertNetworksCanFailOver } from "../change-operations.ts";
import { mergeJson, readPath } from "../../../lib/json-merge.ts";
import { allowsNetworkLoss } from "../../../api/network-blockers.ts";

const STEPS = [
  ["Shut it down", "From the guest OS, when it suits you. It stays off."],
  ["Change", "Both replicas get the new hardware."],
  ["Start", "It boots from its disks, and is protected again."],
] as const;

function findCurrentStep(vm: ProtectedVmView, isChanged: boolean): number {
  if (isChanged) {
    return vm.status?.primary === undefined ? 2 : STEPS.length;
  }
  return isShutDown(vm) ? 1 : 0;
}

export function TemplateChange({ vm }: { readonly vm: ProtectedVmView }): ReactNode {
  const { cluster } = useConsole();
  const { name, namespace = "", uid, resourceVersion } = vm.metadata;
  const machine = { name, spec: vm.spec?.virtualMachineTemplate?.spec ?? {}, claims: [] };
  const form = useForm(
    () => defaultHardwareFields(machine),
    (values) => validateHardwareFields(machine, values),
  );
  const missingPermission = useMissingPermission({ group: GROUP, resource: "protectedvms", verb: "patch", namespace });
  const [isChanged, setChanged] = useState(false);
  const [sent, setSent] = useState<SentOperation | undefined>();
  const { summary, patch } = planHardwareChange(machine, form.values);
  const steps = [
    <PageLink to={{ tag: "screen", namespace, name }}>Open its VNC console</PageLink>,
    <ConfirmButton
      label="Change it"
      variant="primary"
      confirmation={{ asks: `Change ${name}?`, explains: summary }}
      disabledReason={missingPermission ?? (form.isValid && summary.length === 0 ? "No changes yet." : undefined)}
      validate={form.validate}
      onConfirm={async () => {
        if (readPath(patch, "template", "spec", "networks") !== undefined && !allowsNetworkLoss(vm)) {
          await assertNetworksCanFailOver({ cluster, namespace }, mergeJson(machine.spec, patch));
        }
        await patchVm(cluster, vm, {
          metadata: { uid, resourceVersion },
          spec: { virtualMachineTemplate: { spec: patch } },
        });
        setChanged(true);
      }}
    />,
    <OperationButton operation={startGuest(cluster, vm)} vm={vm} variant="primary" onSent={setSent} />,
  ];
  const current = findCurrentStep(vm, isChanged);
  return (
    <div className="tw-form">
      {sent !== undefined && <OperationProgress key={sent.id} sent={sent} vm={vm} />}
      {!isChanged && (
        <>
          <HardwareControls form={form} machine={machine} namespace={namespace} />
          <h2>Disks</h2>
          <p className="tw-form__note">
            This VM is defined by its ProtectedVM, so its disks are fixed. To change them, export it and import it
            again.
          </p>
        </>
      )}
      <h2>Steps</h2>
      <StepList steps={STEPS} current={current}>
        {steps[current]}
      </StepList>
    </div>
  );
}
