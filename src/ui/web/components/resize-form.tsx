/** The hardware form, like `kubectl twinrun resize`. */
import type { ReactNode } from "react";
import { POD_NETWORK } from "../../../api/hardware-limits.ts";
import type { HardwareStatus } from "../../../api/hardware-spec.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import {
  defaultResizeFields,
  encodeResizeFields,
  type ResizeFields,
  validateResizeFields,
} from "../../core/resize-fields.ts";
import { useConsole, useNow } from "../live.tsx";
import { useListing } from "../use-query.ts";
import { resizeOperation } from "../vm-operations.ts";
import { CheckboxField, RadioField, TextField, useForm } from "./form-controls.tsx";
import { OperationButton, type SentOperation } from "./operation-button.tsx";

const RESTARTS = [
  ["later", "Later.", "At the VM's next stop or restart."],
  ["now", "Now.", "The VM restarts at once."],
  ["at", "At a set time.", "The VM restarts by itself."],
] as const;

type ResizeFormProps = {
  readonly vm: ProtectedVmView;
  readonly hardware: HardwareStatus;
  readonly onSent: (sent: SentOperation) => void;
};

export function ResizeForm({ vm, hardware, onSent }: ResizeFormProps): ReactNode {
  const { cluster } = useConsole();
  const nowMs = useNow();
  const networks = [POD_NETWORK, ...useListing("NetworkAttachmentDefinition", vm.metadata.namespace).names];
  const claims = useListing("PersistentVolumeClaim", vm.metadata.namespace).names;
  const form = useForm<ResizeFields>(
    () => defaultResizeFields(hardware),
    (values) => validateResizeFields(hardware, values, nowMs),
  );
  const operation = resizeOperation(cluster, vm, encodeResizeFields(hardware, form.values, nowMs), "Apply changes");
  return (
    <div className="tw-form">
      {hardware.instancetype === undefined ? (
        <div className="tw-form__pair">
          <TextField label="CPUs" {...form.bind("cpus")} />
          <TextField label="Memory" hint="Such as 512Mi or 8Gi." {...form.bind("memory")} />
        </div>
      ) : (
        <TextField label="Instance type" hint="It sets the CPUs and the memory." {...form.bind("instancetype")} />
      )}
      <h2>Disks</h2>
      {hardware.disks?.map(({ name, bytes }) => (
        <div key={name} className="tw-form__pair tw-form__pair--disk">
          {bytes !== undefined && <TextField label={`Size of disk ${name}`} {...form.bind(`size ${name}`)} />}
          <CheckboxField label={`Detach ${name}`} {...form.bind(`detach ${name}`)} />
        </div>
      ))}
      <details className="tw-fold">
        <summary>Add a disk</summary>
        <div className="tw-form__pair">
          <TextField label="Name of the new disk" {...form.bind("newDisk")} />
          <TextField label="Size of the new disk" hint="Such as 20Gi." {...form.bind("newDiskSize")} />
        </div>
      </details>
      <h2>CD</h2>
      <TextField
        label="Volume with the ISO"
        hint={
          hardware.cdDrive === undefined
            ? "The VM needs one restart to get the drive."
            : "It changes without a restart. Leave empty to eject the CD."
        }
        suggestions={claims}
        {...form.bind("cd")}
      />
      <h2>Networks</h2>
      <div className="tw-form__pair">
        {hardware.interfaces?.map(({ name }) => (
          <TextField
            key={name}
            label={`Network of NIC ${name}`}
            hint="Leave empty to remove the NIC."
            suggestions={networks}
            {...form.bind(`network ${name}`)}
          />
        ))}
      </div>
      <details className="tw-fold">
        <summary>Add a NIC</summary>
        <div className="tw-form__pair">
          <TextField label="Name of the new NIC" {...form.bind("newNic")} />
          <TextField label="Network of the new NIC" suggestions={networks} {...form.bind("newNicNetwork")} />
        </div>
      </details>
      <h2>Restart</h2>
      <RadioField label="Changes that need a restart take effect" options={RESTARTS} {...form.bind("restart")} />
      {form.values.restart === "at" && (
        <TextField
          label="Restart time"
          type="datetime-local"
          hint="In your browser's time zone."
          {...form.bind("restartAt")}
        />
      )}
      <div className="tw-form__actions">
        <OperationButton
          // An invalid form shows its errors at the fields instead.
          operation={form.isValid ? operation : { ...operation, disabledReason: undefined }}
          vm={vm}
          variant="primary"
          validate={form.validate}
          onSent={onSent}
        />
      </div>
    </div>
  );
}
