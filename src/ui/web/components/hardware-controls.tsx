/** The fields of ui/core/hardware-change.ts. */
import type { ReactNode } from "react";
import { type EditableVm, type HardwareFields, defaultHardwareFields } from "../../core/hardware-change.ts";
import { POD_NETWORK, readHardware } from "../../core/vm-hardware.ts";
import { useListing } from "../use-query.ts";
import { type Form, TextField, CheckboxField } from "./form-controls.tsx";

type HardwareControlsProps = {
  readonly form: Form<HardwareFields>;
  readonly machine: EditableVm;
  readonly namespace: string;
};

/** Lists the fields for new devices: those already touched, plus an empty one after the last filled one. */
function listNewFields(values: HardwareFields, prefix: string): readonly string[] {
  const touched = Object.keys(values).filter((field) => field.startsWith(`${prefix} `));
  const count = touched.length + (values[`${prefix} ${touched.length - 1}`] === "" ? 0 : 1);
  return Array.from({ length: count }, (_none, index) => `${prefix} ${index}`);
}

export function HardwareControls({ form, machine, namespace }: HardwareControlsProps): ReactNode {
  const networks = [POD_NETWORK, ...useListing("NetworkAttachmentDefinition", namespace).names];
  return (
    <>
      <div className="tw-form__pair">
        <TextField label="CPUs" {...form.bind("processors")} />
        <TextField label="Memory" hint="Such as 512Mi or 8Gi." {...form.bind("memory")} />
      </div>
      <h2>Networks</h2>
      <div className="tw-form__pair">
        {readHardware(machine.spec).nics.map(({ name }) => (
          <TextField
            key={name}
            label={`Network of NIC ${name}`}
            hint="Leave empty to remove the NIC."
            suggestions={networks}
            {...form.bind(`card ${name}`)}
          />
        ))}
        {listNewFields(form.values, "newCard").map((field, index) => (
          <TextField
            key={field}
            label={`Network of new NIC ${index + 1}`}
            hint="Optional."
            suggestions={networks}
            {...form.bind(field)}
          />
        ))}
      </div>
    </>
  );
}

export function DiskControls({ form, machine, namespace }: HardwareControlsProps): ReactNode {
  const before = defaultHardwareFields(machine);
  const { isAbsent } = useListing("DataVolume", namespace);
  return (
    <>
      <h2>Disks</h2>
      {readHardware(machine.spec).disks.map(({ name, isCdrom }) => (
        <div key={name} className="tw-form__pair tw-form__pair--disk">
          {`size ${name}` in before && <TextField label={`Size of disk ${name}`} {...form.bind(`size ${name}`)} />}
          <CheckboxField label={`Detach ${isCdrom ? "CD" : "disk"} ${name}`} {...form.bind(`detach ${name}`)} />
        </div>
      ))}
      {isAbsent ? (
        <p className="tw-form__note">New disks are DataVolumes, which this cluster does not have: install CDI.</p>
      ) : (
        <div className="tw-form__pair">
          {listNewFields(form.values, "newDisk").map((field, index) => (
            <TextField
              key={field}
              label={`Size of new disk ${index + 1}`}
              hint="Optional, such as 20Gi."
              {...form.bind(field)}
            />
          ))}
        </div>
      )}
    </>
  );
}
