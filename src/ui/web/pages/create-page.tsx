/** Page that creates a VirtualMachine together with its ProtectedVM. */
import type { ReactNode } from "react";
import { validateName } from "../../core/form-fields.ts";
import { POD_NETWORK } from "../../../api/hardware-limits.ts";
import { readHardware } from "../../../cluster/core/objects/vm-hardware.ts";
import {
  canBeTemplate,
  encodeNewVm,
  validateNewVmFields,
  hasIsoVolume,
  type NewVmFields,
  isFromIso,
  usesIsoClaim,
} from "../../core/new-vm.ts";
import { encodeProtection } from "../../core/new-protection.ts";
import {
  encodeOptions,
  encodePlacement,
  validateProtectionFields,
  type ProtectionFields,
} from "../../core/protection-fields.ts";
import type { VirtualMachineView } from "../../../cluster/core/objects/object-views.ts";
import { mergeJson } from "../../../lib/json-merge.ts";
import { PageLink, useConsole, useFeed, useMissingPermission } from "../live.tsx";
import { asProtectedVm, type NewObject } from "../new-objects.ts";
import { DraftForm } from "../components/draft-form.tsx";
import { type Form, LongTextField, RadioField, SelectField, TextField, useForm } from "../components/form-controls.tsx";
import { AlertBox } from "../components/alert-box.tsx";
import { PageHead } from "../components/page-head.tsx";
import { ProtectionControls, useProtectionChoices } from "../components/protection-controls.tsx";
import { useListing } from "../use-query.ts";

type Fields = ProtectionFields & NewVmFields;

const SOURCES = [
  ["image", "A disk image", "with an OS on it, such as a cloud image."],
  ["iso", "An ISO", "from which you install an OS on an empty disk."],
  ["windows", "A Windows ISO,", "with Secure Boot, a TPM and a second CD with the virtio drivers."],
  ["template", "A template:", "a stopped VM whose disks are cloned."],
] as const;

const DEFAULTS = {
  name: "",
  source: "image",
  address: "",
  diskSize: "20Gi",
  isoSize: "8Gi",
  storageClass: "",
  network: POD_NETWORK,
  firmware: "bios",
  devices: "virtio",
  userData: "",
  drivers: "quay.io/kubevirt/virtio-container-disk:v1.10.0",
};

/** The minimum sizes of Windows 11, and devices for which its installer has drivers. */
const WINDOWS_DEFAULTS = { memory: "4Gi", diskSize: "64Gi", isoSize: "10Gi", devices: "plain" };

const NO_CDI =
  "The volumes of a new VM are DataVolumes, which this cluster does not have: install CDI, or import a file.";

const chooseSourceDefaults = (source: string | undefined): object => (source === "windows" ? WINDOWS_DEFAULTS : {});

function useCreationForm() {
  const { namespace: currentNamespace } = useConsole();
  const choices = useProtectionChoices();
  const machines = useFeed<VirtualMachineView>("VirtualMachine").objects;
  const namespaces = [...new Set(machines.map(({ metadata }) => metadata.namespace ?? ""))].toSorted();
  const listTemplates = (namespace: string): readonly VirtualMachineView[] =>
    machines.filter((each) => each.metadata.namespace === namespace && canBeTemplate(each));
  const findTemplate = ({
    namespace,
    template,
  }: Pick<Fields, "namespace" | "template">): VirtualMachineView | undefined =>
    listTemplates(namespace).find(({ metadata }) => metadata.name === template);
  const form = useForm<Fields>(
    (entered) => {
      const { namespace = currentNamespace ?? namespaces[0] ?? "default", template = "" } = entered;
      const original = entered.source === "template" ? findTemplate({ namespace, template })?.spec : undefined;
      const { cpus, memory } = original === undefined ? { cpus: 2, memory: "2Gi" } : readHardware(original);
      return {
        ...choices.getDefaults(entered),
        ...DEFAULTS,
        namespace,
        template,
        processors: String(cpus),
        memory,
        ...chooseSourceDefaults(entered.source),
      };
    },
    (values) => ({ ...validateProtectionFields(values), ...validateNewVmFields(values, findTemplate(values)) }),
  );
  const templates = listTemplates(form.values.namespace).map(({ metadata }) => metadata.name);
  return { form, namespaces, templates: templates.toSorted(), template: findTemplate(form.values) };
}

export function CreatePage(): ReactNode {
  const { form, namespaces, templates, template } = useCreationForm();
  const { values } = form;
  const { namespace, name, mode } = values;
  const listed = validateName(namespace) === undefined ? namespace : "";
  const isCdiMissing = useListing("DataVolume", listed).isAbsent;
  const missingPermission = useMissingPermission({
    group: "kubevirt.io",
    resource: "virtualmachines",
    verb: "create",
    namespace,
  });
  const machine: NewObject = {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { name, namespace },
    spec: encodeNewVm(values, template),
  };
  const protection = asProtectedVm(
    encodeProtection({
      namespace,
      name,
      virtualMachine: name,
      mode,
      mayRestart: false,
      placement: encodePlacement(values),
      extraSpec: encodeOptions(values),
    }),
  );
  // The VirtualMachine does not exist yet, so doctor gets its spec as a template.
  const vmToCheck = {
    ...protection,
    spec: mergeJson(protection.spec, { virtualMachineRef: null, virtualMachineTemplate: { spec: machine.spec } }),
  };
  return (
    <>
      <PageHead title="Create a VM" description="It is protected from its first boot.">
        <PageLink to={{ tag: "import" }} className="pf-v6-c-button pf-m-secondary">
          Import from files instead
        </PageLink>
      </PageHead>
      {isCdiMissing && <AlertBox tone="danger" title={NO_CDI} />}
      <DraftForm
        validate={form.validate}
        objects={[machine, protection]}
        vmToCheck={vmToCheck}
        submitLabel={`Create and protect ${name}`}
        refusal={isCdiMissing ? NO_CDI : listed === "" ? undefined : missingPermission}
        redirectTo={{ tag: "machine", namespace, name }}
      >
        <div className="tw-form__pair">
          <TextField label="Name" {...form.bind("name")} />
          <TextField label="Namespace" suggestions={namespaces} {...form.bind("namespace")} />
        </div>
        <RadioField label="Create from" options={SOURCES} {...form.bind("source")} />
        <SourceControls form={form} templates={templates} />
        <h2>Hardware</h2>
        <NewHardwareControls form={form} namespace={listed} />
        <h2>Protection</h2>
        <ProtectionControls form={form} />
      </DraftForm>
    </>
  );
}

function SourceControls({
  form,
  templates,
}: {
  readonly form: Form<Fields>;
  readonly templates: readonly string[];
}): ReactNode {
  const { source } = form.values;
  if (source === "template") {
    return (
      <SelectField
        label="Template"
        hint="A stopped, unprotected VM in this namespace."
        options={templates}
        {...form.bind("template")}
      />
    );
  }
  return (
    <>
      {isFromIso(form.values) ? (
        <IsoControls form={form} />
      ) : (
        <TextField
          label="Image URL"
          hint="https://, or docker:// for a registry. The cluster fetches it from there."
          {...form.bind("address")}
        />
      )}
      {source === "image" && (
        <details className="tw-fold">
          <summary>Users and keys, for cloud-init</summary>
          <LongTextField
            label="User data"
            hint="Starts with #cloud-config. Anyone who can read the VM can read it."
            {...form.bind("userData")}
          />
        </details>
      )}
      {hasIsoVolume(form.values) && (
        <>
          <TextField label="ISO volume size" {...form.bind("isoSize")} />
          <AlertBox tone="info" title="The second node fetches this CD, too.">
            <p>If that node cannot reach the URL, its drive is empty, and Doctor reports that.</p>
          </AlertBox>
        </>
      )}
      {source === "windows" && (
        <TextField
          label="Drivers CD"
          hint="A container image, which both nodes pull. Leave empty for none."
          {...form.bind("drivers")}
        />
      )}
    </>
  );
}

function IsoControls({ form }: { readonly form: Form<Fields> }): ReactNode {
  const { namespace, address } = form.values;
  const { names, isLoading } = useListing(
    "PersistentVolumeClaim",
    validateName(namespace) === undefined ? namespace : "",
  );
  const isMissing = usesIsoClaim(form.values) && !isLoading && !names.includes(address);
  return (
    <TextField
      label="ISO URL or volume"
      hint={
        isMissing
          ? `No volume ${address} was found in ${namespace}.`
          : "https://, docker://, or a volume, which is copied to the second node. Import an ISO file to create one."
      }
      suggestions={names}
      {...form.bind("address")}
    />
  );
}

const FIRMWARES = [
  ["bios", "BIOS"],
  ["efi", "UEFI"],
] as const;
const DEVICES = [
  ["virtio", "virtio, which is faster"],
  ["plain", "SATA and e1000e, which need no drivers"],
] as const;

function NewHardwareControls({
  form,
  namespace,
}: {
  readonly form: Form<Fields>;
  readonly namespace: string;
}): ReactNode {
  const networks = [POD_NETWORK, ...useListing("NetworkAttachmentDefinition", namespace).names];
  const classes = useListing("StorageClass", undefined).names;
  return (
    <div className="tw-form__pair">
      <TextField label="CPUs" {...form.bind("processors")} />
      <TextField label="Memory" {...form.bind("memory")} />
      <TextField
        label="Storage class"
        hint="Leave empty for the cluster's default."
        suggestions={classes}
        {...form.bind("storageClass")}
      />
      {form.values.source !== "template" && (
        <>
          <TextField label="Disk size" {...form.bind("diskSize")} />
          {form.values.source !== "windows" && (
            <SelectField label="Firmware" options={FIRMWARES} {...form.bind("firmware")} />
          )}
          <SelectField label="Disk bus and NIC" options={DEVICES} {...form.bind("devices")} />
          <TextField
            label="Network"
            hint="On the pod network, Services follow a failover, but open connections end."
            suggestions={networks}
            {...form.bind("network")}
          />
        </>
      )}
    </div>
  );
}
