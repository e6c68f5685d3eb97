/** Defaults that libvirt chose for fields that the VMI leaves unset. */
export type DomainChoices = {
  /** The versioned name. */
  readonly machineType: string;
  /** Keyed by interface name. */
  readonly macs: Readonly<Record<string, string>>;
};

/**
 * Domain status from the lab's virt-launcher: libvirt's state and reason, or `none` before start and `ended` after exit.
 */
export type DomainReport = {
  readonly state: string;
  readonly reason: string;
  readonly choices?: DomainChoices;
  readonly isFrozen?: boolean;
};

/** KubeVirt polls every guest agent for `isFrozen`. To save CPU time, the lab does so only for a VMI with this annotation. */
export const agentPollAnnotation = "lab.invalid/poll-guest-agent";

/** `xml` is a domain as `virsh dumpxml` prints it. */
export function parseChoices(xml: string): DomainChoices {
  const interfaces = xml.matchAll(/<interface .*?<mac address='([^']+)'.*?<alias name='ua-([^']+)'/gs);
  return {
    machineType: /<type [^>]*machine='([^']+)'/.exec(xml)?.[1] ?? "",
    macs: Object.fromEntries([...interfaces].map(([, mac = "", name = ""]) => [name, mac])),
  };
}
