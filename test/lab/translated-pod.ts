/** A pod that translates MAC addresses, between two network namespaces: a client, and one in the VM's place. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { formatMacTranslations, type MacTranslation, parseMacTranslations } from "../../src/api/mac-translation.ts";
import { qemuEnvironment, vmiAnnotations } from "../../src/api/vmi-contract.ts";
import { translateInstance } from "../../src/cluster/core/guest/replica-macs.ts";
import { present } from "../../src/lib/assert.ts";
import { createBridgeBinding } from "./bridge-binding.ts";
import { guestMac, removeLeftovers, runBatch, runCommand, writeLabRecord } from "./hosts.ts";

type Place = "client" | "pod" | "guest";

export const translatedAddresses = { guest: ["10.77.0.10", "fd77::10"], client: ["10.77.0.4", "fd77::4"] } as const;

/** The operator's translation for a replica, of which `a` is the origin. */
export function planTranslation(topology: "layer2" | "kube-ovn", suffix: "a" | "b"): MacTranslation {
  const spec = {
    domain: { devices: { interfaces: [{ name: "lan", bridge: {}, macAddress: guestMac(0, 0) }] } },
    networks: [{ name: "lan", multus: { networkName: "lan" } }],
  };
  const annotations = { "lan.shop.ovn.kubernetes.io/layer2_forward": String(topology === "kube-ovn") };
  const replicas = ["a", "b"].map((each) => ({ suffix: each, isOrigin: each === "a" }));
  const plan = { networks: ["shop/lan"], replicas };
  const instance = translateInstance({ labels: {}, annotations, spec }, plan, { namespace: "shop", suffix });
  return present(parseMacTranslations(instance.annotations[vmiAnnotations.macTranslation] ?? "")?.[0], "a translation");
}

export type TranslatedPod = {
  /** Returns the command that runs `command` there. */
  readonly at: (place: Place, ...command: readonly string[]) => readonly string[];
  readonly start: (place: Place, ...command: readonly string[]) => ChildProcess;
  /** Starts a process in place of the pod's QEMU, and returns its id. Default: with the text that the hook would give it. */
  readonly startQemu: (text?: string) => Promise<number>;
};

/** The pod has no rules yet. Every process ends with the namespaces. */
export async function withTranslatedPod<T>(
  translation: MacTranslation,
  body: (pod: TranslatedPod) => Promise<T>,
): Promise<T> {
  const id = `tr${process.pid.toString(36)}_mac`;
  const netnsOf = (place: Place): string => `${id}-${place}`;
  const record = writeLabRecord(id, {
    namespaces: (["client", "pod", "guest"] as const).map(netnsOf),
    directories: [],
  });
  const at: TranslatedPod["at"] = (place, ...command) => ["ip", "netns", "exec", netnsOf(place), ...command];
  const start: TranslatedPod["start"] = (place, ...command) => spawn("ip", at(place, ...command).slice(1));
  const startQemu = async (text = formatMacTranslations([translation])): Promise<number> => {
    const qemu = start("pod", "env", `${qemuEnvironment.macTranslation}=${text}`, "sh", "-c", "echo; read _");
    await once(present(qemu.stdout ?? undefined, "a pipe"), "data");
    return present(qemu.pid, "a process");
  };
  try {
    const ends = ["client", "guest"] as const;
    ends.forEach((place) => runCommand(["ip", "netns", "add", netnsOf(place)]));
    createBridgeBinding({
      netns: netnsOf("pod"),
      name: translation.name,
      outside: { netns: netnsOf("client"), device: "eth0" },
      guest: { netns: netnsOf("guest"), mac: translation.guest },
    });
    for (const place of ends) {
      const [ipv4, ipv6] = translatedAddresses[place];
      runCommand(at(place, "sysctl", "-q", "-w", "net.ipv6.conf.eth0.accept_dad=0"));
      runBatch(netnsOf(place), [
        `address add ${ipv4}/24 dev eth0`,
        `address add ${ipv6}/64 dev eth0 nodad`,
        "link set eth0 up",
        "link set lo up",
      ]);
    }
    return await body({ at, start, startQemu });
  } finally {
    await removeLeftovers(record);
  }
}
