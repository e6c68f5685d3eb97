/** The fields of an import, which are the flags of `kubectl twinrun import`. */
import { type ReactNode } from "react";
import { IMAGE_FORMATS } from "../../../transfer/core/image-header.ts";
import { writeBytes } from "../../../transfer/core/image-limits.ts";
import { type OvfMachine } from "../../../transfer/core/ovf.ts";
import { type ChosenImages } from "./chosen-files.ts";
import { FIELD_LABELS } from "./page-words.ts";
import { FileField, type FilledForm, PodFields, TransferRadios, TransferField } from "./transfer-fields.tsx";
import { LEVEL_WORDS } from "../../core/guest-changes.ts";

const MAKES = [
  ["machine", "a protected VM", "Each disk becomes a volume, and the VM boots from the first."],
  ["volume", "only a volume", "For an ISO, or a disk to attach to a VM later."],
] as const;

const MODES = [
  ["FaultTolerant", "keeps running", "Clients notice nothing. Each response waits a few milliseconds for the standby."],
  ["HighAvailability", "starts again", LEVEL_WORDS.HighAvailability.means],
] as const;

type MainFieldsProps = { readonly form: FilledForm; readonly images: ChosenImages; readonly nodes: readonly string[] };

export function MainFields({ form, images: { disks, machine }, nodes }: MainFieldsProps): ReactNode {
  return (
    <>
      <ul className="tw-transfer__disks" aria-label="Disks">
        {disks.map(({ name, place, header }, index) => (
          <li key={index}>
            <b>{name}</b>
            <span>
              {place === undefined ? "blank" : header.format}, a disk of {writeBytes(header.virtualBytes)}
            </span>
          </li>
        ))}
      </ul>
      {machine === undefined && disks.length === 1 && (
        <TransferRadios form={form} name="makes" legend="Import as" options={MAKES} />
      )}
      <div className="tw-form__pair">
        <TransferField form={form} name="name" otherwise={machine?.name} />
        <TransferField form={form} name="namespace" label="Namespace" />
      </div>
      {form.values["makes"] === "volume" ? (
        <TransferField
          form={form}
          name="first"
          label="Node"
          offers={nodes}
          otherwise="any"
          hint="A local volume can be used only on the node for which it is created."
        />
      ) : (
        <MachineFields form={form} machine={machine} nodes={nodes} />
      )}
    </>
  );
}

type MachineFieldsProps = Omit<MainFieldsProps, "images"> & { readonly machine: OvfMachine | undefined };

function MachineFields({ form, machine, nodes }: MachineFieldsProps): ReactNode {
  const { networks = [], memoryBytes, cores = 1 } = machine ?? {};
  const cards = networks.length === 0 ? "" : `The OVF has: ${networks.join(", ")}. `;
  return (
    <>
      <div className="tw-form__pair">
        <TransferField
          form={form}
          name="memory"
          otherwise={memoryBytes === undefined ? undefined : writeBytes(memoryBytes)}
          hint="Such as 2Gi or 512Mi."
        />
        <TransferField form={form} name="cpus" otherwise={String(cores)} />
      </div>
      <TransferField
        form={form}
        name="network"
        otherwise={cards === "" ? "pod" : undefined}
        hint={`${cards}A comma-separated list with a NetworkAttachmentDefinition, or pod, for each NIC.`}
      />
      <div className="tw-form__pair">
        <TransferField form={form} name="first" label="Primary node" offers={nodes} />
        <TransferField form={form} name="second" label="Standby node" offers={nodes} />
      </div>
      <TransferRadios form={form} name="mode" legend="When its node fails, it" options={MODES} />
    </>
  );
}

type MoreFieldsProps = { readonly form: FilledForm; readonly onTemplate: (file: File | undefined) => void };

export function MoreFields({ form, onTemplate }: MoreFieldsProps): ReactNode {
  const ofFile = "detected from the files";
  return (
    <details className="tw-transfer__more">
      <summary>More settings</summary>
      <div className="tw-form__pair">
        <TransferField form={form} name="storage-class" otherwise="the cluster's default" />
        <TransferField form={form} name="size" otherwise="the disk's size" />
        <TransferField form={form} name="format" otherwise={ofFile} choices={IMAGE_FORMATS} />
        <TransferField form={form} name="max-size" otherwise="2Ti" />
      </div>
      <div hidden={form.values["makes"] === "volume"}>
        <div className="tw-form__pair">
          <TransferField form={form} name="firmware" otherwise={ofFile} choices={["bios", "efi"]} />
          <TransferField form={form} name="disk-bus" otherwise={ofFile} choices={["virtio", "sata", "scsi"]} />
          <TransferField form={form} name="nic-model" otherwise={ofFile} choices={["virtio", "e1000e"]} />
          <TransferField form={form} name="configuration" otherwise="the OVF's default" />
        </div>
        <FileField
          label={FIELD_LABELS.template}
          hint="The manifest of a ProtectedVM to add the disks to. Fields that you fill in override it."
          onChoose={([file]) => {
            onTemplate(file);
          }}
        />
      </div>
      <PodFields form={form} />
      <label className="tw-choice">
        <input
          type="checkbox"
          checked={form.values["overwrite"] === "yes"}
          onChange={({ target }) => {
            form.change("overwrite", target.checked ? "yes" : "");
          }}
        />
        <span>
          <b>{FIELD_LABELS.overwrite}</b>. Volumes that an earlier import of these files has filled are written again,
          and lose what their VM wrote.
        </span>
      </label>
    </details>
  );
}
