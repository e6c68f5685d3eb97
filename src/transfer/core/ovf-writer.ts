/**
 * Writes a portable OVF descriptor (DSP0243 1.1) for one VM.
 *
 * The disks are on an LSI Logic SCSI adapter, which both VMware and VirtualBox know as `lsilogic`. vSphere rejects SATA
 * as other tools write it.
 */
import { escapeXml } from "../../lib/xml-document.ts";
import { FIRMWARE_DISK } from "../../lib/firmware-image.ts";

export type OvfSpec = {
  readonly name: string;
  readonly cores: number;
  readonly memoryBytes: number;
  readonly isEfi: boolean;
  readonly hasSecureBoot?: boolean;
  readonly hasTpm?: boolean;
  /** The last of `disks` is a firmware image. No hardware refers to its file, so other tools do not attach it. */
  readonly hasFirmwareState?: boolean;
  readonly networks: readonly string[];
  readonly disks: readonly { readonly file: string; readonly fileBytes: number; readonly virtualBytes: number }[];
};

const VMDK_FORMAT = "http://www.vmware.com/interfaces/specifications/vmdk.html#streamOptimized";
const MIB = 2 ** 20;
/** ESXi 6.5 and later; older families have no UEFI or fewer CPUs. */
const HARDWARE_FAMILY = "vmx-13";
const TPM_HARDWARE_FAMILY = "vmx-14";
const FIRST_ADAPTER_ID = 3;
const ADAPTER_DISKS_MAX = 15;
/** vSphere requires a VM's memory size to be a multiple of this. */
const MEMORY_STEP_MIB = 4;
/** The SCSI address of the adapter itself. */
const ADAPTER_ADDRESS = 7;

export function encodeOvf(spec: OvfSpec): string {
  const { name, cores, memoryBytes, networks, disks: files } = spec;
  const disks = spec.hasFirmwareState === true ? files.slice(0, -1) : files;
  const text = (value: string): string => escapeXml(value);
  const memoryMib = Math.ceil(memoryBytes / MIB / MEMORY_STEP_MIB) * MEMORY_STEP_MIB;
  const items = [
    encodeItem(3, `${cores} virtual CPU(s)`, `<rasd:VirtualQuantity>${cores}</rasd:VirtualQuantity>`),
    encodeItem(
      4,
      `${memoryMib} MiB of memory`,
      `<rasd:AllocationUnits>byte * 2^20</rasd:AllocationUnits><rasd:VirtualQuantity>${memoryMib}</rasd:VirtualQuantity>`,
    ),
    ...Array.from({ length: Math.ceil(disks.length / ADAPTER_DISKS_MAX) }, (_, bus) =>
      encodeItem(
        6,
        `SCSI controller ${bus}`,
        `<rasd:Address>${bus}</rasd:Address><rasd:ResourceSubType>lsilogic</rasd:ResourceSubType>`,
      ),
    ),
    ...disks.map((_, index) => encodeDiskItem(index)),
    ...networks.map((network, index) =>
      encodeItem(
        10,
        `network card ${index + 1}`,
        "<rasd:AutomaticAllocation>true</rasd:AutomaticAllocation>" +
          `<rasd:Connection>${text(network)}</rasd:Connection><rasd:ResourceSubType>E1000</rasd:ResourceSubType>`,
      ),
    ),
  ].map((encode, index) => encode(index + 1));
  const lines = [
    "<?xml version='1.0' encoding='UTF-8'?>",
    "<Envelope xmlns='http://schemas.dmtf.org/ovf/envelope/1' xmlns:ovf='http://schemas.dmtf.org/ovf/envelope/1'" +
      " xmlns:rasd='http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData'" +
      " xmlns:vssd='http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_VirtualSystemSettingData'" +
      " xmlns:vmw='http://www.vmware.com/schema/ovf'>",
    "<References>",
    ...files.map(
      ({ file, fileBytes }, index) =>
        `<File ovf:id='${index < disks.length ? `file${index + 1}` : FIRMWARE_DISK}' ovf:href='${text(file)}' ovf:size='${fileBytes}'/>`,
    ),
    "</References>",
    "<DiskSection><Info>The disks</Info>",
    ...disks.map(
      ({ virtualBytes }, index) =>
        `<Disk ovf:diskId='disk${index + 1}' ovf:fileRef='file${index + 1}' ovf:capacity='${virtualBytes}' ovf:format='${VMDK_FORMAT}'/>`,
    ),
    "</DiskSection>",
    "<NetworkSection><Info>The networks</Info>",
    ...[...new Set(networks)].map((network) => `<Network ovf:name='${text(network)}'/>`),
    "</NetworkSection>",
    `<VirtualSystem ovf:id='${text(name)}'><Info>A virtual machine</Info><Name>${text(name)}</Name>`,
    "<OperatingSystemSection ovf:id='102' vmw:osType='otherGuest64'><Info>Not known</Info></OperatingSystemSection>",
    "<VirtualHardwareSection><Info>What it needs</Info>",
    "<System><vssd:ElementName>Virtual Hardware Family</vssd:ElementName><vssd:InstanceID>0</vssd:InstanceID>" +
      `<vssd:VirtualSystemIdentifier>${text(name)}</vssd:VirtualSystemIdentifier>` +
      `<vssd:VirtualSystemType>${spec.hasTpm === true ? TPM_HARDWARE_FAMILY : HARDWARE_FAMILY}</vssd:VirtualSystemType></System>`,
    ...items,
    ...listFirmwareLines(spec, items.length + 1),
    "</VirtualHardwareSection></VirtualSystem></Envelope>",
  ];
  return `${lines.join("\n")}\n`;
}

function listFirmwareLines({ isEfi, hasSecureBoot, hasTpm }: OvfSpec, tpmId: number): readonly string[] {
  const config = (key: string, value: string): string =>
    `<vmw:Config ovf:required='false' vmw:key='${key}' vmw:value='${value}'/>`;
  const tpm = encodeItem(1, "Virtual TPM", "<rasd:ResourceSubType>vmware.vtpm</rasd:ResourceSubType>")(tpmId);
  return [
    ...(hasTpm === true ? [tpm.replace("<Item>", "<Item ovf:required='false'>")] : []),
    ...(isEfi ? [config("firmware", "efi")] : []),
    ...(hasSecureBoot === true ? [config("bootOptions.efiSecureBootEnabled", "true")] : []),
  ];
}

function encodeDiskItem(index: number): (id: number) => string {
  const [bus, slot] = [Math.floor(index / ADAPTER_DISKS_MAX), index % ADAPTER_DISKS_MAX];
  return encodeItem(
    17,
    `disk ${index + 1}`,
    `<rasd:AddressOnParent>${slot < ADAPTER_ADDRESS ? slot : slot + 1}</rasd:AddressOnParent>` +
      `<rasd:HostResource>ovf:/disk/disk${index + 1}</rasd:HostResource><rasd:Parent>${FIRST_ADAPTER_ID + bus}</rasd:Parent>`,
  );
}

/** Sorts the fields by name, as the schema requires. `rest` has the type-specific ones. */
function encodeItem(type: number, name: string, rest: string): (id: number) => string {
  const fields = (id: number): Readonly<Record<string, string>> => ({
    ElementName: `<rasd:ElementName>${name}</rasd:ElementName>`,
    InstanceID: `<rasd:InstanceID>${id}</rasd:InstanceID>`,
    ResourceType: `<rasd:ResourceType>${type}</rasd:ResourceType>`,
    ...Object.fromEntries(
      [...rest.matchAll(/<rasd:(\w+)>[^<]*<\/rasd:\w+>/g)].map(([whole, field]) => [field ?? "", whole]),
    ),
  });
  return (id) => {
    const all = fields(id);
    const names = Object.keys(all).toSorted();
    return `<Item>${names.map((field) => all[field] ?? "").join("")}</Item>`;
  };
}
