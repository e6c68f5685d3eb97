/** What libvirt has chosen where the VMI leaves it open. */
export type DomainChoices = {
  /** With its version. */
  readonly machineType: string;
  /** By the names of the interfaces. */
  readonly macs: Readonly<Record<string, string>>;
};

/** What virt-launcher of the lab says about its domain: libvirt's words for state and reason, `none` before and `ended` after. */
export type DomainReport = { readonly state: string; readonly reason: string; readonly choices?: DomainChoices };

/** `xml` is a domain as `virsh dumpxml` prints it. */
export function parseChoices(xml: string): DomainChoices {
  const interfaces = xml.matchAll(/<interface .*?<mac address='([^']+)'.*?<alias name='ua-([^']+)'/gs);
  return {
    machineType: /<type [^>]*machine='([^']+)'/.exec(xml)?.[1] ?? "",
    macs: Object.fromEntries([...interfaces].map(([, mac = "", name = ""]) => [name, mac])),
  };
}
