import { describe, expect, test } from "@jest/globals";
import { failureWith, type Names } from "../../../test/fixtures/messages.ts";
import { encodeOvf } from "./ovf-writer.ts";
import { parseOvf } from "./ovf.ts";

/** As VMware writes it, shortened. */
const VMWARE = `<?xml version="1.0" encoding="UTF-8"?>
<Envelope vmw:buildId="build-1" xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
  xmlns:rasd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData" xmlns:vmw="http://www.vmware.com/schema/ovf">
  <References><File ovf:href="web-disk1.vmdk" ovf:id="file1" ovf:size="1000"/></References>
  <DiskSection><Info>Disks</Info>
    <Disk ovf:capacity="16" ovf:capacityAllocationUnits="byte * 2^30" ovf:diskId="vmdisk1" ovf:fileRef="file1"/></DiskSection>
  <NetworkSection><Info>Networks</Info><Network ovf:name="VM &amp; Network"/></NetworkSection>
  <VirtualSystem ovf:id="web"><Info>A machine</Info><Name>Web Server 01</Name>
    <VirtualHardwareSection><Info>Hardware</Info>
      <Item><rasd:ElementName>4 CPUs</rasd:ElementName><rasd:ResourceType>3</rasd:ResourceType>
        <rasd:VirtualQuantity>4</rasd:VirtualQuantity></Item>
      <Item><rasd:AllocationUnits>byte * 2^20</rasd:AllocationUnits><rasd:ResourceType>4</rasd:ResourceType>
        <rasd:VirtualQuantity>2048</rasd:VirtualQuantity></Item>
      <Item><rasd:ResourceType>10</rasd:ResourceType><rasd:Connection>VM &amp; Network</rasd:Connection></Item>
      <Item><rasd:ResourceType>17</rasd:ResourceType><rasd:HostResource>ovf:/disk/vmdisk1</rasd:HostResource></Item>
      <vmw:Config ovf:required="false" vmw:key="firmware" vmw:value="efi"/>
    </VirtualHardwareSection></VirtualSystem></Envelope>`;

test("a VMware descriptor", () => {
  expect(parseOvf(VMWARE)).toEqual({
    name: "Web Server 01",
    cores: 4,
    memoryBytes: 2048 * 2 ** 20,
    isEfi: true,
    isWindows: false,
    diskController: undefined,
    networks: ["VM & Network"],
    disks: [{ tag: "file", file: "web-disk1.vmdk" }],
    extras: [],
    configuration: undefined,
  });
});

const item = (type: number, content: string, attributes = ""): string =>
  `<Item${attributes}><rasd:ResourceType>${type}</rasd:ResourceType>${content}</Item>`;
const id = (value: number): string => `<rasd:InstanceID>${value}</rasd:InstanceID>`;
const quantity = (value: number): string => `<rasd:VirtualQuantity>${value}</rasd:VirtualQuantity>`;
/** The OVF above with other parts, and with more in its machine. */
const withItems = (items: string, more = ""): string =>
  VMWARE.replace(
    /<Item>[^]*<\/Item>/,
    item(17, "<rasd:HostResource>ovf:/disk/vmdisk1</rasd:HostResource>") + items,
  ).replace("</VirtualSystem>", `${more}</VirtualSystem>`);

describe("the firmware", () => {
  const bios = VMWARE.replace(/<vmw:Config[^>]*>/, "");
  const ofVirtualBox = (type: string): string =>
    bios.replace(
      "</VirtualSystem>",
      `<vbox:Machine ovf:required="false"><Hardware><Firmware type="${type}"/></Hardware></vbox:Machine></VirtualSystem>`,
    );
  test.each([
    { by: "nobody", text: bios, isEfi: false },
    { by: "VMware", text: VMWARE, isEfi: true },
    { by: "VirtualBox", text: ofVirtualBox("EFI"), isEfi: true },
    { by: "[ovf-virtualbox-efi] VirtualBox, for 64 bits", text: ofVirtualBox("EFI64"), isEfi: true },
    { by: "VirtualBox, which also names the other", text: ofVirtualBox("BIOS"), isEfi: false },
  ])("named by $by: UEFI $isEfi", ({ text, isEfi }) => {
    expect(parseOvf(text).isEfi).toBe(isEfi);
  });
});

describe("deployment configurations", () => {
  const named = (name: string): string => ` ovf:configuration="${name}"`;
  const items = [
    item(3, id(1) + quantity(1), named("tiny")),
    item(3, id(1) + quantity(8), named("usual large")),
    item(4, id(2) + quantity(1024)),
    item(4, id(2) + quantity(16_384), named("large")),
    item(4, id(2) + quantity(64), ' ovf:bound="min"'),
  ].join("");
  const offer = (marked: string): string =>
    withItems(items).replace(
      "<VirtualSystem ",
      `<DeploymentOptionSection><Info/>${["tiny", "usual", "large"]
        .map((name) => `<Configuration ovf:id="${name}"${name === marked ? ' ovf:default="true"' : ""}/>`)
        .join("")}</DeploymentOptionSection><VirtualSystem `,
    );
  test.each<{ what: string; marked: string; requested?: string; cores: number; mib: number }>([
    { what: "the default", marked: "usual", cores: 8, mib: 1024 },
    { what: "[ovf-first-size] the first where none is marked", marked: "", cores: 1, mib: 1024 },
    { what: "the one that the user wants", marked: "usual", requested: "large", cores: 8, mib: 16_384 },
  ])("$what", ({ marked, requested, cores, mib }) => {
    expect(parseOvf(offer(marked), requested)).toMatchObject({
      cores,
      memoryBytes: mib * 2 ** 20,
      configuration: { all: ["tiny", "usual", "large"] },
    });
  });

  test("[ovf-size-disks] disks of other sizes are left out, however many they are", () => {
    const disk = (at: number): string =>
      item(
        17,
        `${id(100 + at)}<rasd:HostResource>ovf:/disk/vmdisk1</rasd:HostResource>`,
        named(at < 2 ? "usual" : "large"),
      );
    const disks = Array.from({ length: 210 }, (_, at) => disk(at)).join("");
    const text = offer("usual").replace("</VirtualHardwareSection>", `${disks}</VirtualHardwareSection>`);
    expect([parseOvf(text, "tiny").disks.length, parseOvf(text).disks.length]).toEqual([1, 3]);
  });

  test("an unknown one is refused with a list of the valid ones", () => {
    expect(() => parseOvf(offer(""), "huge")).toThrow(
      failureWith("FormatRefused/UnknownConfiguration", "tiny, usual, large", "huge"),
    );
    expect(() => parseOvf(VMWARE, "huge")).toThrow(failureWith("FormatRefused/UnknownConfiguration"));
  });

  test("[ovf-bounds] range bounds and items of unknown configurations are ignored", () => {
    const bounds =
      item(3, quantity(1), ' ovf:bound="min"') + item(3, quantity(2), named("other")) + item(3, quantity(4));
    expect(parseOvf(withItems(bounds)).cores).toBe(4);
  });
});

test.each([
  { controller: item(20, `${id(9)}<rasd:ResourceSubType>AHCI</rasd:ResourceSubType>`), is: "sata" },
  { controller: item(20, `${id(9)}<rasd:ResourceSubType>vmware.sata.ahci</rasd:ResourceSubType>`), is: "sata" },
  {
    controller: item(20, `${id(9)}<rasd:ResourceSubType>vmware.nvme.controller</rasd:ResourceSubType>`),
    is: "another",
  },
  { controller: item(20, `${id(9)}<rasd:ResourceSubType>VirtioSCSI</rasd:ResourceSubType>`), is: "virtio-scsi" },
  { controller: item(6, `${id(9)}<rasd:ResourceSubType>lsilogic</rasd:ResourceSubType>`), is: "another" },
  { controller: item(5, id(9)), is: "another" },
])("disks on $controller are on $is", ({ controller, is }) => {
  const text = withItems(controller).replace(
    "</rasd:HostResource>",
    "</rasd:HostResource><rasd:Parent>9</rasd:Parent>",
  );
  expect(parseOvf(text).diskController).toBe(is);
});

test.each([
  { section: '<OperatingSystemSection vmw:osType="windows2019srv_64Guest"><Info/></OperatingSystemSection>', is: true },
  { section: "<OperatingSystemSection><vbox:OSType>Windows10_64</vbox:OSType></OperatingSystemSection>", is: true },
  {
    section: "<OperatingSystemSection><Description>Microsoft Windows 7</Description></OperatingSystemSection>",
    is: true,
  },
  { section: '<OperatingSystemSection vmw:osType="debian12_64Guest"><Info/></OperatingSystemSection>', is: false },
  { section: "<OperatingSystemSection><Description>Darwin</Description></OperatingSystemSection>", is: false },
])("$section is Windows: $is", ({ section, is }) => {
  expect(parseOvf(withItems("", section)).isWindows).toBe(is);
});

test("[ovf-blank-disk] a disk without a file is an empty one", () => {
  const disk = '<Disk ovf:diskId="data" ovf:capacity="10" ovf:capacityAllocationUnits="byte * 2^30"/></DiskSection>';
  const text = withItems(item(17, "<rasd:HostResource>/disk/data</rasd:HostResource>")).replace("</DiskSection>", disk);
  expect(parseOvf(text).disks).toEqual([
    { tag: "file", file: "web-disk1.vmdk" },
    { tag: "blank", name: "data", bytes: 10 * 2 ** 30 },
  ]);
  expect(() => parseOvf(text.replace('capacity="10"', 'capacity="${size}"'))).toThrow(
    failureWith("Damaged/NoSize", "data"),
  );
});

test("the size of an empty disk may come from a property, and differ between configurations", () => {
  const disk = '<Disk ovf:diskId="data" ovf:capacity="${size}" ovf:capacityAllocationUnits="byte * 2^30"/>';
  const sizes = '<Configuration ovf:id="tiny"/><Configuration ovf:id="large"/>';
  const property =
    '<Property ovf:key="size" ovf:value="5"><Value ovf:configuration="large" ovf:value="50"/></Property>';
  const text = withItems(
    item(17, "<rasd:HostResource>/disk/data</rasd:HostResource>"),
    `<ProductSection>${property}</ProductSection>`,
  ).replace("</DiskSection>", `${disk}</DiskSection><DeploymentOptionSection>${sizes}</DeploymentOptionSection>`);
  expect(parseOvf(text).disks[1]).toMatchObject({ bytes: 5 * 2 ** 30 });
  expect(parseOvf(text, "large").disks[1]).toMatchObject({ bytes: 50 * 2 ** 30 });
});

const inVirtualBox = (hardware: string): string => `<vbox:Machine><Hardware>${hardware}</Hardware></vbox:Machine>`;
const secureBoot = (value: string): string =>
  `<vmw:Config vmw:key="bootOptions.efiSecureBootEnabled" vmw:value="${value}"/>`;
const product = (isConfigurable: boolean): string =>
  `<ProductSection><Property ovf:key="password" ovf:userConfigurable="${String(isConfigurable)}"/></ProductSection>`;

test.each<{ what: string; items?: string; more?: string; extras: readonly string[] }>([
  { what: "VMware's TPM", items: item(1, "<rasd:ResourceSubType>vmware.vtpm</rasd:ResourceSubType>"), extras: ["tpm"] },
  { what: "VirtualBox's TPM", more: inVirtualBox('<TrustedPlatformModule type="v2_0"/>'), extras: ["tpm"] },
  { what: "no TPM of VirtualBox", more: inVirtualBox('<TrustedPlatformModule type="None"/>'), extras: [] },
  { what: "Secure Boot", items: secureBoot("true"), extras: ["secureBoot"] },
  { what: "Secure Boot that is off", items: secureBoot("false"), extras: [] },
  { what: "a CD", items: item(15, "<rasd:HostResource>ovf:/file/seed</rasd:HostResource>"), extras: ["cdImage"] },
  { what: "an empty CD drive", items: item(15, ""), extras: [] },
  { what: "a property that the user is asked for", more: product(true), extras: ["properties"] },
  { what: "a fixed property", more: product(false), extras: [] },
  {
    what: "a MAC address",
    items: item(10, "<rasd:Address>00:50:56:8a:01:02</rasd:Address>"),
    extras: ["macAddresses"],
  },
  { what: "the address of a controller", items: item(6, "<rasd:Address>0</rasd:Address>"), extras: [] },
])("what else the machine has: $what", ({ items = "", more, extras }) => {
  expect(parseOvf(withItems(items, more)).extras).toEqual(extras);
});

test.each([
  { what: "[ovf-vapp] a vApp of one machine", from: /<(\/?)VirtualSystem\b([^>]*)>/g, to: "" },
  { what: "[ovf-disk-url] disks as URLs with an empty host", from: "ovf:/disk/", to: "ovf://disk/" },
  {
    what: "[ovf-identity] a file that is said not to be packed",
    from: "ovf:size",
    to: 'ovf:compression="identity" ovf:size',
  },
])("$what", ({ from, to }) => {
  const text =
    typeof from === "string"
      ? VMWARE.replace(from, to)
      : VMWARE.replace(/<VirtualSystem [^]*<\/VirtualSystem>/, (machine) => {
          const inner = `<VirtualSystemCollection ovf:id="tier"><Info/><Name>tier</Name>${machine}</VirtualSystemCollection>`;
          return `<VirtualSystemCollection ovf:id="all"><Info/>${inner}</VirtualSystemCollection>`;
        });
  expect(parseOvf(text)).toMatchObject({ name: "Web Server 01", disks: [{ tag: "file", file: "web-disk1.vmdk" }] });
});

test("[ovf-no-name] a machine without a name is called by its id, as in each export of VirtualBox", () => {
  expect(parseOvf(VMWARE.replace("<Name>Web Server 01</Name>", "")).name).toBe("web");
});

test("an exported descriptor can be parsed", () => {
  const disks = ["a.vmdk", "b & c.vmdk"].map((file) => ({ file, fileBytes: 10, virtualBytes: 2 ** 30 }));
  const spec = { name: "web", cores: 3, memoryBytes: 2 ** 30, isEfi: false, networks: ["lan", "pod"], disks };
  expect(parseOvf(encodeOvf(spec))).toMatchObject({
    name: "web",
    cores: 3,
    memoryBytes: 2 ** 30,
    isEfi: false,
    networks: ["lan", "pod"],
    disks: ["a.vmdk", "b & c.vmdk"].map((file) => ({ tag: "file", file })),
  });
});

test("[ovf-export-scsi] exported disks are on LSI Logic SCSI for vSphere, and skip the adapter's address 7", () => {
  const disks = Array.from({ length: 8 }, (_, at) => ({ file: `${at}.vmdk`, fileBytes: 10, virtualBytes: 2 ** 30 }));
  const text = encodeOvf({ name: "web", cores: 1, memoryBytes: 2 ** 30, isEfi: true, networks: [], disks });
  const controller = /<Item>(?:(?!<\/Item>).)*<rasd:ResourceType>6<.*?<\/Item>/.exec(text)?.[0];
  expect(controller).toContain("<rasd:ResourceSubType>lsilogic</rasd:ResourceSubType>");
  const parent = /<rasd:InstanceID>(\d+)</.exec(controller ?? "")?.[1];
  const places = [...text.matchAll(/<rasd:AddressOnParent>(\d+)<.*?<rasd:Parent>(\d+)</g)].map(([, ...place]) => place);
  expect(places).toEqual(["0", "1", "2", "3", "4", "5", "6", "8"].map((address) => [address, parent]));
  expect(text).toContain("<vssd:VirtualSystemType>vmx-13</vssd:VirtualSystemType>");
});

test("an export has one SCSI adapter per 15 disks, because a bus has 16 addresses", () => {
  const disks = Array.from({ length: 17 }, (_, at) => ({ file: `${at}.vmdk`, fileBytes: 10, virtualBytes: 2 ** 30 }));
  const text = encodeOvf({ name: "web", cores: 1, memoryBytes: 2 ** 30, isEfi: false, networks: [], disks });
  const adapters = [...text.matchAll(/<rasd:Address>(\d+)<.*?<rasd:InstanceID>(\d+)<.*lsilogic/g)];
  const buses = new Map(adapters.map(([, bus, instance]) => [instance, bus]));
  const places = [...text.matchAll(/<rasd:AddressOnParent>(\d+)<.*?<rasd:Parent>(\d+)</g)];
  expect(places.slice(14).map(([, address, parent]) => [buses.get(parent), address].join(":"))).toEqual([
    "0:15",
    "1:0",
    "1:1",
  ]);
});

test("exported memory is a multiple of 4 MiB, as vSphere requires", () => {
  const disks = [{ file: "a.vmdk", fileBytes: 10, virtualBytes: 2 ** 30 }];
  const text = encodeOvf({ name: "web", cores: 1, memoryBytes: 1e9, isEfi: false, networks: [], disks });
  expect(parseOvf(text).memoryBytes).toBe(956 * 2 ** 20);
});

test("units of older writers, and none where they are not known", () => {
  const inUnits = (unit: string): number | undefined => parseOvf(VMWARE.replace("byte * 2^20", unit)).memoryBytes;
  expect(["MegaBytes", "byte * 2 ^ 30", "GB", "stone"].map(inUnits)).toEqual([2 ** 31, 2 ** 41, 2 ** 41, undefined]);
});

describe("refused", () => {
  test.each<{ what: string; text: string; message: Names }>([
    { what: "no XML", text: "Envelope", message: ["Damaged/BadXml", "XML"] },
    { what: "another document", text: "<domain/>", message: ["Damaged", "<domain>"] },
    {
      what: "entities",
      text: `<!DOCTYPE a [<!ENTITY b SYSTEM "file:///etc/passwd">]>${VMWARE}`,
      message: "Damaged/BadXml",
    },
    { what: "a very long one", text: `${VMWARE}${" ".repeat(2 ** 21)}`, message: "TooLarge" },
    { what: "very many elements", text: `<Envelope>${"<a/>".repeat(20_000)}</Envelope>`, message: "TooLarge" },
    {
      what: "no machine",
      text: VMWARE.replaceAll("VirtualSystem", "Nothing"),
      message: "FormatRefused/NoMachine",
    },
    {
      what: "several machines",
      text: VMWARE.replace(/<VirtualSystem [^]*<\/VirtualSystem>/, (machine) => machine + machine),
      message: ["FormatRefused", "2", "Web Server 01, Web Server 01"],
    },
    {
      what: "[ovf-old-version] OVF 0.9",
      text: VMWARE.replaceAll("VirtualSystem", "Content"),
      message: ["FormatRefused", "0.9", "ovftool"],
    },
    { what: "no disk", text: VMWARE.replace(">17<", ">18<"), message: ["FormatRefused", /has 0 disks/] },
    {
      what: "a disk without a file",
      text: VMWARE.replace('fileRef="file1"', 'fileRef="file2"'),
      message: "Damaged/NoDiskFile",
    },
    {
      what: "a disk that is a layer",
      text: VMWARE.replace("ovf:fileRef", 'ovf:parentRef="base" ovf:fileRef'),
      message: "RefersToFiles",
    },
    {
      what: "[ovf-gzip] a packed file",
      text: VMWARE.replace("ovf:size", 'ovf:compression="gzip" ovf:size'),
      message: ["FormatRefused", "gzip", "tar xOf FILE.ova 'web-disk1.vmdk'", "gunzip"],
    },
    {
      what: "a file in pieces",
      text: VMWARE.replace("ovf:size", 'ovf:chunkSize="7" ovf:size'),
      message: ["FormatRefused", "cat 'web-disk1.vmdk'"],
    },
  ])("$what", ({ text, message }) => {
    expect(() => parseOvf(text)).toThrow(failureWith(message));
  });
});
