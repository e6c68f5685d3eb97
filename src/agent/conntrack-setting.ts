/**
 * Makes the host's connection tracking accept TCP segments outside the window that it remembers.
 *
 * With br_netfilter, conntrack follows a VM's bridged connections, and its entries outlast a move of the VM. When the VM returns,
 * the sequence numbers have advanced, so all segments are INVALID, which kube-proxy's iptables mode and many firewalls drop.
 *
 * Exempting the VM from tracking would break a stateful firewall on its bridge, and deleting its entries would delay a failover.
 * The setting stays when the agent exits, because the kernel does not update the window of such an entry.
 */
import { writeFileSync } from "node:fs";
import { readProcText } from "../platform/linux/linux-process.ts";
import type { Log } from "../platform/telemetry/log.ts";

const SYSCTL = "net.netfilter.nf_conntrack_tcp_be_liberal";

export class ConntrackSetting {
  readonly #log: Pick<Log, "info" | "warn">;
  readonly #path: string;
  #hasWarned = false;

  constructor(log: Pick<Log, "info" | "warn">, path = `/proc/sys/${SYSCTL.replaceAll(".", "/")}`) {
    this.#log = log;
    this.#path = path;
  }

  /** Call it regularly: the sysctl exists only once conntrack is loaded, and a reload of the host's settings may reset it. */
  apply(): void {
    try {
      if (readProcText(this.#path)?.trim() === "0") {
        writeFileSync(this.#path, "1");
        this.#log.info({}, `set ${SYSCTL}=1, so that connections continue when a VM returns to this host`);
      }
    } catch (error) {
      if (!this.#hasWarned) {
        this.#hasWarned = true;
        this.#log.warn({ error }, `connections may hang when a VM returns to this host: set the sysctl ${SYSCTL}=1`);
      }
    }
  }
}
